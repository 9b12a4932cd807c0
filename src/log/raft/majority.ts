// Decides whether the members that have responded speak for their group. Votes, commits and checks
// all use this one rule. All functions are pure.
//
// A member is untrusted if it may have lost promises, entries or objects together with its disk.
// Its response counts only if nothing more can be learned: all members have responded, or a
// majority is untrusted, as in a new cluster, and all live members have responded.

import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { majority } from '../../dynamo/protocol/consistency-level.ts';

export interface Membership {
  isPresent(member: MemberIndex): boolean;
  isAlive(member: MemberIndex): boolean;
}

/** Maps each member that agrees to whether it is trusted. */
export type Responses = ReadonlyMap<MemberIndex, boolean>;

/**
 * Returns the number of members that form a majority. If an operator has declared so many members
 * lost that fewer remain, all remaining members are needed.
 */
export function majorityOf(members: readonly MemberIndex[], view: Membership): number {
  let present = 0;
  for (const member of members) if (view.isPresent(member)) present += 1;
  return Math.max(1, Math.min(majority(members.length), present));
}

/**
 * Returns the number of trusted members among which every majority has one. It is half of an even
 * group, and otherwise a majority.
 */
export function intersectingCountOf(members: readonly MemberIndex[]): number {
  return members.length - majority(members.length) + 1;
}

export function isMajority(
  members: readonly MemberIndex[],
  responses: Responses,
  view: Membership,
): boolean {
  const tally = new Tally();
  for (const member of members) {
    const isTrusted = responses.get(member);
    if (isTrusted === undefined) tally.addMissing(member, view);
    else tally.add(isTrusted);
  }
  return tally.isMajority(members, view);
}

/** Counts each member of a group once, as agreeing or as missing. */
export class Tally {
  #trustedCount = 0;
  #untrustedCount = 0;
  #isAnyMissing = false;
  #isAnyLiveMissing = false;

  add(isTrusted: boolean): void {
    if (isTrusted) this.#trustedCount += 1;
    else this.#untrustedCount += 1;
  }

  addMissing(member: MemberIndex, view: Membership): void {
    if (!view.isPresent(member)) return;
    this.#isAnyMissing = true;
    this.#isAnyLiveMissing ||= view.isAlive(member);
  }

  isMajority(members: readonly MemberIndex[], view: Membership): boolean {
    const needed = majorityOf(members, view);
    const trusted = this.#trustedCount;
    if (trusted + this.#untrustedCount < needed) return false;
    if (trusted >= needed) return true;
    return !this.#isAnyMissing || (this.#untrustedCount >= needed && !this.#isAnyLiveMissing);
  }
}
