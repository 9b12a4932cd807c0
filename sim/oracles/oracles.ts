// The oracles that check a run at its end. They compare the disks of all nodes with the responses
// that clients received. Each finding is one sentence. A run without findings has met every
// guarantee.
//
// A write covers another write if its client sent a context that contains the other write's dot.
//
// The numbered oracles of this folder, and the invariant that each checks:
//
//   O1  lost             an acknowledged or observed write survives until it is superseded
//   O2  came back        superseded, flushed and rejected writes never appear (also: phantom)
//   O3  differs          at the end, replicas are equal, hints are delivered, and counts are right
//   O4  false siblings   siblings come only from concurrent writes
//   O5  dishonest        a write is on W disks when it is acknowledged
//   O6  unaccounted      a fallback that counted towards W keeps hint and copy until delivery
//   O7  session          a client that sends its context never reads an older version
//   O8  not forgotten    tombstones that all replicas have are purged
//   O9  forgotten        a primary's stored state never regresses
//   O10 stale            a quorum read sees all writes that primaries acknowledged earlier
//   O11 premature        a value that a client has read survives a power cut
//   O12 distrustful      a node with an intact disk is never rebuilt
//   O13 out of order     a pipelined read sees the preceding put or its successor, never a later
//                        put of the pipeline
//   O14 not handed over  when reads move to new replicas, a quorum has every acknowledged write
//   O15 left behind      nodes discard slots that they do not own
//   O16 two topologies   each epoch has one topology
//   O17 two steps apart  a migration advances only after all nodes reach the previous stage

import { isSameDot } from '../../src/dynamo/causality/dot.ts';
import { deadFrom, isBehind, mergeObjects } from '../../src/dynamo/causality/siblings.ts';
import type { Sibling, StoredObject } from '../../src/dynamo/causality/stored-object.ts';
import { isStub } from '../../src/dynamo/causality/stub.ts';
import { covers, isSameNode } from '../../src/dynamo/causality/version-vector.ts';
import { LATEST, SIBLINGS } from '../cluster/cluster.ts';
import { type DiskContents, objectOn, slotAtOf } from '../cluster/disk-image.ts';
import { type History, isAfter, mayHaveMissed, type WriteRecord } from './history.ts';
import { findSessionViolations } from './session-oracle.ts';

export interface Evidence {
  readonly history: History;
  /** Maps node names to disk contents. */
  readonly disks: ReadonlyMap<string, DiskContents>;
  /** Returns the names of the primaries of a `keyspace/key`. */
  readonly holders: (name: string) => readonly string[];
  /**
   * Whether no disk was corrupted or replaced. If so, every value that a client has read must also
   * survive, acknowledged or not.
   */
  readonly areDisksIntact: boolean;
  /**
   * Whether all clocks agreed. Only then does the rule `latest` follow real time for writes with
   * fallbacks too.
   */
  readonly areClocksRight: boolean;
}

export function judge(evidence: Evidence): string[] {
  const { history } = evidence;
  const findings = [
    ...history.violations,
    ...replicasDiffer(evidence),
    ...findWrongKeyCounts(evidence),
  ];
  findings.push(...findLeftoverCopies(evidence));
  findings.push(...findSessionViolations(history));
  findings.push(...findUnpurgedKeys(evidence));
  const isJudgedHere = ({ keyspace }: WriteRecord) => keyspace === LATEST || keyspace === SIBLINGS;
  for (const [name, writes] of byKey(history.writes.filter(isJudgedHere))) {
    const object = mergedObject(evidence, name);
    findings.push(...flushedButPresent(name, writes, object, history));
    findings.push(...findUnissuedValues(name, writes, object));
    const isBlind = writes.every(({ seen }) => seen === undefined);
    if (name.startsWith(`${SIBLINGS}/`) && isBlind) {
      findings.push(...findLostBlindWrites(name, writes, object, evidence));
      findings.push(...findResurrectedByBlindWrites(name, writes, object));
    } else if (name.startsWith(`${SIBLINGS}/`)) {
      findings.push(
        ...findLostAcknowledgedWrites(name, writes, object, evidence),
        ...replacedButPresent(name, writes, object),
        ...falseSiblings(name, writes, object),
      );
    }
    if (name.startsWith(`${LATEST}/`)) {
      findings.push(...findLostLatestWrites(name, writes, object, evidence));
    }
  }
  return findings;
}

/**
 * O1: each acknowledged write is present, or a write that covers it is. The same holds for values
 * that a client has read.
 */
function findLostAcknowledgedWrites(
  name: string,
  writes: WriteRecord[],
  object: StoredObject,
  evidence: Evidence,
) {
  const findings: string[] = [];
  for (const write of writes) {
    const { dot } = write;
    const known = reasonToSurvive(write, evidence);
    if (known === undefined || dot === undefined) continue;
    const successors = writes.filter(
      (other) => mayBeApplied(other) && other.seen && covers(other.seen, dot),
    );
    if (
      [write, ...successors].some(
        (successor) =>
          isPresent(successor, object) || mayBePurged(successor, object, evidence.history),
      )
    )
      continue;
    findings.push(`lost: ${name} = ${write.value ?? 'a delete'}, ${known}, is gone`);
  }
  return findings;
}

/** Returns the reason why the write must not be lost, or undefined if it may be lost. */
function reasonToSurvive({ outcome, isShown }: WriteRecord, { areDisksIntact }: Evidence) {
  if (outcome === 'ok') return 'acknowledged';
  return isShown && areDisksIntact ? 'shown' : undefined;
}

/** O2: values that an acknowledged write has replaced do not come back. */
function replacedButPresent(name: string, writes: WriteRecord[], object: StoredObject) {
  const findings: string[] = [];
  for (const sibling of object.siblings) {
    const killer = writes.find(
      (write) => write.outcome === 'ok' && write.seen && covers(write.seen, sibling.dot),
    );
    if (killer === undefined) continue;
    findings.push(`came back: ${name} = ${describe(sibling)}, which ${killer.value} had replaced`);
  }
  return findings;
}

/**
 * O1 for siblings that are written without a context: each acknowledged write is present, or a
 * write that may have replaced it is.
 */
function findLostBlindWrites(
  name: string,
  writes: WriteRecord[],
  object: StoredObject,
  evidence: Evidence,
) {
  const present = object.siblings.flatMap((sibling) => findWriteOf(writes, sibling) ?? []);
  return writes
    .filter((write) => reasonToSurvive(write, evidence) !== undefined)
    .filter((write) => !evidence.history.mayBeFlushed(write))
    .filter((write) => present.every((other) => other !== write && isAfter(write, other)))
    .map(({ value }) => `lost: ${name} = ${value} is gone, and no later write is present`);
}

/**
 * O2 for siblings that are written without a context: such a write replaces everything that
 * primaries had acknowledged before it.
 */
function findResurrectedByBlindWrites(name: string, writes: WriteRecord[], object: StoredObject) {
  const acknowledged = writes.filter(({ outcome, isSloppy }) => outcome === 'ok' && !isSloppy);
  return object.siblings.flatMap((sibling) => {
    const write = acknowledged.find((each) => each === findWriteOf(writes, sibling));
    const killer =
      write && acknowledged.find((other) => isAfter(other, write) && !mayHaveMissed(other, write));
    if (killer === undefined) return [];
    return [`came back: ${name} = ${describe(sibling)}, which ${killer.value} had replaced`];
  });
}

/** O4: the writers of two siblings had not seen each other's value, acknowledged or not. */
function falseSiblings(name: string, writes: WriteRecord[], object: StoredObject) {
  const findings: string[] = [];
  for (const sibling of object.siblings) {
    const isTwice = object.siblings.some((other) => {
      const hasValue = !other.isTombstone && !isStub(other);
      return other !== sibling && hasValue && other.value.equals(sibling.value);
    });
    if (isTwice) findings.push(`false siblings: ${name} = ${describe(sibling)}, twice`);
    const write = findWriteOf(writes, sibling);
    if (write?.seen === undefined || (sibling.isTombstone && write.dot === undefined)) continue;
    // A stub has no value, so without a known dot it may stem from any of several expiring writes.
    const origins = write.dot === undefined ? findPossibleWrites(writes, sibling) : [write];
    for (const other of object.siblings) {
      const wasSeen = origins.every(({ seen }) => seen !== undefined && covers(seen, other.dot));
      if (other === sibling || !wasSeen) continue;
      const pair = `${describe(sibling)} and ${describe(other)}`;
      findings.push(`false siblings: ${name} = ${pair}, which the first had replaced`);
    }
  }
  return findings;
}

/** O2: writes that were acknowledged before a flush began are gone after the flush. */
function flushedButPresent(
  name: string,
  writes: WriteRecord[],
  object: StoredObject,
  history: History,
) {
  return object.siblings.flatMap((sibling) => {
    const write = findWriteOf(writes, sibling);
    if (write === undefined || !history.mustBeFlushed(write)) return [];
    return [`came back: ${name} = ${describe(sibling)}, which was flushed`];
  });
}

/** O2: every value was written by a client, and not by a write that was reported as not applied. */
function findUnissuedValues(name: string, writes: WriteRecord[], object: StoredObject) {
  const findings: string[] = [];
  for (const sibling of object.siblings) {
    if (findWriteOf(writes, sibling) === undefined)
      findings.push(
        `phantom: ${name} = ${describe(sibling)} matches no write that could have been applied`,
      );
  }
  for (const { outcome, isShown, value } of writes) {
    if (isShown && outcome === 'not-applied')
      findings.push(
        `phantom: ${name} = ${value} was read, although its write was reported as not applied`,
      );
  }
  return findings;
}

/**
 * O1 for the conflict rule `latest`: no acknowledged write began after the winning write ended,
 * regardless of the clocks. If clocks differ, this holds only for writes whose W copies were on
 * primaries, because two writes with fallbacks need not share a replica.
 */
function findLostLatestWrites(
  name: string,
  writes: WriteRecord[],
  object: StoredObject,
  evidence: Evidence,
) {
  const { history, areClocksRight } = evidence;
  const acknowledged = writes.filter((write) => reasonToSurvive(write, evidence) !== undefined);
  const winner = object.siblings[0];
  const won = winner === undefined ? undefined : findWriteOf(writes, winner);
  if (won === undefined && winner !== undefined) return [];
  // If no value is left, the winning write was purged, so every write that may have been purged is
  // a candidate.
  const winners =
    won === undefined ? writes.filter((write) => mayBePurged(write, object, history)) : [won];
  if (winners.length === 0 && acknowledged.length > 0) {
    return [`lost: ${name} is gone, though it was written`];
  }
  const mustBeInOrder = (write: WriteRecord) => {
    return areClocksRight || (write.outcome === 'ok' && !write.isSloppy);
  };
  if (!winners.every(mustBeInOrder)) return [];
  const ends = winners.map((write) => Math.max(write.endMs, history.flushedUntilMs(write)));
  const endMs = Math.max(...ends);
  return acknowledged
    .filter((write) => endMs + 1 < write.startMs || (won !== undefined && isAfter(write, won)))
    .filter(mustBeInOrder)
    .filter((write) => areClocksRight || !winners.some((other) => mayHaveMissed(write, other)))
    .map((write) => `lost: ${name} = ${write.value}, newer than ${won?.value}, which survived`);
}

/** O3: after all faults have ended and repair has run, all primaries of a key have equal copies. */
function replicasDiffer(evidence: Evidence): string[] {
  const findings: string[] = [];
  const { disks } = evidence;
  const names = new Set([...disks.values()].flatMap(({ objects }) => [...objects.keys()]));
  for (const name of names) {
    const object = mergedObject(evidence, name);
    for (const node of evidence.holders(name)) {
      const own = objectOn(disks.get(node) as DiskContents, name);
      if (!isBehind(own, object)) continue;
      findings.push(
        `differs: ${node} has ${list(own)} for ${name}, but all copies merge to ${list(object)}`,
      );
    }
  }
  return findings;
}

/**
 * O8: deleted and expired keys are purged once all nodes are up and know about the deletion or
 * expiry.
 */
function findUnpurgedKeys({ disks }: Evidence): string[] {
  return [...disks].flatMap(([node, { objects }]) => {
    const dead = [...objects].filter(([, object]) => deadFrom(object) < Number.POSITIVE_INFINITY);
    return dead.map(
      ([name, object]) => `not forgotten: ${node} still has ${list(object)} ` + `for ${name}`,
    );
  });
}

/**
 * Finds copies left on nodes that are not primaries: a fallback must remove its copy after the hint
 * was delivered.
 */
function findLeftoverCopies({ disks, holders }: Evidence): string[] {
  return [...disks].flatMap(([node, { objects }]) => {
    const names = [...objects.keys()].filter((name) => !holders(name).includes(node));
    return names.map(
      (name) => `left behind: ${node} still has ${name}, although it is not a replica`,
    );
  });
}

/** Checks each node's per-slot count of live keys. */
function findWrongKeyCounts({ disks }: Evidence): string[] {
  const findings: string[] = [];
  for (const [node, { objects, counts }] of disks) {
    const live = [...objects].filter(([, { siblings }]) => siblings.some((s) => !s.isTombstone));
    const slots = Map.groupBy(live, ([name]) => {
      const { keyspace, slot } = slotAtOf(name);
      return `${keyspace}/${slot}`;
    });
    for (const slot of new Set([...slots.keys(), ...counts.keys()])) {
      const [has, counted] = [slots.get(slot)?.length ?? 0, counts.get(slot) ?? 0];
      if (has !== counted)
        findings.push(`miscounted: ${node} counts ${counted} keys in ${slot}, but has ${has}`);
    }
  }
  return findings;
}

/** Returns the merge of all nodes' copies of the key. */
function mergedObject({ disks }: Evidence, name: string): StoredObject {
  const all = [...disks.values()].map((disk) => objectOn(disk, name));
  return all.reduce((one, other) => mergeObjects(one, other));
}

function isPresent(write: WriteRecord, object: StoredObject): boolean {
  return object.siblings.some((sibling) => isValueOf(write, sibling));
}

/**
 * Whether the write is a delete, or its value expired or was flushed, so that it may have been
 * purged.
 */
function mayBePurged(write: WriteRecord, object: StoredObject, history: History): boolean {
  const { value, expiresAt, outcome, dot } = write;
  const isDead = value === undefined || expiresAt > 0 || history.mayBeFlushed(write);
  if (outcome === 'not-applied' || !isDead) return false;
  return dot === undefined || covers(object.context, dot);
}

/**
 * Returns the write that created the sibling. Writes with a known dot are matched first, because
 * such a match is certain.
 *
 * A delete may leave a second tombstone: if a forwarded delete lost its coordinator, it was
 * repeated, and another node created the dot of the second attempt
 * (replication/quorum/retry-rules.ts).
 */
function findWriteOf(writes: readonly WriteRecord[], sibling: Sibling): WriteRecord | undefined {
  const possible = findPossibleWrites(writes, sibling);
  return (
    possible.find((write) => write.dot !== undefined) ??
    possible[0] ??
    writes.filter(mayBeApplied).find(({ value, dot }) => {
      const isSecond = dot !== undefined && !isSameNode(dot, sibling.dot);
      return sibling.isTombstone && value === undefined && isSecond;
    })
  );
}

function findPossibleWrites(writes: readonly WriteRecord[], sibling: Sibling): WriteRecord[] {
  return writes.filter((write) => mayBeApplied(write) && isValueOf(write, sibling));
}

function mayBeApplied({ outcome }: WriteRecord): boolean {
  return outcome !== 'not-applied';
}

/**
 * Returns whether the sibling is the value of the write. A delete with an unknown outcome matches
 * any tombstone. For a put with an unknown outcome, the recorded dot may be that of the first of
 * two attempts, as returned by a read.
 */
function isValueOf(write: WriteRecord, sibling: Sibling): boolean {
  const { dot, outcome, value } = write;
  // Only a value with an expiry can have become a stub, which is then identified by its dot alone.
  if (isStub(sibling) && write.expiresAt === 0) return false;
  const isSameValue = isStub(sibling) || value === String(sibling.value);
  const mayBeSecond = outcome === 'unknown' && isSameValue;
  if (dot !== undefined) {
    return isSameDot(dot, sibling.dot) || (mayBeSecond && isSameNode(dot, sibling.dot));
  }
  return sibling.isTombstone ? value === undefined : isSameValue;
}

function byKey(writes: readonly WriteRecord[]): Map<string, WriteRecord[]> {
  return Map.groupBy(writes, (write) => `${write.keyspace}/${write.key}`);
}

function describe(sibling: Sibling): string {
  if (isStub(sibling)) return 'a stub';
  return sibling.isTombstone ? 'a tombstone' : String(sibling.value);
}

function list(object: StoredObject): string {
  return `[${object.siblings.map(describe).join(', ')}]`;
}
