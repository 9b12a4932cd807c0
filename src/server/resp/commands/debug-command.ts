// DEBUG, with the subcommands that the test suites of clients and servers use.

import { sleep } from '../../../base/host/host.ts';
import type { Slot } from '../../../base/ids.ts';
import type { KeyPosition, LiveValue } from '../../../dynamo/protocol/request.ts';
import { sizeOfValue } from '../../../parts/datatypes/envelope.ts';
import { finish } from '../../../parts/datatypes/steps.ts';
import {
  collectionTypeOfDump,
  parseDumpedCollection,
  parseDumpedValue,
} from '../../../parts/rdb/dump.ts';
import { KeyAccess } from '../../../redis/commands/access/key-access.ts';
import { NO_KEYS } from '../../../redis/commands/command.ts';
import { dumpKey } from '../../../redis/commands/keys/dump.ts';
import { encodingOf } from '../../../redis/commands/keys/object.ts';
import { wordAt } from '../../../redis/commands/logged-words.ts';
import {
  readFailedReply,
  wrongSubcommandReply,
} from '../../../redis/commands/replies/error-replies.ts';
import {
  error,
  isError,
  map,
  OK,
  type Reply,
  simple,
} from '../../../redis/commands/replies/reply.ts';
import { KEYLESS_NO_SCRIPT } from '../../../redis/commands/trait-families.ts';
import { type ClientCall, serverCommands } from '../../../redis/server-state/client-call.ts';
import { ContentDigest } from '../../export-format/content-digest.ts';

interface Subcommand {
  readonly readsKeys?: boolean;
  readonly syntax: string;
  readonly summary: string;
  /** The number of arguments after the subcommand; undefined if it is open. */
  readonly count?: number;
  run(call: ClientCall, words: readonly Buffer[]): Reply | Promise<Reply>;
}

const SLEEP_SECONDS_MAX = 60;
const PAGE_KEYS = 1_000;
const NO_DIGEST = String(new ContentDigest('string'));

const SAMPLE_REPLIES = new Map<string, Reply>([
  ['string', 'Hello World'],
  ['integer', 12345],
  ['double', { kind: 'double', text: '3.141' }],
  ['bignum', { kind: 'big-number', text: '1234567999999999999999999999999999999' }],
  ['null', null],
  ['array', [0, 1, 2]],
  ['set', { kind: 'set', items: [0, 1, 2] }],
  ['map', map([0, 1, 2].map((key) => [key, { kind: 'boolean', value: key === 1 }]))],
  // The attribute that Redis sends first is not visible to scripts or RESP2 clients.
  ['attrib', 'Some real reply following the attribute'],
  ['verbatim', { kind: 'verbatim', text: 'This is a verbatim\nstring' }],
  ['true', { kind: 'boolean', value: true }],
  ['false', { kind: 'boolean', value: false }],
]);
const NO_SUCH_SAMPLE = error(
  'ERR Wrong protocol type name. Please use one of the following: ' +
    [...SAMPLE_REPLIES.keys()].join('|'),
);

/**
 * These subcommands save and load the data, which is always on disk here, or control internals of
 * Redis that Kvorum does not have.
 */
const WITHOUT_EFFECT = [
  'reload',
  'loadaof',
  'jmap',
  'change-repl-id',
  'dict-resizing',
  'pause-cron',
  'quicklist-packed-threshold',
  'set-active-expire',
  'set-disable-deny-scripts',
];

const SUBCOMMANDS = new Map<string, Subcommand>([
  [
    'digest',
    {
      readsKeys: true,
      syntax: '',
      summary: 'Returns a digest of all keys and values.',
      count: 0,
      run: digestOfAll,
    },
  ],
  [
    'digest-value',
    {
      readsKeys: true,
      syntax: 'key [key ...]',
      summary: 'Returns a digest of each value.',
      run: digestsOfValues,
    },
  ],
  [
    'object',
    {
      readsKeys: true,
      syntax: 'key',
      summary: 'Shows the encoding and size of a value.',
      count: 1,
      run: describeObject,
    },
  ],
  [
    'protocol',
    {
      syntax: 'type',
      summary: 'Returns a sample of a RESP3 type, also in a script.',
      count: 1,
      run(_, [type]) {
        const name = String(type).toLowerCase();
        return SAMPLE_REPLIES.has(name) ? (SAMPLE_REPLIES.get(name) as Reply) : NO_SUCH_SAMPLE;
      },
    },
  ],
  [
    'sleep',
    {
      syntax: 'seconds',
      summary: 'Blocks this connection.',
      count: 1,
      async run({ server }, [seconds]) {
        const ms = 1_000 * Math.min(Number.parseFloat(String(seconds)) || 0, SLEEP_SECONDS_MAX);
        await sleep(server.clock, Math.max(0, ms));
        return OK;
      },
    },
  ],
  ...WITHOUT_EFFECT.map((name): [string, Subcommand] => {
    return [name, { syntax: '', summary: 'Accepted, and has no effect.', run: () => OK }];
  }),
  ['help', { syntax: '', summary: 'Prints this help.', count: 0, run: help }],
]);

export const DEBUG_COMMANDS = serverCommands('server', [
  {
    name: 'debug',
    arity: -2,
    flags: 'admin noscript loading stale',
    keys: NO_KEYS,
    traits: {
      ...KEYLESS_NO_SCRIPT,
      order: 'barrier',
      inTransaction: (args) =>
        SUBCOMMANDS.get(wordAt(args, 1))?.readsKeys ? 'inspection' : 'independent',
      // DEBUG PROTOCOL returns constants, with which test suites check how scripts convert replies.
      inScript: (args) => (wordAt(args, 1) === 'protocol' ? 'waiting' : 'forbidden'),
      crossesKeyspaces: true,
      showsAllKeyspaces: true,
    },
    syntax: 'subcommand [argument ...]',
    summary: 'Supports tests; DEBUG HELP lists the subcommands.',
    since: '1.0.0',
    run(call) {
      const [, word, ...words] = call.args as readonly [Buffer, Buffer, ...Buffer[]];
      const found = SUBCOMMANDS.get(word.toString('latin1').toLowerCase());
      if (found !== undefined && (found.count ?? words.length) === words.length) {
        return found.run(call, words);
      }
      return wrongSubcommandReply(call.args);
    },
  },
]);

function help(): Reply {
  const lines = [...SUBCOMMANDS].flatMap(([name, { syntax, summary }]) => {
    return [`${name.toUpperCase()} ${syntax}`.trimEnd(), `    ${summary}`];
  });
  return ['DEBUG <subcommand> [<arg> ...]. Subcommands are:', ...lines].map(simple);
}

async function describeObject(call: ClientCall, [key]: readonly Buffer[]): Promise<Reply> {
  const read = await new KeyAccess(call, 'none').read(key as Buffer);
  if (read.kind === 'no-answer') return readFailedReply(read);
  if (read.kind === 'missing') return error('ERR no such key');
  const live = read.values[0] as LiveValue;
  const facts = `encoding:${encodingOf(live)} serializedlength:${sizeOfValue(live)}`;
  return simple(`Value at:0x0 refcount:1 ${facts} lru:0 lru_seconds_idle:0`);
}

/** Returns the digest of a value as text, or the error of DUMP. */
async function digestOfValue(call: ClientCall, key: Buffer): Promise<Reply> {
  const payload = await dumpKey(call, key);
  if (!Buffer.isBuffer(payload)) return payload ?? NO_DIGEST;
  const type = collectionTypeOfDump(payload);
  const digest = new ContentDigest(type ?? 'string');
  if (type !== undefined)
    finish(parseDumpedCollection(payload, payload.length, (part) => digest.addAll([part])));
  else
    digest.addAll([
      { kind: 'element', value: parseDumpedValue(payload, payload.length + 16) as Buffer },
    ]);
  return String(digest);
}

async function digestsOfValues(call: ClientCall, keys: readonly Buffer[]): Promise<Reply> {
  const digests: Reply[] = [];
  for (const key of keys) {
    const digest = await digestOfValue(call, key);
    if (typeof digest !== 'string') return digest;
    digests.push(simple(digest));
  }
  return digests;
}

async function digestOfAll(call: ClientCall): Promise<Reply> {
  const all = new ContentDigest('hash');
  for (const { number: keyspace, database = keyspace } of call.store.keyspaces) {
    const inKeyspace = { ...call, keyspace };
    for (let from: KeyPosition | undefined = { slot: 0 as Slot }; from !== undefined;) {
      const page = await call.store.listKeys({ keyspace, from, count: PAGE_KEYS });
      if (page.kind === 'no-answer') return readFailedReply(page);
      for (const field of page.keys) {
        const digest = await digestOfValue(inKeyspace, field);
        if (isError(digest) || call.session.isClosed) return digest;
        all.addAll([{ kind: 'field', field, value: Buffer.from(`${database} ${digest}`) }]);
      }
      from = page.next;
    }
  }
  return simple(String(all));
}
