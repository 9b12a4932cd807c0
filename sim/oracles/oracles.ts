// The oracles that judge a run at its end: they compare the disks of all nodes with what the
// clients were told. Each finding is one sentence. A run without findings has kept every promise.
//
// A write covers another one if its writer sent a context that contains the dot of the other.

import { isSameDot } from '../../src/causality/dot.ts';
import { isBehind, mergeObjects } from '../../src/causality/siblings.ts';
import type { Sibling, StoredObject } from '../../src/causality/stored-object.ts';
import { isStub } from '../../src/causality/stub.ts';
import { covers, isSameNode } from '../../src/causality/version-vector.ts';
import { deadFrom } from '../../src/replication/replica/purge-watermarks.ts';
import { LATEST, SIBLINGS } from '../cluster/cluster.ts';
import { type DiskContents, objectOn, slotAtOf } from '../cluster/disk-image.ts';
import { type History, isAfter, mayHaveMissed, type WriteRecord } from './history.ts';
import { sessionsBroken } from './session-oracle.ts';

export interface Evidence {
  readonly history: History;
  /** By the name of the node. */
  readonly disks: ReadonlyMap<string, DiskContents>;
  /** Names of the primaries of a `keyspace/key`. */
  readonly holders: (name: string) => readonly string[];
  /**
   * Whether no disk was damaged or replaced. Then every value that a client has read must be there
   * too, acknowledged or not.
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
  const findings = [...history.violations, ...replicasDiffer(evidence), ...miscounted(evidence)];
  findings.push(...leftBehind(evidence));
  findings.push(...sessionsBroken(history));
  findings.push(...notForgotten(evidence));
  const isJudgedHere = ({ keyspace }: WriteRecord) => keyspace === LATEST || keyspace === SIBLINGS;
  for (const [name, writes] of byKey(history.writes.filter(isJudgedHere))) {
    const object = mergedObject(evidence, name);
    findings.push(...flushedBack(name, writes, object, history));
    findings.push(...neverIssued(name, writes, object));
    const isBlind = writes.every(({ seen }) => seen === undefined);
    if (name.startsWith(`${SIBLINGS}/`) && isBlind) {
      findings.push(...blindLost(name, writes, object, evidence));
      findings.push(...blindReturned(name, writes, object));
    } else if (name.startsWith(`${SIBLINGS}/`)) {
      findings.push(
        ...acknowledgedLost(name, writes, object, evidence),
        ...replacedButPresent(name, writes, object),
        ...falseSiblings(name, writes, object),
      );
    }
    if (name.startsWith(`${LATEST}/`)) {
      findings.push(...latestLost(name, writes, object, evidence));
    }
  }
  return findings;
}

/**
 * O1: of each acknowledged write, the value or one that covers it is there. The same holds for
 * values that a client has read.
 */
function acknowledgedLost(
  name: string,
  writes: WriteRecord[],
  object: StoredObject,
  evidence: Evidence,
) {
  const findings: string[] = [];
  for (const write of writes) {
    const { dot } = write;
    const known = mustStay(write, evidence);
    if (known === undefined || dot === undefined) continue;
    const heirs = writes.filter(
      (other) => other.outcome !== 'not-applied' && other.seen && covers(other.seen, dot),
    );
    if (
      [write, ...heirs].some(
        (heir) => isPresent(heir, object) || mayBePurged(heir, object, evidence.history),
      )
    )
      continue;
    findings.push(`lost: ${name} = ${write.value ?? 'a delete'}, ${known}, is gone`);
  }
  return findings;
}

/** Why the write must not be lost; undefined if it may be. */
function mustStay({ outcome, isShown }: WriteRecord, { areDisksIntact }: Evidence) {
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
 * O1 for siblings that are written without a context: an acknowledged write is there, or one that
 * may have replaced it.
 */
function blindLost(name: string, writes: WriteRecord[], object: StoredObject, evidence: Evidence) {
  const present = object.siblings.flatMap((sibling) => issuedAs(writes, sibling) ?? []);
  return writes
    .filter((write) => mustStay(write, evidence) !== undefined)
    .filter((write) => !evidence.history.mayBeFlushed(write))
    .filter((write) => present.every((other) => other !== write && isAfter(write, other)))
    .map(({ value }) => `lost: ${name} = ${value} is gone, and nothing later is there`);
}

/** O2 for the same: such a write replaces all that primaries had acknowledged before it. */
function blindReturned(name: string, writes: WriteRecord[], object: StoredObject) {
  const acknowledged = writes.filter(({ outcome, isSloppy }) => outcome === 'ok' && !isSloppy);
  return object.siblings.flatMap((sibling) => {
    const write = acknowledged.find((each) => each === issuedAs(writes, sibling));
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
    const write = issuedAs(writes, sibling);
    if (write?.seen === undefined || (sibling.isTombstone && write.dot === undefined)) continue;
    for (const other of object.siblings) {
      if (other === sibling || !covers(write.seen, other.dot)) continue;
      const pair = `${describe(sibling)} and ${describe(other)}`;
      findings.push(`false siblings: ${name} = ${pair}, which the first had replaced`);
    }
  }
  return findings;
}

/** O2: what was acknowledged before a flush began is gone after it. */
function flushedBack(name: string, writes: WriteRecord[], object: StoredObject, history: History) {
  return object.siblings.flatMap((sibling) => {
    const write = issuedAs(writes, sibling);
    if (write === undefined || !history.mustBeFlushed(write)) return [];
    return [`came back: ${name} = ${describe(sibling)}, which was flushed`];
  });
}

/** O2: every value was written by somebody, and not by a write that certainly failed. */
function neverIssued(name: string, writes: WriteRecord[], object: StoredObject) {
  const findings: string[] = [];
  for (const sibling of object.siblings) {
    if (issuedAs(writes, sibling) === undefined)
      findings.push(`phantom: ${name} = ${describe(sibling)} was not to be applied`);
  }
  for (const { outcome, isShown, value } of writes) {
    if (isShown && outcome === 'not-applied')
      findings.push(`phantom: ${name} = ${value} was shown, and was not to be applied`);
  }
  return findings;
}

/**
 * O1 for the rule `latest`: no acknowledged write began after the end of the write that won,
 * whatever the clocks say. If clocks differ, this holds only for writes whose W copies were on
 * primaries: two writes with fallbacks need not share a replica.
 */
function latestLost(name: string, writes: WriteRecord[], object: StoredObject, evidence: Evidence) {
  const { history, areClocksRight } = evidence;
  const acknowledged = writes.filter((write) => mustStay(write, evidence) !== undefined);
  const winner = object.siblings[0];
  const won = winner === undefined ? undefined : issuedAs(writes, winner);
  if (won === undefined && winner !== undefined) return [];
  // If no value is left, the winner was purged. It may be any write that may have been purged.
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
    .map((write) => `lost: ${name} = ${write.value}, newer than ${won?.value}, which stands`);
}

/** O3: after healing, all primaries of a key have equal copies. */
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
        `differs: ${node} has ${list(own)} of ${name}, together they know ${list(object)}`,
      );
    }
  }
  return findings;
}

/** O8: deleted and expired keys are purged when all nodes are up and know of it. */
function notForgotten({ disks }: Evidence): string[] {
  return [...disks].flatMap(([node, { objects }]) => {
    const dead = [...objects].filter(([, object]) => deadFrom(object) < Number.POSITIVE_INFINITY);
    return dead.map(([name, object]) => `not forgotten: ${node} has ${list(object)} of ${name}`);
  });
}

/** A fallback removes its copy after the hint was delivered. */
function leftBehind({ disks, holders }: Evidence): string[] {
  return [...disks].flatMap(([node, { objects }]) => {
    const names = [...objects.keys()].filter((name) => !holders(name).includes(node));
    return names.map((name) => `left behind: ${node} still has ${name}, which is not its own`);
  });
}

/** The count of live keys that each node keeps per slot is right. */
function miscounted({ disks }: Evidence): string[] {
  const findings: string[] = [];
  for (const [node, { objects, counts }] of disks) {
    const live = [...objects].filter(([, { siblings }]) => siblings.some((s) => !s.isTombstone));
    const slots = Map.groupBy(live, ([name]) => {
      const { keyspace, slot } = slotAtOf(name);
      return `${keyspace}/${slot}`;
    });
    for (const slot of new Set([...slots.keys(), ...counts.keys()])) {
      const [has, says] = [slots.get(slot)?.length ?? 0, counts.get(slot) ?? 0];
      if (has !== says) findings.push(`miscounted: ${node} says ${says} of ${has} keys in ${slot}`);
    }
  }
  return findings;
}

/** The merged copies of all nodes. */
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
 * The write that made the sibling. Writes with a known dot are matched first, because that is
 * certain.
 *
 * A delete may leave a second tombstone: if a forwarded delete lost its coordinator, it was
 * repeated, and another node created the dot of the second attempt
 * (replication/quorum/forwarder.ts).
 */
function issuedAs(writes: readonly WriteRecord[], sibling: Sibling): WriteRecord | undefined {
  const tried = writes.filter((write) => write.outcome !== 'not-applied');
  const possible = tried.filter((write) => isValueOf(write, sibling));
  return (
    possible.find((write) => write.dot !== undefined) ??
    possible[0] ??
    tried.find(({ value, dot }) => {
      const isSecond = dot !== undefined && !isSameNode(dot, sibling.dot);
      return sibling.isTombstone && value === undefined && isSecond;
    })
  );
}

/**
 * Whether the sibling is the value of the write. A delete with unknown outcome matches any
 * tombstone. Of a put with unknown outcome a read may have shown the first of two attempts.
 */
function isValueOf(write: WriteRecord, sibling: Sibling): boolean {
  const { dot, outcome, value } = write;
  // Only a value that expires may have become a stub, which is then known by its dot alone.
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
