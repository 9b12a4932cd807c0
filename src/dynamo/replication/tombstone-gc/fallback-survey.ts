// Keeps a purge from erasing a tombstone while fallbacks may hold an earlier write of its key.
// Fallbacks that reach no primary acknowledge puts on their own. No watermark covers such a write,
// so only the later tombstone, or the later expired value, can defeat it when its hint arrives.
//
// The write is on W fallbacks, one of which has coordinated it, and each of them keeps a hint until
// a primary has the write. The comparison of the primaries then notices it. So a slot is in doubt
// only while W fallbacks, including a possible coordinator, have not confirmed that they hold no
// hint for it. With W = 2, a single fallback that is down delays no purge.

import type { Slot } from '../../../base/ids.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { fallbackCoordinators } from '../../protocol/fallbacks.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { defaultRequirement, totalOf } from '../../protocol/quorum-requirement.ts';

/** Asks a fallback, and resolves with those of the slots for which it holds no hints. */
type AskFallback = (member: MemberIndex, slots: readonly Slot[]) => Promise<readonly Slot[]>;

export class FallbackSurvey {
  readonly #view: ClusterView;
  readonly #keyspace: Keyspace;
  readonly #ask: AskFallback;
  /** The slots for which each fallback has confirmed that it holds no hints. */
  readonly #confirmed = new Map<MemberIndex, Set<Slot>>();

  constructor(view: ClusterView, keyspace: Keyspace, ask: AskFallback) {
    this.#view = view;
    this.#keyspace = keyspace;
    this.#ask = ask;
  }

  /** Returns the slots in doubt. Usually only the possible coordinators have to be asked. */
  async findSlotsInDoubt(slots: readonly Slot[]): Promise<Set<Slot>> {
    const coordinatorsOf = (slot: Slot) => fallbackCoordinators(this.#view, this.#keyspace, slot);
    const othersOf = (slot: Slot) => {
      return this.#view.fallbacks(this.#keyspace, slot).slice(coordinatorsOf(slot).length);
    };
    let inDoubt = slots.filter(this.#isInDoubt);
    for (const membersOf of [coordinatorsOf, othersOf]) {
      await this.#askAll(inDoubt, membersOf);
      inDoubt = inDoubt.filter(this.#isInDoubt);
    }
    return new Set(inDoubt);
  }

  readonly #isInDoubt = (slot: Slot): boolean => {
    const hasConfirmed = (member: MemberIndex) => this.#confirmed.get(member)?.has(slot) === true;
    return findAwaitedFallbacks(this.#view, this.#keyspace, slot, hasConfirmed).length > 0;
  };

  async #askAll(slots: readonly Slot[], membersOf: (slot: Slot) => readonly MemberIndex[]) {
    const slotsByMember = new Map<MemberIndex, Slot[]>();
    for (const slot of slots) {
      for (const member of membersOf(slot)) {
        if (this.#view.isAlive(member)) slotsByMember.getOrInsert(member, []).push(slot);
      }
    }
    const asking = Array.from(slotsByMember, async ([member, asked]) => {
      const withoutHints = await this.#ask(member, asked);
      const earlier = this.#confirmed.get(member) ?? [];
      this.#confirmed.set(member, new Set([...earlier, ...withoutHints]));
    });
    await Promise.all(asking);
  }
}

/**
 * Returns the fallbacks of the slot that have not confirmed, if they may have acknowledged a write
 * on their own. Returns no member otherwise.
 */
export function findAwaitedFallbacks(
  view: ClusterView,
  keyspace: Keyspace,
  slot: Slot,
  hasConfirmed: (member: MemberIndex) => boolean,
): readonly MemberIndex[] {
  if (keyspace.isLinearizable) return [];
  const isAwaited = (member: MemberIndex) => view.isPresent(member) && !hasConfirmed(member);
  const coordinators = fallbackCoordinators(view, keyspace, slot).filter(isAwaited);
  if (coordinators.length === 0) return [];
  const awaited = view.fallbacks(keyspace, slot).filter(isAwaited);
  const mayReachW = (coordinator: MemberIndex) => {
    const need = defaultRequirement(keyspace, 'W', view.dataCenterOf(coordinator)) ?? [];
    return awaited.length >= totalOf(need);
  };
  return coordinators.some(mayReachW) ? awaited : [];
}
