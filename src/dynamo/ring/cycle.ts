// The cycle of the members, which gives each owner its successors. Data centers, racks and hosts
// alternate in it, so that neighbours can hold replicas of the same slot:
//
//   order of joining   a1 a2 b1 b2 c1 c2        the letter is the rack
//   cycle              a1 b1 c1 a2 b2 c2
//
// Every node derives preference lists from the cycle, so all releases must arrange it alike.

import type { Member } from './ring.ts';

const FAILURE_DOMAINS = ['dataCenter', 'rack', 'host'] as const;

type FailureDomain = (typeof FAILURE_DOMAINS)[number];

/**
 * Arranges indices in `members` so that each failure domain recurs at even distances. Members of
 * one rack that have their own hosts keep their order.
 */
export function arrangeCycle(
  order: readonly number[],
  members: readonly Member[],
  [domain, ...smallerDomains]: readonly FailureDomain[] = FAILURE_DOMAINS,
): readonly number[] {
  if (domain === undefined) return order;
  const parts = [...Map.groupBy(order, (member) => (members[member] as Member)[domain]).values()];
  const positioned = parts.flatMap((part, index) => {
    const offset = (index + 0.5) / parts.length;
    return arrangeCycle(part, members, smallerDomains).map((member, at) => {
      return { member, position: (at + offset) / part.length };
    });
  });
  return positioned.sort((a, b) => a.position - b.position).map(({ member }) => member);
}

/** Visits the members of a copyset, and then the whole cycle from the copyset's owner. */
export function* walkCopyset(
  copyset: readonly number[],
  cycle: readonly number[],
): Generator<number> {
  yield* copyset;
  yield* walkFrom(cycle, cycle.indexOf(copyset[0] as number));
}

/** Visits each element of a circular list once. */
export function* walkFrom(circle: readonly number[], start: number): Generator<number> {
  for (let step = 0; step < circle.length; step++) {
    yield circle[(start + step) % circle.length] as number;
  }
}
