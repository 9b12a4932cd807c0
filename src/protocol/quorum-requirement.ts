// Consistency levels, and the quorum requirement that follows from one: which answers a request
// waits for. A requirement consists of shares, each a number of answers from all replicas of the
// key or from those in one data center. It is met when every share is.
//
//   copies: east 3, west 2    R or W          shares
//                             2               2 of all
//                             quorum          3 of all
//                             local-quorum    2 of east, if the client asked a node in east
//                             each-quorum     2 of east and 2 of west
//
// A read sees every acknowledged write if each set of replicas that meets the requirement of the
// read intersects each set that meets the requirement of the write. quorum-requirement.test.ts
// checks this by enumeration.

import { KvorumError } from '../base/errors.ts';
import type { MemberIndex } from './addressing.ts';
import { type ConsistencyLevel, LEVEL_NAMES, majority } from './consistency-level.ts';
import type { Keyspace } from './keyspace.ts';

export interface Share {
  /** If absent, the answers may come from any data center. */
  readonly dataCenter?: string;
  /** If absent, the answers may come from any holder of the key. */
  readonly among?: readonly MemberIndex[];
  /** Number of answers to wait for, at least 1. */
  readonly needed: number;
}

/**
 * Has at least one share, and at most one for each data center. For writes of a slot that moves, it
 * has the shares of both sides, each limited to the primaries of its side.
 */
export type QuorumRequirement = readonly Share[];

/** Tells in which data center a member is. */
export interface MemberPlaces {
  dataCenterOf(member: MemberIndex): string;
}

/**
 * Progress of a request: the counts of its first unmet share, or of the first share if all are met.
 */
export interface Progress {
  readonly needed: number;
  readonly got: number;
  /** Data center whose replicas were counted; if absent, all replicas were. */
  readonly dataCenter?: string | undefined;
}

/** A consistency level, and what is needed to turn it into numbers. */
export interface Wanted {
  readonly letter: 'R' | 'W';
  readonly level: ConsistencyLevel;
  /** Data center of the node that the client asked. It is what `local` means. */
  readonly home: string;
}

type ReplicaCounts = Pick<Keyspace, 'name' | 'n' | 'copies'>;

/** Throws BAD_OPTION for an impossible number, and LEVEL_IMPOSSIBLE for an impossible level. */
export function requirementOf(
  keyspace: ReplicaCounts,
  { letter, level, home }: Wanted,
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
      return [shareOf(home, localCopies(keyspace, home))];
    case 'each-quorum': {
      const copies = countedCopies(keyspace, level);
      return Object.entries(copies).map(([name, count]) => shareOf(name, count));
    }
  }
  if (level >= 1 && level <= n) return fromAny(level);
  throw new KvorumError(
    'BAD_OPTION',
    `${letter}=${level} is impossible in keyspace "${keyspace.name}" with N=${n}`,
    `Ask for 1 to ${n}.`,
  );
}

/**
 * The requirement of reads (R) or writes (W) that name no level. Undefined if it is `local-quorum`
 * and the data center `home` has no copies.
 */
export function usualRequirement(
  keyspace: ReplicaCounts & Pick<Keyspace, 'r' | 'w'>,
  letter: Wanted['letter'],
  home: string,
): QuorumRequirement | undefined {
  const { r, w, copies } = keyspace;
  const level = letter === 'R' ? r : w;
  const isAway = copies !== undefined && copies[home] === undefined;
  if (isAway && level === 'local-quorum') return undefined;
  return requirementOf(keyspace, { letter, level, home });
}

/** Whether an answer of `member` counts for the share. */
export function counts(
  { dataCenter, among }: Share,
  places: MemberPlaces,
  member: MemberIndex,
): boolean {
  if (among !== undefined && !among.includes(member)) return false;
  return dataCenter === undefined || places.dataCenterOf(member) === dataCenter;
}

/** The same requirement, met only by answers of these members. */
export function amongOnly(
  need: QuorumRequirement,
  among: readonly MemberIndex[],
): QuorumRequirement {
  return need.map((share) => ({ ...share, among }));
}

/**
 * `need` with each share reduced to the number that `count` returns for it. Shares of 0 are
 * dropped; if none is left, one answer from any replica is required.
 */
export function limitedTo(
  need: QuorumRequirement,
  count: (share: Share) => number,
): QuorumRequirement {
  const within = need
    .map((share) => ({ ...share, needed: Math.min(share.needed, count(share)) }))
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
    const there = b.find((share) => share.dataCenter === dataCenter && share.among === among);
    const all = dataCenter === undefined ? (among?.length ?? n) : (copies?.[dataCenter] ?? n);
    return there !== undefined && needed + there.needed > all;
  });
}

function totalOf(need: QuorumRequirement): number {
  return need.reduce((sum, { needed }) => sum + needed, 0);
}

/** The progress of a request that no replica has answered. */
export function noProgress(need: QuorumRequirement): Progress {
  return { ...(need[0] as Share), got: 0 };
}

/**
 * Whether the answers of replicas that are being rebuilt count although no other replica answers.
 * Normally they do not, because such a replica may lack writes that it once confirmed. They count
 * once at least W copies, and a majority of the N replicas, are being rebuilt. Then every copy of a
 * write may have been lost, which is more than W promises to survive, so there is nothing to wait
 * for. As a rule this is a new cluster in which a node has not started yet.
 */
export function mayCountRebuilding(
  rebuilding: number,
  { n, w }: Pick<Keyspace, 'n' | 'w'>,
): boolean {
  const copies = typeof w === 'number' ? w : w === 'all' ? n : 1;
  return rebuilding >= Math.max(copies, majority(n));
}

/** Cached, because nearly every request uses one of these. */
const FROM_ANY: QuorumRequirement[] = [];

/** `needed` answers from any replicas. */
export function fromAny(needed: number): QuorumRequirement {
  FROM_ANY[needed] ??= [{ needed }];
  return FROM_ANY[needed];
}

function shareOf(dataCenter: string, copies: number): Share {
  return { dataCenter, needed: majority(copies) };
}

function localCopies(keyspace: ReplicaCounts, home: string): number {
  const copies = countedCopies(keyspace, 'local-quorum');
  const here = copies[home];
  if (here !== undefined) return here;
  const why = `data center "${home}" has no replicas of keyspace "${keyspace.name}"`;
  const fix = `Ask a node in ${Object.keys(copies).join(' or ')}, or for another level.`;
  throw new KvorumError('LEVEL_IMPOSSIBLE', `local-quorum is impossible: ${why}`, fix);
}

function countedCopies({ name, n, copies }: ReplicaCounts, level: string) {
  if (copies !== undefined) return copies;
  const why = `keyspace "${name}" has N=${n} wherever they fall, not so many per data center`;
  const fix = `Give it counts, as in n = { east = 3, west = 3 }, or ask for quorum.`;
  throw new KvorumError('LEVEL_IMPOSSIBLE', `${level} is impossible: ${why}`, fix);
}

/** Larger than any N. Only the coordinator knows the N of the keyspace and checks against it. */
const NUMBER_MAX = 255;
const DIGITS = /^[0-9]{1,3}$/;

/** Parses a number from 1 on, or a name in any case; undefined if `text` is neither. */
export function levelIn(text: string): ConsistencyLevel | undefined {
  if (!DIGITS.test(text)) return LEVEL_NAMES.find((name) => name === text.toLowerCase());
  const number = Number(text);
  return number >= 1 && number <= NUMBER_MAX ? number : undefined;
}

/** The accepted values of the option `letter`, for an error message. */
export function levelRule(letter: string): string {
  return `${letter} is a whole number from 1 to ${NUMBER_MAX}, or ${LEVEL_NAMES.join(', ')}`;
}
