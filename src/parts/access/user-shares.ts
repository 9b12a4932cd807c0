// Keeps one user from taking all of a limit that all users share. In a cluster with several users,
// a user gets no more while it holds over ten times what would stay free. So a single user stops at
// about 91 % of the limit, and a user that holds nothing gets whatever is free.
//
// The rule takes nothing away, so it also suits definitions and scripts, which must last.

import type { SharedBudget } from '../../base/shared-budget.ts';

/** With this ratio, the condition for a limit that is 90 % used precedes the first refusal. */
const HELD_PER_FREE_MAX = 10;

/** `held` is what the user has so far, and `free` is what would be left after its request. */
export function exceedsShare({ held, free }: { held: number; free: number }): boolean {
  return held > HELD_PER_FREE_MAX * free;
}

/** Returns the reason for a refusal. `what` is the limited resource. */
export function describeExceededShare(what: string): string {
  return `this user has taken its share of ${what}, and the rest is kept for other users`;
}

/** Counts how much of one limit each user holds. */
export class UserShares {
  /** Whether the cluster has several users. Otherwise the amounts are only counted. */
  hasSeveralUsers: () => boolean = () => false;
  readonly #held = new Map<string, number>();

  /** Whether the user may take so much that `free` is left. */
  allows(user: string, free: number): boolean {
    return !this.hasSeveralUsers() || !exceedsShare({ held: this.#held.get(user) ?? 0, free });
  }

  /** A negative amount is released. */
  add(user: string, amount: number): void {
    const held = (this.#held.get(user) ?? 0) + amount;
    if (held === 0) this.#held.delete(user);
    else this.#held.set(user, held);
  }

  clear(): void {
    this.#held.clear();
  }

  /** Returns the part of a budget from which the user reserves bytes. */
  limit(budget: SharedBudget, user: string): UserBudget {
    return {
      take: (bytes) => {
        const isAllowed = bytes <= 0 || this.allows(user, budget.bytesMax - budget.bytes - bytes);
        if (!isAllowed || !budget.take(bytes)) return false;
        this.add(user, bytes);
        return true;
      },
    };
  }
}

export type UserBudget = Pick<SharedBudget, 'take'>;
