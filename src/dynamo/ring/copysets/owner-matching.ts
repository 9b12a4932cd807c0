// Divides groups of slots among owners with given quotas, where each group accepts only some
// owners. It is a maximum flow by augmenting paths: if the owners that a group accepts are full,
// other groups pass slots on until an owner with room is reached.

/** A number of slots, and the members that may own them, by preference. */
export interface Claim {
  readonly size: number;
  readonly candidates: readonly number[];
}

/** Maps each owner to its number of slots in one claim. */
type Shares = Map<number, number>;

/** One step of a path: the claim takes slots from `to`, and gives up as many of `from`. */
interface Step {
  readonly claim: number;
  readonly from: number | undefined;
  readonly to: number;
}

/**
 * Returns the shares of each claim. Slots that no candidate can take go to other owners. The sizes
 * and the quotas must have the same sum.
 */
export function matchOwners(
  claims: readonly Claim[],
  quotas: ReadonlyMap<number, number>,
): Shares[] {
  const room = new Map(quotas);
  const shares = claims.map((): Shares => new Map());
  const left = claims.map(({ size }) => size);
  const follow = (path: readonly Step[]) => {
    const { claim: first } = path[0] as Step;
    const { to: last } = path.at(-1) as Step;
    const passed = path.flatMap(({ claim, from }) => shares[claim]?.get(from ?? -1) ?? []);
    const count = Math.min(left[first] as number, room.get(last) ?? 0, ...passed);
    for (const { claim, from, to } of path) {
      add(shares[claim] as Shares, to, count);
      if (from !== undefined) add(shares[claim] as Shares, from, -count);
    }
    add(room, last, -count);
    (left[first] as number) -= count;
  };
  for (const [claim, { candidates }] of claims.entries()) {
    for (const to of candidates.slice(0, 1)) follow([{ claim, from: undefined, to }]);
  }
  for (const claim of claims.keys()) {
    while ((left[claim] as number) > 0) {
      const path = findPath(claim, { claims, room, shares });
      if (path === undefined) break;
      follow(path);
    }
  }
  for (const claim of claims.keys()) {
    for (const to of [...room.keys()]) follow([{ claim, from: undefined, to }]);
  }
  return shares;
}

interface Matching {
  readonly claims: readonly Claim[];
  /** Only the owners that have room. */
  readonly room: ReadonlyMap<number, number>;
  readonly shares: readonly Shares[];
}

/** Returns the shortest path from a claim to an owner with room. */
function findPath(first: number, { claims, room, shares }: Matching): readonly Step[] | undefined {
  const paths = new Map<number, readonly Step[]>();
  const extend = (path: readonly Step[], claim: number, from: number | undefined) => {
    for (const to of claims[claim]?.candidates ?? []) {
      if (!paths.has(to)) paths.set(to, [...path, { claim, from, to }]);
    }
  };
  extend([], first, undefined);
  // The loop also visits the owners that it adds.
  for (const [owner, path] of paths) {
    if (room.has(owner)) return path;
    for (const [claim, each] of shares.entries()) if (each.has(owner)) extend(path, claim, owner);
  }
  return undefined;
}

/** Changes a count, and removes it if it is 0. */
function add(counts: Map<number, number>, key: number, change: number): void {
  const count = (counts.get(key) ?? 0) + change;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
}
