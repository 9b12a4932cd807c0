// Idempotent producers: the options IDMP and IDMPAUTO of XADD; XCFGSET, which sets how long a
// stream remembers their messages; and XIDMPRECORD, with which an import restores a message.
// datatypes/streams/producers.ts has the semantics.

import { ByteWriter } from '../../../base/bytes.ts';
import {
  type Message,
  Producers,
  SETTINGS_MAX,
} from '../../../parts/datatypes/streams/producers.ts';
import { type CollectionKeys, onLeader } from '../access/collection-keys.ts';
import { fail, failSyntax, optionOf, parseInteger } from '../arguments.ts';
import type { Call } from '../call.ts';
import { commandGroup } from '../command.ts';
import { oneKey } from '../key-specs.ts';
import { OK, type Reply } from '../replies/reply.ts';
import { sha1Of } from '../scripts/script-cache.ts';
import { ONE_KEY_ON_LEADER } from '../trait-families.ts';
import { parseStrictId, updateStream } from './stream-arguments.ts';

/** A producer, and the name of its message unless the content identifies the message. */
export interface Producer {
  readonly producer: Buffer;
  readonly name: Buffer | undefined;
}

/** The options of XCFGSET, with the limits that Redis has for them. */
const SETTINGS = new Map([
  [
    'idmp-duration',
    { field: 'durationSeconds', max: SETTINGS_MAX.durationSeconds, unit: 'seconds' },
  ],
  ['idmp-maxsize', { field: 'size', max: SETTINGS_MAX.size, unit: 'entries' }],
]);

export function parseProducer(producer: Buffer, name: Buffer | undefined): Producer {
  const option = name === undefined ? 'IDMPAUTO' : 'IDMP';
  if (producer.length === 0) fail(`syntax error, ${option} requires a non-empty producer ID`);
  if (name?.length === 0) fail('syntax error, IDMP requires a non-empty idempotent ID');
  return { producer, name };
}

/** A message without a name is named by a hash of its fields and values, in any order of fields. */
export function messageOf({ producer, name }: Producer, words: readonly Buffer[]): Message {
  if (name !== undefined) return { producer, name };
  const pairs = Array.from({ length: words.length / 2 }, (_, at) => {
    return words.slice(2 * at, 2 * at + 2) as [Buffer, Buffer];
  });
  pairs.sort((a, b) => a[0].compare(b[0]) || a[1].compare(b[1]));
  const w = new ByteWriter();
  for (const word of pairs.flat()) w.bytes(word);
  return { producer, name: Buffer.from(sha1Of(w.view()), 'hex') };
}

function configure(call: Call, keys: CollectionKeys): Reply {
  const { args } = call;
  const stream = updateStream(call, keys, args[1] as Buffer) ?? fail('no such key');
  if (args.length === 2) fail('At least one parameter must be specified');
  const changes: Record<string, number> = {};
  for (let at = 2; at < args.length; at += 2) {
    const option = optionOf(args[at]);
    const { field, max, unit } = (args[at + 1] && SETTINGS.get(option)) ?? failSyntax();
    const name = option.toUpperCase();
    if (field in changes) fail(`${name} specified multiple times`);
    const value = parseInteger(args[at + 1]);
    if (value < 1 || value > max) fail(`${name} must be between 1 and ${max} ${unit}`);
    changes[field] = value;
  }
  const producers = new Producers(stream, keys.nowMs);
  producers.configure({ ...producers.state, ...changes });
  return OK;
}

/** Unlike in Redis, the entry may have been deleted, because its record outlasts it. */
function recordMessage(call: Call, keys: CollectionKeys): Reply {
  const [, key, producer, name, word] = call.args as [Buffer, Buffer, Buffer, Buffer, Buffer];
  const id = parseStrictId(word);
  if (producer.length === 0) fail('producer ID must be non-empty');
  if (name.length === 0) fail('idempotent ID must be non-empty');
  const stream = updateStream(call, keys, key) ?? fail('no such key');
  if (id > stream.counters.lastId) fail('No such message in stream');
  const producers = new Producers(stream, keys.nowMs);
  const earlierId = producers.find({ producer, name });
  if (earlierId === undefined) producers.record({ producer, name }, id);
  else if (earlierId !== id)
    fail('IID already exists for this producer with a different stream ID');
  return OK;
}

export const PRODUCER_COMMANDS = commandGroup('stream', [
  {
    name: 'xcfgset',
    arity: -2,
    flags: 'write fast',
    keys: oneKey('RW update'),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]',
    summary: 'Sets how long, and how many, messages of each producer a stream remembers.',
    since: '8.6.0',
    run: onLeader(configure),
  },
  {
    name: 'xidmprecord',
    arity: 5,
    flags: 'write denyoom fast',
    keys: oneKey('RW update'),
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key producer message id',
    summary: 'Makes a stream remember an entry as the message of an idempotent producer.',
    since: '8.6.2',
    run: onLeader(recordMessage),
  },
]);
