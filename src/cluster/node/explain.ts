// Explains to an operator what each replica of a key stores, and why a read returns the result that
// it does. All replicas are queried and no quorum is needed: a replica that does not respond in
// time is reported as silent.

import { KvorumError, messageOf } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { compareDots, type Dot } from '../../dynamo/causality/dot.ts';
import { LOG } from '../../dynamo/causality/position.ts';
import {
  EMPTY_OBJECT,
  isLive,
  keepLatest,
  liveSiblings,
  mergeObjects,
  type ObjectVersion,
  unhiddenSiblings,
} from '../../dynamo/causality/siblings.ts';
import type { SiblingFacts, StoredObject } from '../../dynamo/causality/stored-object.ts';
import { covers, EMPTY_VECTOR } from '../../dynamo/causality/version-vector.ts';
import type { KeyAt, MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { type ConflictRule, type Keyspace, mergeCopies } from '../../dynamo/protocol/keyspace.ts';
import type { IntentSummary } from '../../dynamo/protocol/messages/log-messages.ts';
import { callPeer } from '../../dynamo/protocol/peers.ts';
import type { GetOutcome } from '../../dynamo/protocol/request.ts';
import type { LogContext } from '../../log/leader/log/log-context.ts';
import { findIntentOfKey } from '../../log/leader/log/open-transactions.ts';
import { isPagedString } from '../../parts/datatypes/envelope.ts';
import { type EntryVerdict, isMergedInto, judgeEntries } from './explain-entries.ts';

export interface ReplicaReport {
  readonly member: MemberIndex;
  /**
   * `has`: the replica stores `version`. `has-nothing`: it stores no sibling, at most the context
   * of replaced siblings. `refuses`: it rejected the request, and `why` gives the reason.
   */
  readonly state: 'has' | 'has-nothing' | 'silent' | 'refuses';
  readonly version: ObjectVersion | undefined;
  readonly why: string | undefined;
}

export interface KeyExplanation {
  /** The primaries, in the order of the preference list. */
  readonly reports: readonly ReplicaReport[];
  /** Fallbacks that store the key for absent primaries. */
  readonly fallbacks: readonly ReplicaReport[];
  /**
   * Primaries for which this node has a hint. They are missing its copy and receive it when they
   * come back.
   */
  readonly hinted: readonly MemberIndex[];
  readonly verdicts: readonly SiblingVerdict[];
  /** The value that reads return, if that is a collection. */
  readonly envelope: Buffer | undefined;
  /** What the value consists of, if it is that of an active-active key and has a table. */
  readonly entries: readonly EntryVerdict[] | undefined;
  /** The open transaction across groups that has locked the key, according to any primary. */
  readonly intent: IntentSummary | undefined;
  readonly lease: LeaseReport | undefined;
}

/** The read lease that this node holds or has granted. */
export interface LeaseReport {
  readonly leaseholder: MemberIndex;
  readonly isReadLocal: boolean;
}

/** Reads the key as a client does. */
type ReadKey = () => MaybePromise<GetOutcome>;

/**
 * Collects the state of a key from all its replicas. Never rejects, and takes at most three request
 * timeouts.
 */
export async function explainKey(
  context: LogContext,
  keyspace: Keyspace,
  at: KeyAt,
  read: ReadKey,
): Promise<KeyExplanation> {
  const { view } = context;
  const primaries = view.primaries(keyspace, at.slot);
  const collectReports = (members: readonly MemberIndex[]) => {
    return Promise.all(
      members.map((member) => {
        return member === view.self
          ? readLocalReport(context, keyspace, at)
          : fetchReport(context, member, at);
      }),
    );
  };
  const [reports, others, hinted, intent] = await Promise.all([
    collectReports(primaries),
    collectReports(view.fallbacks(keyspace, at.slot).filter((member) => view.isAlive(member))),
    findHintedPrimaries(context, primaries, at),
    findIntent(context, primaries, at),
  ]);
  const fallbacks = others.filter(({ state }) => state === 'has');
  const explainValue = keyspace.isActiveActive ? explainMergedValue : explainSiblings;
  const value = await explainValue(context, { keyspace, at }, [...reports, ...fallbacks]);
  const lease = await reportLease(context, at, read);
  return { reports, fallbacks, hinted, ...value, intent, lease };
}

interface ExplainedKey {
  readonly keyspace: Keyspace;
  readonly at: KeyAt;
}

type ValueExplanation = Pick<KeyExplanation, 'entries' | 'envelope' | 'verdicts'>;

async function explainSiblings(
  context: LogContext,
  key: ExplainedKey,
  reports: readonly ReplicaReport[],
): Promise<ValueExplanation> {
  const { view } = context;
  const versions = reports.flatMap(({ version }) => version ?? []);
  const fates = verdicts(versions, key.keyspace.conflictRule, view.wallMs());
  // Only the log writes collections.
  const logged = fates.find(
    ({ fate, sibling }) => fate === 'answered' && sibling.dot.actor === LOG,
  );
  const holders = reports.filter(({ version }) => {
    return logged && version && has(version, logged.sibling.dot);
  });
  const holder = holders.find(({ member }) => member === view.self) ?? holders[0];
  const object = holder && (await fetchObject(context, key, holder.member));
  const envelope = object && findEnvelope(object, view.wallMs());
  return { verdicts: fates, envelope, entries: undefined };
}

/** The versions of an active-active key do not tell what its copies merge to. */
async function explainMergedValue(
  context: LogContext,
  key: ExplainedKey,
  reports: readonly ReplicaReport[],
): Promise<ValueExplanation> {
  const nowMs = context.view.wallMs();
  const holders = reports.filter(({ state }) => state === 'has');
  const copies = await Promise.all(holders.map(({ member }) => fetchObject(context, key, member)));
  const merged = copies.reduce<StoredObject>((all, copy) => {
    return mergeCopies(key.keyspace, all, copy ?? EMPTY_OBJECT);
  }, EMPTY_OBJECT);
  const [only] = merged.siblings;
  const versions = holders.flatMap(({ version }) => version ?? []);
  const envelope = findEnvelope(merged, nowMs);
  if (only?.table === undefined) {
    return { verdicts: verdicts(versions, 'latest', nowMs), envelope, entries: undefined };
  }
  const fates = allSiblings(versions).map((sibling): SiblingVerdict => {
    if (has(merged, sibling.dot)) return { sibling: only, fate: fateOfKept(only, nowMs) };
    return { sibling, fate: isMergedInto(sibling, only) ? 'merged' : 'replaced' };
  });
  return { verdicts: fates, envelope, entries: judgeEntries(only) };
}

/** A read may repair replicas, so it follows their reports, and only a leaseholder tries it. */
async function reportLease(
  { replica, view }: LogContext,
  at: KeyAt,
  read: ReadKey,
): Promise<LeaseReport | undefined> {
  const { grant, held } = replica.leases.findActiveAt(at) ?? {};
  if (!held?.isRunning) return grant && { leaseholder: grant.leaseholder, isReadLocal: false };
  try {
    const outcome = await read();
    const isReadLocal = 'receipt' in outcome && outcome.receipt.nodes.length === 1;
    return { leaseholder: view.self, isReadLocal };
  } catch (error) {
    if (!(error instanceof KvorumError)) throw error;
    return { leaseholder: view.self, isReadLocal: false };
  }
}

async function findIntent(
  { logs, partitioning, peers, requestMs, view }: LogContext,
  primaries: readonly MemberIndex[],
  { key, keyspace }: KeyAt,
): Promise<IntentSummary | undefined> {
  if (!partitioning.commitsAcrossGroups(keyspace)) return undefined;
  const group = { keyspace, members: primaries.toSorted((a, b) => a - b) };
  const inspections = primaries.map(async (member) => {
    if (member === view.self) return findIntentOfKey(logs.logOf(group).state, key);
    const reply = await callPeer(peers, member, { kind: 'log-inspect', ...group, key }, requestMs);
    return reply.kind === 'log-inspected' ? reply.intent : undefined;
  });
  return (await Promise.all(inspections)).find((intent) => intent !== undefined);
}

/** Returns the newest value, if that is a collection. */
function findEnvelope(object: StoredObject, nowMs: number): Buffer | undefined {
  const [newest] = liveSiblings(object, nowMs);
  return newest?.isCollection && !isPagedString(newest) ? newest.value : undefined;
}

/** Returns the copy of a replica, if it can be read. */
async function fetchObject(
  { peers, replica, requestMs, view }: LogContext,
  { keyspace, at }: ExplainedKey,
  member: MemberIndex,
): Promise<StoredObject | undefined> {
  try {
    const response =
      member === view.self
        ? ({ kind: 'object', object: await replica.read(keyspace, at) } as const)
        : await callPeer(peers, member, { ...at, kind: 'read-object' }, requestMs);
    return response.kind === 'object' ? replica.objectOf(at, response.object) : undefined;
  } catch (error) {
    if (!(error instanceof KvorumError)) throw error;
    return undefined;
  }
}

async function findHintedPrimaries(
  { hints, view }: LogContext,
  primaries: readonly MemberIndex[],
  at: KeyAt,
): Promise<MemberIndex[]> {
  const hinted: MemberIndex[] = [];
  try {
    for (const member of primaries) {
      if ((await hints.sequenceOf(view.nodeNumber(member), at)) > 0) hinted.push(member);
    }
  } catch (error) {
    // If the disk cannot be read, the report for the local replica shows the error.
    if (!(error instanceof KvorumError)) throw error;
  }
  return hinted;
}

async function readLocalReport(
  { view, replica }: LogContext,
  keyspace: Keyspace,
  at: KeyAt,
): Promise<ReplicaReport> {
  const member = view.self;
  try {
    return report(member, replica.objectOf(at, await replica.read(keyspace, at)));
  } catch (error) {
    return { member, state: 'refuses', version: undefined, why: messageOf(error) };
  }
}

async function fetchReport(
  { peers, requestMs }: LogContext,
  member: MemberIndex,
  at: KeyAt,
): Promise<ReplicaReport> {
  const response = await callPeer(peers, member, { ...at, kind: 'read-version' }, requestMs);
  if (response.kind === 'version') return report(member, response.version);
  const why = response.kind === 'refused' ? response.why : undefined;
  return { member, state: why === undefined ? 'silent' : 'refuses', version: undefined, why };
}

function report(member: MemberIndex, version: ObjectVersion | undefined): ReplicaReport {
  const hasNothing = version === undefined || version.siblings.length === 0;
  return { member, state: hasNothing ? 'has-nothing' : 'has', version, why: undefined };
}

/**
 * What happens to a write when the copies of all replicas are merged. `answered`: a read returns
 * it. `deleted`, `expired`: it survives the merge, but has no live value. `replaced`: a replica
 * that knew it has a later write instead. `older`: it is concurrent with the winner, which has a
 * later hybrid time. `merged`: it is concurrent, and an active-active keyspace combines the two.
 */
export type Fate = 'answered' | 'deleted' | 'expired' | 'replaced' | 'older' | 'merged';

/** A write that at least one replica still has. */
export interface SiblingVerdict {
  readonly sibling: SiblingFacts;
  readonly fate: Fate;
}

/**
 * Returns the fate of every write in `versions`, the versions reported by the replicas, ordered by
 * dot.
 */
export function verdicts(
  versions: readonly ObjectVersion[],
  rule: ConflictRule,
  nowMs: number,
): SiblingVerdict[] {
  const merged = mergedVersion(versions);
  const kept =
    rule === 'latest' ? keepLatest(merged) : { ...merged, siblings: unhiddenSiblings(merged) };
  return allSiblings(versions).map((sibling) => {
    const { dot } = sibling;
    if (has(kept, dot)) return { sibling, fate: fateOfKept(sibling, nowMs) };
    const isReplaced = versions.some((each) => covers(each.context, dot) && !has(each, dot));
    return { sibling, fate: isReplaced && !has(merged, dot) ? 'replaced' : 'older' };
  });
}

export function mergedVersion(versions: readonly ObjectVersion[]): ObjectVersion {
  const empty: ObjectVersion = { context: EMPTY_VECTOR, siblings: [] };
  return versions.reduce<ObjectVersion>((all, each) => mergeObjects(all, each), empty);
}

function fateOfKept(sibling: SiblingFacts, nowMs: number): Fate {
  if (sibling.isTombstone) return 'deleted';
  return isLive(sibling, nowMs) ? 'answered' : 'expired';
}

function has({ siblings }: ObjectVersion, dot: Dot): boolean {
  return siblings.some((each) => compareDots(each.dot, dot) === 0);
}

/** The siblings of all versions, without duplicates. */
function allSiblings(versions: readonly ObjectVersion[]): SiblingFacts[] {
  const byDot = new Map<string, SiblingFacts>();
  for (const { siblings } of versions) {
    for (const each of siblings) byDot.set(`${each.dot.actor}:${each.dot.counter}`, each);
  }
  return [...byDot.values()].sort((a, b) => compareDots(a.dot, b.dot));
}
