// Chooses the members that stand in for unreachable primaries in a sloppy quorum: to store a write,
// or to coordinate it.

import type { Slot } from '../../base/ids.ts';
import type { MemberIndex } from './addressing.ts';
import type { ClusterView } from './cluster-view.ts';
import type { Keyspace } from './keyspace.ts';

/**
 * Yields the currently available fallbacks in order of preference, or none if the keyspace is
 * strict. Members with a full disk come last, because they may have room again. With `dataCenter`,
 * yields only members of that data center. Each member is checked when the generator reaches it.
 */
export function* availableFallbacks(
  view: ClusterView,
  keyspace: Keyspace,
  slot: Slot,
  dataCenter?: string,
): Generator<MemberIndex, undefined> {
  if (!keyspace.isSloppy) return;
  const full: MemberIndex[] = [];
  const replicas = view.replicas(keyspace, slot);
  for (const member of view.fallbacks(keyspace, slot)) {
    const isInDataCenter = dataCenter === undefined || view.dataCenterOf(member) === dataCenter;
    if (!isInDataCenter || member === view.self || !view.isAlive(member)) continue;
    if (replicas.includes(member)) continue;
    if (view.rejectsWrites(member)) full.push(member);
    else yield member;
  }
  yield* full;
}

/** Whether another member could currently store a write in place of `primary`. */
export function hasFallback(
  view: ClusterView,
  keyspace: Keyspace,
  slot: Slot,
  primary: MemberIndex,
): boolean {
  const where = fallbackDataCenter(view, keyspace, primary);
  return availableFallbacks(view, keyspace, slot, where).next().done !== true;
}

/**
 * Returns the members that coordinate if no primary seems alive, or none if the keyspace is strict.
 * There are at most N, because each of them may create dots for writes of the slot.
 */
export function fallbackCoordinators(
  view: ClusterView,
  keyspace: Keyspace,
  slot: Slot,
): readonly MemberIndex[] {
  return keyspace.isSloppy ? view.fallbacks(keyspace, slot).slice(0, keyspace.n) : [];
}

/** Returns the members that may currently coordinate requests for the slot. */
export function coordinators(
  view: ClusterView,
  keyspace: Keyspace,
  slot: Slot,
): readonly MemberIndex[] {
  const isOrphaned = view.firstLivePrimary(keyspace, slot) === undefined;
  const others = isOrphaned ? fallbackCoordinators(view, keyspace, slot) : [];
  return others.length > 0 ? others : view.primaries(keyspace, slot);
}

/**
 * Returns the data center from which a fallback for `primary` must come, or undefined if any is
 * allowed.
 */
export function fallbackDataCenter(
  view: ClusterView,
  { copies }: Keyspace,
  primary: MemberIndex,
): string | undefined {
  return copies === undefined ? undefined : view.dataCenterOf(primary);
}
