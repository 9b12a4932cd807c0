// XINFO, which describes a stream, its consumer groups and their consumers. The fields that Redis 8
// has added appear only for a stream that uses their feature, because some clients of Redis 7
// reject unknown fields.

import { mapInSteps, type Steps, stepsOf } from '../../../parts/datatypes/steps.ts';
import {
  ALL_IDS,
  type ConsumerGroup,
  findGroup,
  groupCountOf,
  groupsOf,
} from '../../../parts/datatypes/streams/consumer-groups.ts';
import { hasProducers, Producers } from '../../../parts/datatypes/streams/producers.ts';
import { formatId } from '../../../parts/datatypes/streams/stream-id.ts';
import type { IdRange, Stream } from '../../../parts/datatypes/streams/streams.ts';
import { type CollectionKeys, onLeader } from '../access/collection-keys.ts';
import { fail, optionOf, parseInteger } from '../arguments.ts';
import type { Call } from '../call.ts';
import { CONTAINER, commandGroup, type Row } from '../command.ts';
import { oneKey } from '../key-specs.ts';
import { elementsReply } from '../replies/elements-reply.ts';
import { map, type Reply } from '../replies/reply.ts';
import { ONE_KEY_ON_LEADER } from '../trait-families.ts';
import { collectPending } from './pending-entries.ts';
import {
  entriesOf,
  entryReply,
  failNoGroup,
  failSubcommand,
  readStream,
} from './stream-arguments.ts';

type Fields = readonly (readonly [name: string, value: Reply])[];

/** Without COUNT, XINFO STREAM FULL lists this many entries of each kind. */
const LISTED_BY_DEFAULT = 10;

function* describeStream(stream: Stream, call: Call, keys: CollectionKeys): Steps<Reply> {
  const { args } = call;
  const { entriesAdded, lastId, maxDeletedId } = stream.counters;
  const fields: Fields = [
    ['length', stream.length],
    ['radix-tree-keys', stream.blockCount],
    ['radix-tree-nodes', stream.blockCount + 1],
    ['last-generated-id', formatId(lastId)],
    ['max-deleted-entry-id', formatId(maxDeletedId)],
    ['entries-added', entriesAdded],
    ['recorded-first-entry-id', formatId(stream.firstId)],
    ...(hasProducers(stream) ? describeProducers(new Producers(stream, keys.nowMs)) : []),
  ];
  if (args.length === 3) {
    const [first = null, last = null] = [false, true].flatMap((isReversed) => {
      return stream.range({ ...ALL_IDS, count: 1 }, isReversed).map(entryReply);
    });
    const groups = groupCountOf(stream);
    return map([...fields, ['groups', groups], ['first-entry', first], ['last-entry', last]]);
  }
  const hasCount = args.length === 6 && optionOf(args[4]) === 'count';
  if (optionOf(args[3]) !== 'full' || !(args.length === 4 || hasCount)) failSubcommand(call);
  const wanted = hasCount ? parseInteger(args[5]) : -1;
  const range = { ...ALL_IDS, count: wanted < 0 ? LISTED_BY_DEFAULT : wanted || ALL_IDS.count };
  const entries = yield* stepsOf(elementsReply(call, entriesOf(stream, range)));
  const groups: Reply[] = [];
  for (const group of groupsOf(stream)) {
    if (groups.length > 0) yield;
    groups.push(yield* describeInFull(group, range));
  }
  return map([...fields, ['entries', entries], ['groups', groups]]);
}

function describeProducers({ state, producerCount, messageCount }: Producers): Fields {
  return [
    ['idmp-duration', state.durationSeconds],
    ['idmp-maxsize', state.size],
    ['pids-tracked', producerCount],
    ['iids-tracked', messageCount],
    ['iids-added', state.added],
    ['iids-duplicates', state.duplicates],
  ];
}

function progressOf(group: ConsumerGroup): Fields {
  return [
    ['last-delivered-id', formatId(group.position.lastId)],
    ['entries-read', group.position.entriesRead ?? null],
    ['lag', group.lag ?? null],
  ];
}

function* describeInFull(group: ConsumerGroup, range: IdRange): Steps<Reply> {
  const consumers: Reply[] = [];
  for (const consumer of group.consumers()) {
    if (consumers.length > 0) yield;
    const owned = yield* collectPending(group, range, consumer);
    const pending = owned.map(({ id, deliveredMs, deliveries }) => {
      return [formatId(id), deliveredMs, deliveries];
    });
    const fields: Fields = [
      ['name', consumer.name],
      ['seen-time', consumer.seenMs],
      ['active-time', consumer.activeMs || -1],
      ['pel-count', group.pendingCount(consumer)],
      ['pending', pending],
    ];
    consumers.push(map(fields));
  }
  const all = yield* collectPending(group, range);
  const pending = all.map(({ id, owner, deliveredMs, deliveries }) => {
    return [formatId(id), owner?.name ?? '', deliveredMs, deliveries];
  });
  return map([
    ['name', group.name],
    ...progressOf(group),
    ['pel-count', group.pendingCount()],
    ...(group.releasedCount > 0 ? [['nacked-count', group.releasedCount] as const] : []),
    ['pending', pending],
    ['consumers', consumers],
  ]);
}

function describeGroups(stream: Stream): Steps<Reply> {
  return mapInSteps(groupsOf(stream), (group) => {
    return map([
      ['name', group.name],
      ['consumers', group.consumerCount],
      ['pending', group.pendingCount()],
      ...progressOf(group),
    ]);
  });
}

function describeConsumers(stream: Stream, { args }: Call, keys: CollectionKeys): Steps<Reply> {
  const [, , key, name] = args as [Buffer, Buffer, Buffer, Buffer];
  const group = findGroup(stream, name) ?? failNoGroup({ key, name });
  return mapInSteps(group.consumers(), (consumer) => {
    return map([
      ['name', consumer.name],
      ['pending', group.pendingCount(consumer)],
      ['idle', Math.max(0, keys.nowMs - consumer.seenMs)],
      ['inactive', consumer.activeMs === 0 ? -1 : Math.max(0, keys.nowMs - consumer.activeMs)],
    ]);
  });
}

function subcommand(
  row: Pick<Row, 'name' | 'arity' | 'syntax' | 'summary' | 'tips'>,
  describe: (stream: Stream, call: Call, keys: CollectionKeys) => Steps<Reply>,
): Row {
  return {
    ...row,
    flags: 'readonly',
    keys: { ...oneKey('RO access'), first: 2, last: 2 },
    traits: ONE_KEY_ON_LEADER,
    since: '5.0.0',
    complexity: 'O(log N) for each described item',
    run: onLeader((call, keys) => {
      const stream = readStream(call, keys, call.args[2] as Buffer) ?? fail('no such key');
      return describe(stream, call, keys);
    }),
  };
}

export const STREAM_INFO = commandGroup('stream', [
  {
    ...CONTAINER,
    name: 'xinfo',
    summary: 'Describes a stream, its groups or their consumers.',
    since: '5.0.0',
    complexity: 'O(1)',
    subcommands: [
      subcommand(
        {
          name: 'stream',
          arity: -3,
          syntax: 'key [FULL [COUNT count]]',
          summary: 'Describes a stream.',
        },
        describeStream,
      ),
      subcommand(
        { name: 'groups', arity: 3, syntax: 'key', summary: 'Lists the groups of a stream.' },
        describeGroups,
      ),
      subcommand(
        {
          name: 'consumers',
          arity: 4,
          tips: 'nondeterministic_output',
          syntax: 'key group',
          summary: 'Lists the consumers of a group.',
        },
        describeConsumers,
      ),
    ],
  },
]);
