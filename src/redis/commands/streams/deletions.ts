// XDELEX and XACKDEL, which delete entries with regard to the consumer groups that refer to them
// (datatypes/streams/references.ts), and reply with the outcome for each id.

import { collectRanges, type Steps } from '../../../parts/datatypes/steps.ts';
import { findGroup } from '../../../parts/datatypes/streams/consumer-groups.ts';
import {
  isReferencePolicy,
  type ReferencePolicy,
  References,
} from '../../../parts/datatypes/streams/references.ts';
import type { StreamId } from '../../../parts/datatypes/streams/stream-id.ts';
import { type CollectionKeys, onLeader } from '../access/collection-keys.ts';
import { fail, failSyntax, optionOf, parseAtLeast } from '../arguments.ts';
import type { Call } from '../call.ts';
import { commandGroup } from '../command.ts';
import { oneKey } from '../key-specs.ts';
import type { Reply } from '../replies/reply.ts';
import { ONE_KEY_ON_LEADER } from '../trait-families.ts';
import { parseStrictId, updateStream } from './stream-arguments.ts';

export const POLICY_SYNTAX = '[KEEPREF | DELREF | ACKED]';
const NOT_FOUND = -1;
const DELETED = 1;
const STILL_REFERENCED = 2;

function parseOptions(args: readonly Buffer[], from: number) {
  let policy: ReferencePolicy | undefined;
  let words: readonly Buffer[] | undefined;
  for (let at = from; at < args.length; at++) {
    const option = optionOf(args[at]);
    if (policy === undefined && isReferencePolicy(option)) policy = option;
    else if (option !== 'ids' || at + 1 === args.length) failSyntax();
    else {
      const count = parseAtLeast(args[++at], 1, 'Number of IDs must be a positive integer');
      if (at + count >= args.length)
        fail('The `numids` parameter must match the number of arguments');
      words = args.slice(at + 1, at + 1 + count);
      at += count;
    }
  }
  return { policy: policy ?? 'keepref', words: words ?? fail('IDS option is required') };
}

/** With the name of a group, deletes only the entries that it can first acknowledge there. */
function* deleteEntries(call: Call, keys: CollectionKeys, groupName?: Buffer): Steps<Reply> {
  const key = call.args[1] as Buffer;
  const stream = updateStream(call, keys, key);
  const { policy, words } = parseOptions(call.args, groupName === undefined ? 2 : 3);
  const group = groupName && stream && findGroup(stream, groupName);
  if (stream === undefined || (groupName && !group)) return words.map(() => NOT_FOUND);
  const ids = words.map((word) => parseStrictId(word));
  const references = new References(stream, policy);
  const { length } = stream;
  const deleteEntry = (id: StreamId) => {
    if (group?.acknowledge(id) === false) return NOT_FOUND;
    if (!references.release(id)) return STILL_REFERENCED;
    return stream.delete(id) || group !== undefined ? DELETED : NOT_FOUND;
  };
  const outcomes = yield* collectRanges(ids.length, (start, end) => {
    const batch = ids.slice(start, end);
    group?.prefetchPending(batch);
    stream.prefetch(batch);
    return batch.map(deleteEntry);
  });
  if (stream.length < length) keys.publish('xdel', key);
  return outcomes;
}

const ROW = {
  flags: 'write fast',
  since: '8.2.0',
  complexity: 'O(log N) for each entry; with DELREF or ACKED, for each entry and group',
} as const;

export const STREAM_DELETIONS = commandGroup('stream', [
  {
    ...ROW,
    name: 'xdelex',
    arity: -5,
    keys: oneKey('RW delete'),
    traits: { ...ONE_KEY_ON_LEADER, waiterEffect: 'takes' },
    syntax: `key ${POLICY_SYNTAX} IDS numids id [id ...]`,
    summary: 'Removes entries from a stream, with a choice of what happens to pending entries.',
    run: onLeader((call, keys) => deleteEntries(call, keys)),
  },
  {
    ...ROW,
    name: 'xackdel',
    arity: -6,
    keys: oneKey('RW update delete'),
    traits: { ...ONE_KEY_ON_LEADER, waiterEffect: 'takes' },
    syntax: `key group ${POLICY_SYNTAX} IDS numids id [id ...]`,
    summary: 'Acknowledges pending entries of a consumer group, and removes them from the stream.',
    run: onLeader((call, keys) => deleteEntries(call, keys, call.args[2])),
  },
]);
