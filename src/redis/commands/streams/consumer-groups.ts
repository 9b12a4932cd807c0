// XGROUP, which creates and deletes consumer groups and their consumers.
// datatypes/streams/consumer-groups.ts has the semantics.

import {
  type Consumer,
  type ConsumerGroup,
  createGroup,
  findGroup,
} from '../../../parts/datatypes/streams/consumer-groups.ts';
import { MIN_ID } from '../../../parts/datatypes/streams/stream-id.ts';
import type { Stream } from '../../../parts/datatypes/streams/streams.ts';
import { type CollectionKeys, onLeader, type SteppedHandler } from '../access/collection-keys.ts';
import { fail, optionOf, parseBigInteger } from '../arguments.ts';
import type { Call } from '../call.ts';
import { CONTAINER, commandGroup, type Row } from '../command.ts';
import { oneKey } from '../key-specs.ts';
import { error, OK, type Reply } from '../replies/reply.ts';
import { ONE_KEY_ON_LEADER } from '../trait-families.ts';
import {
  failNoGroup,
  failSubcommand,
  parseIdOrEnd,
  parseStrictId,
  streamOf,
  updateStream,
} from './stream-arguments.ts';

type Words = readonly [command: Buffer, subcommand: Buffer, key: Buffer, group: Buffer, Buffer];

const CREATE_WORDS_MAX = 8;
const GROUP_EXISTS = error('BUSYGROUP Consumer Group name already exists');

/** A consumer that gets no entries is saved at most this often, so that polling writes little. */
const SEEN_INTERVAL_MS = 100;

/** Returns a consumer. A new consumer is created, which publishes an event. */
export function openConsumer(
  keys: CollectionKeys,
  { group, key }: { readonly group: ConsumerGroup; readonly key: Buffer },
  name: Buffer,
): Consumer {
  const known = group.findConsumer(name);
  if (known !== undefined) return known;
  keys.publish('xgroup-createconsumer', key);
  return group.createConsumer(name, { seenMs: keys.nowMs, activeMs: 0 });
}

/** Records an attempt to read or claim, and whether it has made entries pending. */
export function recordAttempt(
  group: ConsumerGroup,
  consumer: Consumer,
  { nowMs, isActive }: { readonly nowMs: number; readonly isActive: boolean },
): void {
  if (isActive) group.saveConsumer({ ...consumer, seenMs: nowMs, activeMs: nowMs });
  else if (nowMs - consumer.seenMs >= SEEN_INTERVAL_MS) {
    group.saveConsumer({ ...consumer, seenMs: nowMs });
  }
}

function parseOptions(call: Call, isCreate: boolean) {
  const { args } = call;
  let entriesRead = -1n;
  let makesStream = false;
  for (let at = 5; at < args.length; at++) {
    const option = optionOf(args[at]);
    if (isCreate && option === 'mkstream') makesStream = true;
    else if (option !== 'entriesread' || at + 1 === args.length) failSubcommand(call);
    else entriesRead = parseBigInteger(args[++at]);
    if (entriesRead < -1n) fail('value for ENTRIESREAD must be positive or -1');
  }
  return { makesStream, entriesRead: entriesRead === -1n ? undefined : entriesRead };
}

function failNoKey(): never {
  return fail(
    'The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use ' +
      'the MKSTREAM option to create an empty stream automatically.',
  );
}

function requireStream(call: Call, keys: CollectionKeys): Stream {
  return updateStream(call, keys, call.args[2] as Buffer) ?? failNoKey();
}

function requireGroup(call: Call, keys: CollectionKeys): ConsumerGroup {
  const [, , key, name] = call.args as Words;
  return findGroup(requireStream(call, keys), name) ?? failNoGroup({ key, name });
}

function create(call: Call, keys: CollectionKeys): Reply {
  const [, , key, name, word] = call.args as Words;
  const { entriesRead, makesStream } = parseOptions(call, true);
  const known = updateStream(call, keys, key) ?? (makesStream ? undefined : failNoKey());
  if (call.args.length > CREATE_WORDS_MAX) failSubcommand(call);
  const lastId = optionOf(word) === '$' ? (known?.counters.lastId ?? MIN_ID) : parseStrictId(word);
  const stream = known ?? streamOf(call, keys.replace(key, 'stream'));
  const group = createGroup(stream, name, { lastId, entriesRead });
  if (group === undefined) return GROUP_EXISTS;
  group.capEntriesRead();
  keys.publish('xgroup-create', key);
  return OK;
}

function setId(call: Call, keys: CollectionKeys): Reply {
  const [, , key, , word] = call.args as Words;
  const { entriesRead } = parseOptions(call, false);
  const group = requireGroup(call, keys);
  if (call.args.length > 7) failSubcommand(call);
  const lastId = optionOf(word) === '$' ? group.stream.counters.lastId : parseIdOrEnd(word);
  group.moveTo({ lastId, entriesRead });
  group.capEntriesRead();
  keys.publish('xgroup-setid', key);
  return OK;
}

function subcommand(
  row: Pick<Row, 'name' | 'arity' | 'syntax' | 'summary' | 'complexity'>,
  use: 'insert' | 'update' | 'delete',
  handler: SteppedHandler,
): Row {
  return {
    complexity: 'O(log N)',
    ...row,
    flags: use === 'insert' ? 'write denyoom' : 'write',
    keys: { ...oneKey(`RW ${use}`), first: 2, last: 2 },
    traits: ONE_KEY_ON_LEADER,
    since: row.name === 'createconsumer' ? '6.2.0' : '5.0.0',
    run: onLeader(handler),
  };
}

const SUBCOMMANDS: readonly Row[] = [
  subcommand(
    {
      name: 'create',
      arity: -5,
      syntax: 'key group <id | $> [MKSTREAM] [ENTRIESREAD entries-read]',
      summary: 'Creates a consumer group.',
    },
    'insert',
    create,
  ),
  subcommand(
    {
      name: 'setid',
      arity: -5,
      syntax: 'key group <id | $> [ENTRIESREAD entries-read]',
      summary: 'Sets the id after which a consumer group reads.',
    },
    'update',
    setId,
  ),
  subcommand(
    {
      name: 'destroy',
      arity: 4,
      syntax: 'key group',
      summary: 'Deletes a consumer group.',
      complexity: 'O(log N) for each consumer',
    },
    'delete',
    (call, keys) => {
      const [, , key, name] = call.args as Words;
      const group = findGroup(requireStream(call, keys), name);
      if (group === undefined) return 0;
      group.destroy();
      keys.publish('xgroup-destroy', key);
      return 1;
    },
  ),
  subcommand(
    {
      name: 'createconsumer',
      arity: 5,
      syntax: 'key group consumer',
      summary: 'Creates a consumer in a group.',
    },
    'insert',
    (call, keys) => {
      const [, , key, , name] = call.args as Words;
      const group = requireGroup(call, keys);
      if (group.findConsumer(name) !== undefined) return 0;
      openConsumer(keys, { group, key }, name);
      return 1;
    },
  ),
  subcommand(
    {
      name: 'delconsumer',
      arity: 5,
      syntax: 'key group consumer',
      summary: 'Deletes a consumer and its pending entries.',
      complexity: 'O(log N) for each pending entry',
    },
    'delete',
    (call, keys) => {
      const [, , key, , name] = call.args as Words;
      const group = requireGroup(call, keys);
      const consumer = group.findConsumer(name);
      if (consumer === undefined) return 0;
      keys.publish('xgroup-delconsumer', key);
      return group.deleteConsumer(consumer);
    },
  ),
];

export const GROUP_COMMANDS = commandGroup('stream', [
  {
    ...CONTAINER,
    name: 'xgroup',
    summary: 'Manages the consumer groups of a stream.',
    since: '5.0.0',
    complexity: 'O(1)',
    subcommands: SUBCOMMANDS,
  },
]);
