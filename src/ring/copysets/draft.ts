// A copyset whose successors are being chosen, for one replication factor after the other.

export interface Draft {
  /** The owner, and the primaries for the smaller replication factors. */
  readonly fixed: readonly number[];
  /** The further primaries for the replication factor that is being balanced. */
  readonly added: readonly number[];
  /** The members that take precedence over the cycle. */
  readonly preferred: readonly number[];
  size: number;
}

/** The member `to` takes the place of the member `from` in some slots of a draft. */
export interface Substitution {
  readonly draft: Draft;
  readonly from: number;
  readonly to: number;
  readonly slots: number;
}

export function membersOf({ fixed, added }: Draft): number[] {
  return [...fixed, ...added];
}

/** Returns the draft of the slots that the substitution changes. */
export function substitute({ draft, from, to, slots }: Substitution): Draft {
  return { ...draft, added: draft.added.with(draft.added.indexOf(from), to), size: slots };
}
