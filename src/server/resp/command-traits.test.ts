// Checks that the traits of every row agree with each other, with the flags that Redis has for the
// command, and with the code that must know commands without the table.

import { deepEqual, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ByteSpan } from '../../base/bytes.ts';
import { keysOf, onlyKeyOf, usesKeys } from '../../redis/commands/command-keys.ts';
import { PUBLISH_COMMANDS } from '../../redis/commands/scripts/script-channels.ts';
import { type Order, resolveTrait, type Traits } from '../../redis/commands/traits.ts';
import { findKeylessClaim } from '../../redis/routing/command-ordering.ts';
import type { ServerCommand } from '../../redis/server-state/client-call.ts';
import { Commands } from '../../tools/client/commands.ts';
import { COMMAND_INDEX, COMMANDS } from './command-table.ts';
import { RespParser } from './protocol/resp-parser.ts';

const CALLABLE = COMMANDS.flatMap((command) => [command, ...(command.subcommands ?? [])]).filter(
  ({ run }) => run !== undefined,
);
const COLLECTION_CATEGORY = /^@(hash|set|sortedset|list|stream|geo|hyperloglog|json)$/;

interface Rule {
  readonly title: string;
  holds(command: ServerCommand, order: Order, args: readonly Buffer[]): boolean;
  /** A mistake in a row that the rule must detect. */
  readonly canary: readonly [name: string, mistake: Partial<Traits>];
}

const RULES: readonly Rule[] = [
  {
    title: 'exactly the commands with keys are ordered by keys',
    holds: (command, order) =>
      order === 'transaction' ||
      usesKeys(command) === (findKeylessClaim(order, true) === undefined),
    canary: ['get', { order: 'free' }],
  },
  {
    title: 'the orders "plain" and "leader" are for calls with one key',
    holds(command, order, args) {
      if (order !== 'plain' && order !== 'leader') return true;
      if (command.traits.path === 'leader') return onlyKeyOf(command, args) !== undefined;
      return command.keys.first === 1 && keysOf(command, args).length === 1;
    },
    canary: ['del', { order: 'leader' }],
  },
  {
    title: 'a command that needs the leader goes there in its order',
    holds({ traits }, order) {
      if (traits.path === 'script' || traits.mayBlock) return order === 'transaction';
      return traits.path !== 'leader' || order === 'leader' || order === 'transaction';
    },
    canary: ['hset', { order: 'plain' }],
  },
  {
    title: 'a command that stays on its node does not rely on the leader for its order',
    holds({ traits }, order) {
      if (traits.path !== 'node' || traits.transactionStep !== undefined) return true;
      return !['plain', 'plain-subcommand', 'leader', 'sequenced', 'transaction'].includes(order);
    },
    canary: ['kv.get', { order: 'plain' }],
  },
  {
    title: 'commands on collections run on the leader',
    holds: (command) =>
      !usesKeys(command) ||
      command.traits.path === 'leader' ||
      !command.categories.some((each) => COLLECTION_CATEGORY.test(each)),
    canary: ['hget', { path: 'either' }],
  },
  {
    title: 'exactly the handlers that find a script have the path and the source of a script',
    holds({ run, traits }) {
      const findsScript = run?.resolveScript !== undefined;
      return (
        findsScript === (traits.path === 'script') &&
        findsScript === (traits.scriptSource !== undefined)
      );
    },
    canary: ['eval', { path: 'leader' }],
  },
  {
    title: 'the analysis of scripts knows each command that publishes',
    holds: ({ name, traits: { publishesTo } }) =>
      publishesTo === undefined || PUBLISH_COMMANDS[publishesTo] === name,
    canary: ['spublish', { publishesTo: 'channels' }],
  },
  {
    title: 'exactly the commands that a leader can run are in the atomic part of a transaction',
    holds(command) {
      const { inScript, inTransaction, path } = command.traits;
      if (path !== 'node') return usesKeys(command) && inTransaction === 'atomic';
      if (!usesKeys(command)) return inTransaction !== 'atomic';
      const isQueued = inTransaction !== 'refused' && inTransaction !== 'immediate';
      return !isQueued && (inScript === 'forbidden' || inScript === 'unsupported');
    },
    canary: ['kv.put', { inScript: 'allowed' }],
  },
  {
    title: 'scripts are forbidden the same commands as in Redis 7.2',
    holds({ flags, traits }, _, args) {
      const isForbidden = flags.includes('noscript') && !flags.includes('blocking');
      return isForbidden === (resolveTrait(traits.inScript, args) === 'forbidden');
    },
    canary: ['config|set', { inScript: 'waiting' }],
  },
  {
    title: 'exactly the commands with keys and the flag "blocking" may block',
    holds: (command) =>
      (usesKeys(command) && command.flags.includes('blocking')) ===
      (command.traits.mayBlock !== undefined),
    canary: ['blpop', { mayBlock: undefined }],
  },
  {
    title: 'only commands with keys touch keys',
    holds: (command) => usesKeys(command) || !command.traits.touchesKeys,
    canary: ['sunsubscribe', { touchesKeys: true }],
  },
  {
    title: 'a command that uses keys without naming them waits for the earlier commands',
    holds(command, order) {
      if (!usesKeys(command) && command.flags.includes('write')) return order === 'barrier';
      return !command.traits.wholeKeyspaces || ['barrier', 'query', 'observer'].includes(order);
    },
    canary: ['dbsize', { order: 'free' }],
  },
  {
    title: 'only reads are cached or served at one instant',
    holds: ({ flags, traits }) =>
      flags.includes('readonly') || !(traits.hasCacheableReply || traits.instantRead),
    canary: ['spop', { hasCacheableReply: true }],
  },
  {
    title: 'the Sentinel port reaches no keys and publishes nothing',
    holds: ({ keys, traits }) =>
      !traits.isOnSentinelPort ||
      (keys.first === 0 && !traits.wholeKeyspaces && !traits.publishesTo),
    canary: ['flushall', { isOnSentinelPort: true }],
  },
  {
    title: 'each KV command is bound to the rights of a Redis command',
    holds: ({ name, traits }) =>
      name.startsWith('kv.') === (COMMAND_INDEX.named(traits.redisEquivalent ?? '') !== undefined),
    canary: ['kv.put', { redisEquivalent: 'put' }],
  },
  {
    title: 'the parser recognizes exactly the commands with a fast path',
    holds: (command) => isRecognized(command) === (command.traits.fastPath !== undefined),
    canary: ['getdel', { fastPath: 'delete' }],
  },
];

function sampleWords({ arity, name }: ServerCommand, extraCount = 0): Buffer[] {
  const words = name.split('|');
  while (words.length < (arity > 0 ? arity : extraCount - arity)) words.push('1');
  return words.map((word) => Buffer.from(word));
}

function isRecognized(command: ServerCommand): boolean {
  const parser = new RespParser({
    argumentsMax: 20,
    bulkBytesMax: 100,
    inlineBytesMax: 100,
    commandBytesMax: 1_000,
  });
  const bulks = sampleWords(command).map((word) => `$${word.length}\r\n${word}\r\n`);
  parser.push(Buffer.from(`*${bulks.length}\r\n${bulks.join('')}`));
  const limits = { keyBytesMax: 100, valueBytesMax: 100 };
  return parser.findPlain(new ByteSpan(), new ByteSpan(), limits) === command.name;
}

function violates(rule: Rule, command: ServerCommand): boolean {
  return [0, 1, 2].some((extraCount) => {
    const args = sampleWords(command, extraCount);
    return !rule.holds(command, resolveTrait(command.traits.order, args), args);
  });
}

for (const rule of RULES) {
  test(rule.title, () => {
    const violators = CALLABLE.filter((command) => violates(rule, command)).map(({ name }) => name);
    deepEqual(violators, []);
    const [name, mistake] = rule.canary;
    const command = COMMAND_INDEX.named(name) as ServerCommand;
    ok(violates(rule, { ...command, traits: { ...command.traits, ...mistake } }), 'the canary');
  });
}

test('the client keeps blocking and stateful commands off its shared connections', async () => {
  const mistaken: string[] = [];
  for (const { flags, name, traits } of CALLABLE) {
    const changesSession = traits.needsConnection || traits.maySelect || traits.setsProtocol;
    const isStateful = changesSession || traits.inTransaction === 'immediate';
    if (!isStateful && !flags.includes('blocking')) continue;
    const client = new Commands({
      isQueued: false,
      wait: async () => undefined,
      async run(build) {
        const operation = build();
        if (!operation.mayBlock) mistaken.push(name);
        return operation.parse(null);
      },
    });
    await client.command(name.split('|')).catch((error: Error) => {
      ok(isStateful && error.message.includes('shared connection'), error);
    });
  }
  deepEqual(mistaken, []);
});
