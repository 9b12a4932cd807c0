import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { TestRedisServer } from '../../../test/differential/test-redis-server.ts';
import { TestConnection } from '../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../test/support/server/test-node-store.ts';
import { requires } from '../../../test/support/tools.ts';
import { usesKeys } from '../../redis/commands/command-keys.ts';
import { DATA_COMMANDS } from '../../redis/commands/data-commands.ts';
import { missingHint } from '../../redis/commands/missing-commands.ts';
import { RespWriter } from '../../redis/commands/replies/resp-writer.ts';
import type { ServerCommand } from '../../redis/server-state/client-call.ts';
import { COMMANDS, findCommand } from './command-table.ts';

const NEEDS = requires('redis7');

/** Commands that Redis 7.0.15 does not have yet. */
const NEWER = [
  'client|setinfo',
  'client|no-touch',
  'client|maint_notifications',
  'client|capa',
  'ft.cursor|help',
];

/** Commands that got an optional argument, or were allowed in scripts, after Redis 7.0. */
const EXTENDED = ['zrank', 'zrevrank', 'wait'];

const every = (commands: readonly ServerCommand[]): readonly ServerCommand[] =>
  commands.flatMap((command) => [command, ...every(command.subcommands ?? [])]);

const wordsOf = (line: string) => line.split(' ').map((word) => Buffer.from(word));

/** Parses a RESP2 reply into nested arrays. */
function parseReply(bytes: Buffer): unknown {
  let at = 0;
  const line = (): string => {
    const end = bytes.indexOf('\r\n', at);
    const text = bytes.toString('latin1', at, end);
    at = end + 2;
    return text;
  };
  const read = (): unknown => {
    const head = line();
    const count = Number(head.slice(1));
    if (head[0] === '$') {
      const text = count < 0 ? null : bytes.toString('latin1', at, at + count);
      at += count < 0 ? 0 : count + 2;
      return text;
    }
    return head[0] === '*' ? Array.from({ length: count }, read) : head;
  };
  return read();
}

/** The notes of key specifications are in our own words, so only their presence is compared. */
function withoutNoteText(spec: readonly unknown[]): unknown[] {
  return spec.map((item, index) => (spec[index - 1] === 'notes' ? 'text' : item));
}

/** Sorts the flags, categories and tips, which are sets. Subcommands are compared separately. */
function asSets(info: unknown): unknown {
  const [name, arity, flags, first, last, step, categories, tips, keySpecs] = info as unknown[];
  const sorted = (set: unknown) => [...(set as string[])].sort();
  return [
    name,
    arity,
    sorted(flags),
    first,
    last,
    step,
    sorted(categories),
    sorted(tips),
    (keySpecs as unknown[][]).map(withoutNoteText),
  ];
}

const client = new TestConnection(new NodeStore());
client.server.redirect = 'moved';

async function runOnKvorum(line: string): Promise<unknown> {
  const writer = new RespWriter();
  writer.write(await client.runWords(wordsOf(line)));
  return parseReply(writer.take());
}

it('COMMAND INFO of every command is as in redis-server 7.0.15', NEEDS, async (test) => {
  const redis = await TestRedisServer.start();
  try {
    const names = every(COMMANDS)
      .filter(({ docs }) => docs.since <= '7.0.0' && docs.group !== 'json')
      .map(({ name }) => name)
      .filter((name) => ![...NEWER, ...EXTENDED].includes(name) && !name.startsWith('kv.'))
      // redis-server has SENTINEL only when it runs as a sentinel.
      .filter((name) => !name.startsWith('sentinel'));
    for (const name of names) {
      const line = `COMMAND INFO ${name}`;
      const [redisInfo] = parseReply(await redis.send(wordsOf(line))) as unknown[];
      const [kvorumInfo] = (await runOnKvorum(line)) as unknown[];
      assert.deepEqual(asSets(kvorumInfo), asSets(redisInfo), name);
    }
    test.diagnostic(`${names.length} commands and subcommands`);
  } finally {
    await redis.stop();
  }
});

describe('findCommand', () => {
  const cases: readonly (readonly [line: string, found: string])[] = [
    ['get a', 'get'],
    ['GeT a', 'get'],
    ['CLIENT ID', 'client|id'],
    ['client SetInfo a b', 'client|setinfo'],
    ['CLIENT', 'client'],
    ['CLIENT nosuch', 'no subcommand of client'],
    ['CLIENT MAINT_NOTIFICATIONS ON', 'client|maint_notifications'],
    [`CLIENT ${'x'.repeat(1000)}`, 'no subcommand of client'],
    ['COMMAND', 'command'],
    ['COMMAND nosuch', 'no subcommand of command'],
    ['CONFIG HELP', 'config|help'],
    ['nosuch', 'nothing'],
    ['client|id', 'nothing'],
    ['constructor', 'nothing'],
    ['x'.repeat(1000), 'nothing'],
    ['', 'nothing'],
  ];
  for (const [line, expected] of cases) {
    it(`finds ${expected} in ${JSON.stringify(line.slice(0, 40))}`, () => {
      const found = findCommand(wordsOf(line));
      const shown = {
        command: () => (found.kind === 'command' ? found.command.name : ''),
        'unknown-command': () => 'nothing',
        'unknown-subcommand': () =>
          found.kind === 'unknown-subcommand' ? `no subcommand of ${found.parent.name}` : '',
      };
      assert.equal(shown[found.kind](), expected);
    });
  }
});

it('every command has complete COMMAND DOCS and can be called', () => {
  for (const command of every(COMMANDS)) {
    assert.match(command.docs.summary, /^[A-Z].*[.]$/, command.name);
    assert.match(command.docs.since, /^\d+\.\d+\.\d+$/, command.name);
    assert.ok(command.run !== undefined || command.subcommands !== undefined, command.name);
  }
});

it('COMMAND, COUNT, LIST and DOCS report the same commands', async () => {
  const names = COMMANDS.map(({ name }) => name);
  assert.equal(await runOnKvorum('COMMAND COUNT'), `:${names.length}`);
  assert.deepEqual(
    await runOnKvorum('COMMAND LIST'),
    every(COMMANDS).map(({ name }) => name),
  );
  assert.deepEqual(
    ((await runOnKvorum('COMMAND')) as unknown[][]).map(([name]) => name),
    names,
  );
  const docs = (await runOnKvorum('COMMAND DOCS')) as string[];
  assert.deepEqual(
    docs.filter((_, at) => at % 2 === 0),
    names,
  );
});

it('COMMAND DOCS returns the arguments from which redis-cli builds its hints', async () => {
  const [, docs] = (await runOnKvorum('COMMAND DOCS set')) as [string, unknown[]];
  const parts = docs[docs.indexOf('arguments') + 1] as string[][];
  assert.deepEqual(
    parts.map((part) => part[1]),
    [
      'key',
      'value',
      'NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest',
      'GET',
      'EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | KEEPTTL',
    ],
  );
});

it('every command that clients know exists, or its error names the missing feature', () => {
  const names = new Redis({ lazyConnect: true }).getBuiltinCommands();
  const unexplained = names.filter((name) => {
    return findCommand(wordsOf(name)).kind !== 'command' && missingHint(name) === '';
  });
  assert.deepEqual(unexplained, []);
});

it('a transaction admits no command with keys whose handler needs a session', () => {
  const dataNames = new Set([...every(DATA_COMMANDS).map(({ name }) => name), 'memory|usage']);
  const others = every(COMMANDS).filter((each) => usesKeys(each) && !dataNames.has(each.name));
  const admitted = others.filter(({ traits }) => traits.inTransaction === 'atomic');
  assert.deepEqual(admitted, []);
});
