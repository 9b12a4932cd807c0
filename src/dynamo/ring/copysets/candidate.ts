// A copyset whose successors are being chosen, for one replication factor after the other.

export interface Candidate {
  /** The owner, and the primaries for the smaller replication factors. */
  readonly fixed: readonly number[];
  /** The further primaries for the replication factor that is being balanced. */
  readonly added: readonly number[];
  /** The members that take precedence over the cycle. */
  readonly preferred: readonly number[];
  size: number;
}

/** The member `to` takes the place of the member `from` in some slots of a candidate. */
export interface Substitution {
  readonly candidate: Candidate;
  readonly from: number;
  readonly to: number;
  readonly slots: number;
}

export function membersOf({ fixed, added }: Candidate): number[] {
  return [...fixed, ...added];
}

/** Returns the candidate of the slots that the substitution changes. */
export function substitute({ candidate, from, to, slots }: Substitution): Candidate {
  return {
    ...candidate,
    added: candidate.added.with(candidate.added.indexOf(from), to),
    size: slots,
  };
}
