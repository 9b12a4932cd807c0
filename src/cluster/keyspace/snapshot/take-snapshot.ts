// Takes a snapshot of the whole cluster. Any node can coordinate that, in four phases:
//
//   1. pause    Each member admits no further write of a client, and lets the running writes end.
//   2. settle   Its leaders only end intents. It reports its logs when a majority has applied them.
//   3. take     Each member takes a snapshot of its storage engine, without waiting for its disk.
//   4. resume   Each member reports its logs again, and goes on.
//
// The two reports prove that the logged writes are a consistent cut (consistent-cut.ts). Plain
// writes keep their order too: a write in the snapshot began before its node paused, so every write
// that had been acknowledged by then is older than all local snapshots.
//
// An attempt is repeated if an election, a flush, a new topology or a failure disturbs it.

import { KvorumError } from '../../../base/errors.ts';
import { drawId, sleep } from '../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type {
  LogsReport,
  SnapshotId,
  SnapshotRequest,
} from '../../../dynamo/protocol/messages/snapshot-messages.ts';
import type { SendRequest } from '../../../dynamo/protocol/peers.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { nameOfGroup } from '../../../log/leader/log/log-store.ts';
import { majorityOf } from '../../../log/raft/majority.ts';
import { expectReply } from '../slot-reads/copy-source.ts';
import {
  findUnseenDataCenters,
  hasRequiredQuorum,
  mayBackUp,
  tooFewReplicasError,
} from '../slot-reads/slot-survey.ts';
import { type CutEvidence, judgeCut, type SnapshotGroup } from './consistent-cut.ts';
import { disturbedError } from './snapshot-member.ts';

/** The time limit of the first pause, besides its round trips. It doubles with each attempt. */
const FIRST_PAUSE_LIMIT_MS = 200;
/** A pause lasts for three round trips, plus those that the running writes need. */
const PAUSE_ROUND_TRIPS = 8;
/** With a round trip of more than this share of the request timeout, a member is slow. */
const SLOW_SHARE = 1 / 12;
/** After a failed attempt, writes run for at least this multiple of the time that they paused. */
const BACKOFF_FACTOR = 4;
/** Upper bound of the random part of the backoff, which separates concurrent snapshots. */
const JITTER_MS = 100;
/** An attempt that fails after this many request timeouts is the last. */
const TIMEOUT_FACTOR = 2;

export interface TakeDependencies {
  readonly context: ReplicationContext;
  readonly requestWithin: (budgetMs: number) => SendRequest;
  /** See ReplicatedLog.settle(). */
  readonly settleLog: (group: SnapshotGroup) => Promise<unknown>;
  /** Returns the wanted keyspaces in the current topology. */
  readonly selectKeyspaces: () => readonly Keyspace[];
}

export interface TakenSnapshot {
  readonly id: SnapshotId;
  readonly wallMs: number;
  readonly keyspaces: readonly Keyspace[];
  /** The keyspaces that can be read, but whose last logged writes no majority has confirmed. */
  readonly withoutMajority: readonly Keyspace[];
  /** The absent data centers that may have acknowledged plain writes which the snapshot lacks. */
  readonly unseenDataCenters: readonly string[];
}

interface Attempt {
  readonly members: readonly MemberIndex[];
  readonly keyspaces: readonly Keyspace[];
  readonly groups: readonly SnapshotGroup[];
  readonly limitMs: number;
}

/**
 * Resolves while this node still has the topology of the snapshot. Rejects with
 * NOT_ENOUGH_REPLICAS, OVERLOADED or NO_ANSWER.
 */
export async function takeSnapshot(dependencies: TakeDependencies): Promise<TakenSnapshot> {
  const { clock, log, random, requestMs } = dependencies.context;
  const endMs = clock.monotonicMs() + TIMEOUT_FACTOR * requestMs;
  for (let failures = 0; ; failures++) {
    const roundTrips = await probeMembers(dependencies);
    const keyspaces = dependencies.selectKeyspaces();
    const { members, groups } = chooseParticipants(dependencies.context, roundTrips, keyspaces);
    const roundTripMs = Math.max(...members.map((member) => roundTrips.get(member) as number));
    const wantedMs = FIRST_PAUSE_LIMIT_MS * 2 ** failures + PAUSE_ROUND_TRIPS * roundTripMs;
    // The commands that wait at a leader must not run out of time.
    const limitMs = Math.ceil(Math.min(wantedMs, requestMs / 2));
    const startMs = clock.monotonicMs();
    try {
      const taken = await runAttempt(dependencies, { members, keyspaces, groups, limitMs });
      const pausedMs = Math.round(clock.monotonicMs() - startMs);
      log.info('snapshot taken', { id: taken.id, nodes: members.length, pausedMs, failures });
      return taken;
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      const pausedMs = Math.min(limitMs, clock.monotonicMs() - startMs);
      const isLast = error.code === 'OVERLOADED' || clock.monotonicMs() >= endMs;
      // The last backoff separates this pause from the pause of the caller's retry.
      await sleep(clock, BACKOFF_FACTOR * pausedMs + (random.u32() % JITTER_MS));
      if (isLast) throw error;
    }
  }
}

export function listLiveMembers(view: ClusterView): MemberIndex[] {
  const all = Array.from({ length: view.memberCount }, (_, member) => member);
  return all.filter((member) => view.isPresent(member) && view.isAlive(member));
}

/** Returns the members that respond, with their round trips in milliseconds. */
async function probeMembers(dependencies: TakeDependencies): Promise<Map<MemberIndex, number>> {
  const { clock, requestMs, view } = dependencies.context;
  const send = dependencies.requestWithin(requestMs);
  const roundTrips = new Map<MemberIndex, number>();
  const probe = async (member: MemberIndex) => {
    const startMs = clock.monotonicMs();
    const { kind } = await send(member, { kind: 'read-clock' });
    if (kind === 'clock') roundTrips.set(member, clock.monotonicMs() - startMs);
  };
  await Promise.all(listLiveMembers(view).map(probe));
  // One late response may be due to a garbage collection, or to a new connection.
  const late = [...roundTrips].filter(([, ms]) => ms > SLOW_SHARE * requestMs);
  await Promise.all(late.map(([member]) => probe(member)));
  return roundTrips;
}

/** Leaves slow members out if the others suffice, because all writers would wait for them. */
function chooseParticipants(
  { requestMs, view }: ReplicationContext,
  roundTrips: ReadonlyMap<MemberIndex, number>,
  keyspaces: readonly Keyspace[],
): Pick<Attempt, 'members' | 'groups'> {
  const plan = (members: readonly MemberIndex[]) => {
    return {
      members,
      groups: keyspaces.flatMap(({ number }) => listGroups(view, number, members)),
    };
  };
  const all = plan([...roundTrips.keys()]);
  const fast = all.members.filter((member) => {
    return member === view.self || (roundTrips.get(member) as number) <= SLOW_SHARE * requestMs;
  });
  const hasMajority = ({ members }: SnapshotGroup) => {
    return members.filter((member) => fast.includes(member)).length >= majorityOf(members, view);
  };
  if (fast.length === all.members.length || !all.groups.every(hasMajority)) return all;
  const missesWrites = ({ number }: Keyspace) => {
    const short = view.slotsWhere((slot) => {
      const keyspace = view.keyspace(number, slot);
      const primaries = view.primaries(keyspace, slot);
      const responders = primaries.filter((member) => fast.includes(member));
      return responders.length < primaries.length && !hasRequiredQuorum(view, keyspace, responders);
    });
    return short.size > 0;
  };
  return keyspaces.some(missesWrites) ? all : plan(fast);
}

/**
 * Returns the groups whose logs may write to the keyspace. Throws NOT_ENOUGH_REPLICAS if the
 * participants are too few to read a slot.
 */
function listGroups(
  view: ClusterView,
  number: KeyspaceNumber,
  participants: readonly MemberIndex[],
): SnapshotGroup[] {
  const groups = new Map<string, SnapshotGroup>();
  const add = (primaries: readonly MemberIndex[], hasHandedOver: boolean) => {
    const group = { keyspace: number, members: primaries.toSorted((a, b) => a - b), hasHandedOver };
    const name = nameOfGroup(group);
    if (hasHandedOver || !groups.has(name)) groups.set(name, group);
  };
  const seen = new Set<readonly MemberIndex[]>();
  // The predicate is called for at least one slot of each pair of groups.
  view.slotsWhere((slot) => {
    const keyspace = view.keyspace(number, slot);
    const former = view.ledSince(keyspace, slot) > 0 ? view.otherSide(keyspace, slot) : undefined;
    if (former?.primaries.some((member) => view.isPresent(member))) add(former.primaries, true);
    const primaries = view.primaries(keyspace, slot);
    if (seen.has(primaries)) return false;
    seen.add(primaries);
    const responders = primaries.filter((member) => participants.includes(member));
    const attendance = { primaries, responders };
    if (responders.length < primaries.length && !mayBackUp(view, keyspace, attendance)) {
      throw tooFewReplicasError('NOT_ENOUGH_REPLICAS', view, { keyspace, slot, ...attendance });
    }
    add(primaries, false);
    return false;
  });
  return [...groups.values()];
}

async function runAttempt(
  dependencies: TakeDependencies,
  { members, keyspaces, groups, limitMs }: Attempt,
): Promise<TakenSnapshot> {
  const { random, view } = dependencies.context;
  const { epoch } = view;
  const id = drawId(random);
  const send = dependencies.requestWithin(limitMs);
  const collectLogs = async (request: SnapshotRequest) => {
    const reports = members.map(async (member): Promise<[MemberIndex, LogsReport]> => {
      return [member, expectReply(await send(member, request), 'snapshot-logs')];
    });
    return new Map(await Promise.all(reports));
  };
  const confirm = async (request: SnapshotRequest) => {
    const confirmations = members.map(async (member) => {
      expectReply(await send(member, request), 'snapshot-confirmed');
    });
    await Promise.all(confirmations);
  };
  try {
    await confirm({
      kind: 'snapshot-pause',
      id,
      epoch,
      limitMs,
      keyspaces: keyspaces.map(({ number }) => number),
    });
    const before = await collectLogs({ kind: 'snapshot-settle', id });
    // A local snapshot costs a flush of the memtable, so a hopeless attempt ends here.
    requireCut(dependencies, groups, { before, after: before });
    const wallMs = Math.floor(view.wallMs());
    await confirm({ kind: 'snapshot-take', id, members, wallMs });
    const after = await collectLogs({ kind: 'snapshot-resume', id });
    if (view.epoch !== epoch) throw disturbedError('the topology was changing');
    const undecided = requireCut(dependencies, groups, { before, after });
    const withoutMajority = keyspaces.filter(({ number }) => undecided.has(number));
    const unseen = keyspaces.flatMap(({ number }) => findUnseenDataCenters(view, number, members));
    return { id, wallMs, keyspaces, withoutMajority, unseenDataCenters: [...new Set(unseen)] };
  } catch (error) {
    for (const member of members) {
      void send(member, { kind: 'snapshot-lease', id, action: 'release' });
    }
    throw error;
  }
}

/** Returns the keyspaces that have a group without a majority. Throws if a cut is unproven. */
function requireCut(
  { context: { view }, settleLog }: TakeDependencies,
  groups: readonly SnapshotGroup[],
  evidence: CutEvidence,
): Set<KeyspaceNumber> {
  const byVerdict = Map.groupBy(groups, (group) => judgeCut(group, evidence, view));
  const unproven = byVerdict.get('unproven') ?? [];
  // If a group has lost its leader, this elects another leader for the next attempt.
  for (const group of unproven) void settleLog(group);
  if (unproven[0] !== undefined) {
    const { name } = view.keyspace(unproven[0].keyspace);
    throw disturbedError(
      `no majority confirmed the last writes of "${name}" in time, ` +
        'or a transaction across replica groups stayed undecided',
    );
  }
  return new Set(byVerdict.get('no-majority')?.map(({ keyspace }) => keyspace));
}
