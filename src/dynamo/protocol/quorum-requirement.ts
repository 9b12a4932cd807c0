// Turns a consistency level into a quorum requirement, which defines the responses that a request
// waits for. A requirement consists of clauses. Each clause is a number of responses, either from
// all replicas of the key or from the replicas in one data center. The requirement is met when
// every clause is met.
//
//   copies: east 3, west 2    R or W          clauses
//                             2               2 of all
//                             quorum          3 of all
//                             local-quorum    2 of east, if the client asked a node in east
//                             each-quorum     2 of east and 2 of west
//
// With two copies in a data center, `local-quorum` would need both. So half of an even number of
// local replicas also suffices, together with a majority of all replicas. Such a quorum intersects
// every local majority, and every other quorum of its kind.
//
// A read sees every acknowledged write if each set of replicas that meets the requirement of the
// read intersects each set that meets the requirement of the write. quorum-requirement.test.ts
// checks this by enumeration.

import { KvorumError } from '../../base/errors.ts';
import type { MemberIndex } from './addressing.ts';
import { type ConsistencyLevel, LEVEL_NAMES, majority } from './consistency-level.ts';
import type { Keyspace } from './keyspace.ts';

export interface Clause {
  /** The data center whose responses count. If absent, responses from any data center count. */
  readonly dataCenter?: string;
  /** The members whose responses count. If absent, responses from any replica of the key count. */
  readonly among?: readonly MemberIndex[];
  /** Number of responses to wait for, at least 1. */
  readonly needed: number;
  /** If present, one response fewer suffices once this many replicas have responded anywhere. */
  readonly orMajority?: number | undefined;
}

/**
 * A requirement has at least one clause, and at most one per data center. A write to a migrating
 * slot needs the clauses of both the old and the new replica set, each limited to the primaries of
 * that set.
 */
export type QuorumRequirement = readonly Clause[];

/** Looks up the data center of a member. */
export interface MemberLocations {
  dataCenterOf(member: MemberIndex): string;
}

/**
 * Progress of a request: the counts of its first unmet clause, or of the first clause if all are
 * met.
 */
export interface Progress {
  readonly needed: number;
  readonly got: number;
  /** Data center whose replicas were counted; if absent, all replicas were. */
  readonly dataCenter?: string | undefined;
}

/** A consistency level, with the inputs that are needed to compute its replica counts. */
export interface RequestedLevel {
  readonly letter: 'R' | 'W';
  readonly level: ConsistencyLevel;
  /**
   * Data center of the node that received the client's request. It defines `local` in
   * `local-quorum`.
   */
  readonly home: string;
}

type ReplicaCounts = Pick<Keyspace, 'name' | 'n' | 'copies'>;

/**
 * Returns the quorum requirement for a level. Throws BAD_OPTION for an impossible number, and
 * LEVEL_IMPOSSIBLE for an impossible named level.
 */
export function requirementOf(
  keyspace: ReplicaCounts,
  { letter, level, home }: RequestedLevel,
): QuorumRequirement {
  const { n } = keyspace;
  switch (level) {
    case 'one':
      return fromAny(1);
    case 'quorum':
      return fromAny(majority(n));
    case 'all':
      return fromAny(n);
    case 'local-quorum':
      return [localClauseOf(keyspace, home)];
    case 'each-quorum': {
      const copies = countedCopies(keyspace, level);
      return Object.entries(copies).map(([name, count]) => clauseOf(name, count));
    }
  }
  if (level >= 1 && level <= n) return fromAny(level);
  throw new KvorumError(
    'BAD_OPTION',
    `${letter}=${level} is impossible in keyspace "${keyspace.name}" with N=${n}`,
    `Use a number from 1 to ${n}.`,
  );
}

/**
 * Returns the requirement for reads (R) or writes (W) that specify no level. Returns undefined if
 * the default level is `local-quorum` and the data center `home` has no replicas.
 */
export function defaultRequirement(
  keyspace: ReplicaCounts & Pick<Keyspace, 'r' | 'w'>,
  letter: RequestedLevel['letter'],
  home: string,
): QuorumRequirement | undefined {
  const { r, w, copies } = keyspace;
  const level = letter === 'R' ? r : w;
  const hasNoLocalReplicas = copies !== undefined && copies[home] === undefined;
  if (hasNoLocalReplicas && level === 'local-quorum') return undefined;
  return requirementOf(keyspace, { letter, level, home });
}

/** Whether a response from `member` counts toward the clause. */
export function countsTowardClause(
  { dataCenter, among }: Clause,
  locations: MemberLocations,
  member: MemberIndex,
): boolean {
  if (among !== undefined && !among.includes(member)) return false;
  return dataCenter === undefined || locations.dataCenterOf(member) === dataCenter;
}

/** Whether the clause is met. `count` returns the number of responses that a clause counts. */
export function isMet(clause: Clause, count: (clause: Clause) => number): boolean {
  if (count(clause) >= clause.needed) return true;
  return listSubstitutes(clause)?.every((each) => count(each) >= each.needed) ?? false;
}

/** Whether responses from these members meet every clause. */
export function isMetBy(
  need: QuorumRequirement,
  members: readonly MemberIndex[],
  locations: MemberLocations,
): boolean {
  const count = (clause: Clause) => countInClause(locations, members, clause);
  for (const clause of need) if (!isMet(clause, count)) return false;
  return true;
}

export function countInClause(
  locations: MemberLocations,
  members: readonly MemberIndex[],
  clause: Clause,
): number {
  let count = 0;
  for (const member of members) if (countsTowardClause(clause, locations, member)) count += 1;
  return count;
}

/** Returns the clauses that together replace a clause with `orMajority`. */
export function listSubstitutes(clause: Clause): QuorumRequirement | undefined {
  if (clause.orMajority === undefined) return undefined;
  const { orMajority, dataCenter, needed, ...members } = clause;
  return [
    { ...members, ...(dataCenter !== undefined && { dataCenter }), needed: needed - 1 },
    { ...members, needed: orMajority },
  ];
}

/** Returns the substitutes of the clause if only they can be met, and otherwise the clause. */
export function substituteIfShort(
  clause: Clause,
  count: (clause: Clause) => number,
): QuorumRequirement {
  const isShort = count(clause) < clause.needed && isMet(clause, count);
  return (isShort && listSubstitutes(clause)) || [clause];
}

/** Number of primaries that the clause counts and that seem alive. */
export function countAlive(
  view: MemberLocations & { isAlive(member: MemberIndex): boolean },
  primaries: readonly MemberIndex[],
  clause: Clause,
) {
  let alive = 0;
  for (const member of primaries) {
    if (countsTowardClause(clause, view, member) && view.isAlive(member)) alive += 1;
  }
  return alive;
}

/** Returns a copy of the requirement that counts only responses from the given members. */
export function restrictToMembers(
  need: QuorumRequirement,
  among: readonly MemberIndex[],
): QuorumRequirement {
  return need.map((clause) => ({ ...clause, among }));
}

/**
 * Returns `need` with each clause capped at the number that `count` returns for it. Clauses of 0
 * are dropped; if no clause remains, one response from any replica is required.
 */
export function limitedTo(
  need: QuorumRequirement,
  count: (clause: Clause) => number,
): QuorumRequirement {
  const within = need
    .flatMap((clause) => substituteIfShort(clause, count))
    .map(({ orMajority: _, ...clause }) => {
      return { ...clause, needed: Math.min(clause.needed, count(clause)) };
    })
    .filter(({ needed }) => needed > 0);
  return within.length > 0 ? within : fromAny(1);
}

/** Whether each set of replicas that meets `a` intersects each set that meets `b`. */
export function intersects(
  a: QuorumRequirement,
  b: QuorumRequirement,
  { n, copies }: Pick<Keyspace, 'n' | 'copies'>,
): boolean {
  const isLimited = a.some(({ among }) => among !== undefined);
  if (!isLimited && totalOf(a) + totalOf(b) > n) return true;
  return a.some(({ dataCenter, among, needed }) => {
    const there = b.find((clause) => clause.dataCenter === dataCenter && clause.among === among);
    const all = dataCenter === undefined ? (among?.length ?? n) : (copies?.[dataCenter] ?? n);
    return there !== undefined && needed + there.needed > all;
  });
}

/**
 * Returns R if its quorums intersect the write quorums of all data centers, and otherwise a higher
 * level whose quorums do.
 */
export function levelSeeingAllWrites(
  keyspace: ReplicaCounts & Pick<Keyspace, 'r' | 'w'>,
  home: string,
): ConsistencyLevel {
  const { copies, n, r, w } = keyspace;
  const read = requirementOf(keyspace, { letter: 'R', level: r, home });
  const writeIn = (each: string) => requirementOf(keyspace, { letter: 'W', level: w, home: each });
  const homes = copies === undefined ? [home] : Object.keys(copies);
  if (homes.every((each) => intersects(read, writeIn(each), keyspace))) return r;
  return w === 'local-quorum' ? 'each-quorum' : n - totalOf(writeIn(home)) + 1;
}

/** A read that one data center answers by itself. */
export interface LocalRead {
  /** The number of replicas in the data center, and how many of them the read asks. */
  readonly copies: number;
  readonly asked: number;
}

/**
 * Describes the default read in the data center `home`, if it may miss a write that another data
 * center has acknowledged: the quorums of R and W do not intersect.
 */
export function findLocalRead(keyspace: Keyspace, home: string): LocalRead | undefined {
  const { copies: counts = {}, isDropped, isLinearizable, n } = keyspace;
  const copies = counts[home];
  if (copies === undefined || copies === n || isDropped || isLinearizable) return undefined;
  const read = requirementOf(keyspace, { letter: 'R', level: keyspace.r, home });
  const writes = Object.keys(counts)
    .filter((name) => name !== home)
    .map((name) => requirementOf(keyspace, { letter: 'W', level: keyspace.w, home: name }));
  const seesAll = writes.every((write) => intersects(read, write, keyspace));
  return seesAll ? undefined : { copies, asked: Math.min(copies, totalOf(read)) };
}

export function totalOf(need: QuorumRequirement): number {
  let total = 0;
  for (let index = 0; index < need.length; index++) total += need[index]!.needed;
  return total;
}

/** Returns the progress of a request to which no replica has responded. */
export function noProgress(need: QuorumRequirement): Progress {
  return { ...(need[0] as Clause), got: 0 };
}

/**
 * Whether responses from rebuilding replicas may count when no other replica responds. Normally
 * they do not count, because a rebuilding replica may be missing writes that it once acknowledged.
 * They count once at least W replicas, and a majority of the N replicas, are rebuilding. In that
 * case every copy of a write may have been lost, which is more than W promises to survive, so
 * waiting is pointless. Usually this is a new cluster in which one node has not started yet.
 */
export function mayCountRebuilding(
  rebuilding: number,
  { n, w }: Pick<Keyspace, 'n' | 'w'>,
): boolean {
  const copies = typeof w === 'number' ? w : w === 'all' ? n : 1;
  return rebuilding >= Math.max(copies, majority(n));
}

/**
 * A `local-quorum` in a data center with one copy is that copy alone. While it is rebuilt, it may
 * lack acknowledged writes. Returns the clause that stands in for it: half of the reachable
 * primaries in other data centers. Returns undefined for any other requirement, or during a cut.
 */
export function findRemoteClause(
  view: MemberLocations & Record<'isAlive' | 'isUnknown', (member: MemberIndex) => boolean>,
  { copies }: Keyspace,
  primaries: readonly MemberIndex[],
  need: QuorumRequirement,
): Clause | undefined {
  const dataCenter = need.length === 1 ? need[0]?.dataCenter : undefined;
  if (dataCenter === undefined || copies?.[dataCenter] !== 1) return undefined;
  const among = primaries.filter((member) => {
    if (view.dataCenterOf(member) === dataCenter) return false;
    // A node that has just started has no evidence of a cut.
    return view.isAlive(member) || view.isUnknown(member);
  });
  return among.length === 0 ? undefined : { among, needed: Math.ceil(among.length / 2) };
}

/** Cache for fromAny(), because nearly every request uses such a requirement. */
const FROM_ANY: QuorumRequirement[] = [];

/** Returns the requirement of `needed` responses from any replicas. */
export function fromAny(needed: number): QuorumRequirement {
  FROM_ANY[needed] ??= [{ needed }];
  return FROM_ANY[needed];
}

function clauseOf(dataCenter: string, copies: number): Clause {
  return { dataCenter, needed: majority(copies) };
}

function localClauseOf(keyspace: ReplicaCounts, home: string): Clause {
  const copies = localCopies(keyspace, home);
  const clause = clauseOf(home, copies);
  const hasSubstitutes = copies % 2 === 0 && keyspace.n > copies;
  return hasSubstitutes ? { ...clause, orMajority: majority(keyspace.n) } : clause;
}

function localCopies(keyspace: ReplicaCounts, home: string): number {
  const copies = countedCopies(keyspace, 'local-quorum');
  const here = copies[home];
  if (here !== undefined) return here;
  const why = `data center "${home}" has no replicas of keyspace "${keyspace.name}"`;
  const fix =
    `Send the request to a node in ${Object.keys(copies).join(' or ')}, or use another ` +
    'consistency level.';
  throw new KvorumError('LEVEL_IMPOSSIBLE', `local-quorum is impossible: ${why}`, fix);
}

function countedCopies({ name, n, copies }: ReplicaCounts, level: string) {
  if (copies !== undefined) return copies;
  const why = `keyspace "${name}" has N=${n} in total, not a replica count per data center`;
  const fix = 'Set a count per data center, as in n = { east = 3, west = 3 }, or use quorum.';
  throw new KvorumError('LEVEL_IMPOSSIBLE', `${level} is impossible: ${why}`, fix);
}

/**
 * Upper bound for a numeric level, larger than any N. Only the coordinator knows the keyspace's N
 * and checks against it.
 */
const NUMBER_MAX = 255;
const DIGITS = /^[0-9]{1,3}$/;

/**
 * Parses a positive number or a case-insensitive level name. Returns undefined if `text` is
 * neither.
 */
export function parseConsistencyLevel(text: string): ConsistencyLevel | undefined {
  if (!DIGITS.test(text)) return LEVEL_NAMES.find((name) => name === text.toLowerCase());
  const number = Number(text);
  return number >= 1 && number <= NUMBER_MAX ? number : undefined;
}

/** Describes the accepted values of the option `letter`, for an error message. */
export function describeValidLevels(letter: string): string {
  return `${letter} is a whole number from 1 to ${NUMBER_MAX}, or ${LEVEL_NAMES.join(', ')}`;
}
