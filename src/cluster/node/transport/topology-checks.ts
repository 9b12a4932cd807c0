// Decides which requests a node rejects because their sender has another topology, or another
// definition of the keyspace.

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { Reply, Request } from '../../../dynamo/protocol/messages/messages.ts';
import { refusal } from '../../../dynamo/protocol/messages/refusals.ts';
import {
  isStray,
  slotNotHeldError,
} from '../../../dynamo/replication/fast-path/batch-responder.ts';
import type { ClusterMap } from '../cluster-map.ts';

/** Requests that do not concern slots, and so are accepted from any member. */
const SLOT_INDEPENDENT: ReadonlySet<Request['kind']> = new Set([
  'exchange-topology',
  'finish-writes',
  'prepare',
  'accept',
  'read-birth',
  'ask-server',
  'read-clock',
  'log-state',
  'log-renew',
  'reserve-stop',
  'read-backlog',
  'exchange-usage',
]);

const COORDINATED_REQUESTS: ReadonlySet<Request['kind']> = new Set([
  'coordinate-get',
  'coordinate-ranges',
  'coordinate-write',
  'coordinate-many',
  'restore-many',
]);

/** Reads of many keys, whose slots this node may have given up. */
const MULTI_KEY_READS: ReadonlySet<Request['kind']> = new Set([
  'compare-many',
  'read-many',
  'read-objects',
  'scan-keys',
  'count-keys',
]);

/** Requests that a node must not send if only the receiver takes the keyspace for linearizable. */
const EVENTUAL_WRITES: ReadonlySet<Request['kind']> = new Set([
  'store-copy',
  'store-many',
  'store-hint',
  'store-hints',
  'feed-store',
  'open-purge',
  'begin-flush',
  'log-vote',
  'log-append',
  'log-check',
  'log-execute',
]);

const OTHER_TOPOLOGY: Reply = {
  kind: 'refused',
  code: 'NOT_ENOUGH_REPLICAS',
  why: 'the two nodes see different topologies',
  fix: 'Send it again.',
};

/**
 * Returns the rejection for a request from a member with a different topology, if one is needed.
 * A copy of a slot that has moved away from this node is rejected, because nobody would remove it
 * again. From a node with a later topology it is accepted, because this node is about to hold the
 * slot.
 *
 * Requests from a member that was unreachable while slots moved are rejected until it has the new
 * topology.
 *
 * This node does not coordinate for a member that is more than one epoch ahead, and does not
 * serve reads of a slot that it has given up to a member that is more than one epoch behind. A
 * node with an empty disk may look for slots where they were long ago, and would find no keys in
 * them. A batch of reads is then rejected as a whole, and its keys are read one by one. Key
 * listings and counts are rejected too, and so are votes for such a member.
 *
 * A digest comparison with a member that has another topology is rejected, because each side
 * would omit slots that only the other considers shared, and a node rebuilding them would
 * consider them complete.
 *
 * A flush from a member with an earlier topology is rejected, because it may omit newer members.
 *
 * No request passes between nodes that disagree on which keyspace a number stands for.
 */
export function checkTopology(
  map: ClusterMap,
  member: MemberIndex,
  request: Request,
  epoch: number,
): Reply | undefined {
  if (map.isOutdated(member, epoch) && !SLOT_INDEPENDENT.has(request.kind))
    return refusal(slotNotHeldError());
  if (isForOtherKeyspace(map, request, epoch)) return OTHER_TOPOLOGY;
  if (request.kind === 'compare-digests' && epoch !== map.epoch) return OTHER_TOPOLOGY;
  if (request.kind === 'begin-flush' && epoch < map.epoch) return OTHER_TOPOLOGY;
  if (COORDINATED_REQUESTS.has(request.kind) && epoch > map.epoch + 1) return OTHER_TOPOLOGY;
  const isFarBehind = epoch < map.epoch - 1;
  if (isFarBehind && MULTI_KEY_READS.has(request.kind)) return OTHER_TOPOLOGY;
  if (isFarBehind && request.kind === 'log-vote') return OTHER_TOPOLOGY;
  const isRead =
    request.kind === 'read-version' ||
    request.kind === 'read-object' ||
    request.kind === 'read-tentative';
  const isCopy = request.kind === 'store-copy';
  if ((isCopy && epoch <= map.epoch) || (isRead && isFarBehind)) {
    // The responder rejects requests for a keyspace that only the sender has.
    const keyspace = map.topology.keyspaces.find(({ number }) => number === request.keyspace);
    if (keyspace && isStray(map, keyspace, request.slot)) return refusal(slotNotHeldError());
  }
  return undefined;
}

export function isForOtherKeyspace(map: ClusterMap, request: Request, epoch: number): boolean {
  if (epoch === map.epoch) return false;
  const named = 'range' in request ? request.range : request;
  return 'keyspace' in named && map.isOtherKeyspace(named.keyspace, epoch);
}

/**
 * Rejects writes to a linearizable keyspace from a node on which the keyspace is not
 * linearizable.
 */
export function checkLinearizable(
  map: ClusterMap,
  requester: MemberIndex | undefined,
  request: Request,
): Reply | undefined {
  if (!EVENTUAL_WRITES.has(request.kind) || !('keyspace' in request)) return undefined;
  if (requester === undefined || !map.fingerprints.isWeakerOn(requester, request.keyspace))
    return undefined;
  // The log orders the writes of any member, and must not wait for a digest after a start.
  if (request.kind.startsWith('log-') && !map.fingerprints.hasHeardFrom(requester))
    return undefined;
  const why = `keyspace ${request.keyspace} is linearizable here, but not on the requesting node`;
  const fix = 'Run kvorum keyspace alter on a node with the right definition.';
  return { kind: 'refused', code: 'NOT_ENOUGH_REPLICAS', why, fix };
}
