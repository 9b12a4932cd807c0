// Finds the cut at which one pass of an urgent reader reads its keys. The first listing of the pass
// samples the logs, so a cut usually costs no further message (cut-choice.ts).
//
// While no key of the reader changes, its last cut remains right, and its passes need no samples.

import { KvorumError } from '../../../base/errors.ts';
import type {
  GroupCut,
  GroupPosition,
  LogSample,
} from '../../../dynamo/protocol/messages/log-samples.ts';
import type { Cursor } from './cursor.ts';
import { chooseCut, mergePositions, selectLongestLogs } from './cut-choice.ts';

export const CUT_EXPIRED = new KvorumError(
  'OVERLOADED',
  'the documents of the query have changed faster than the replicas keep their earlier versions',
  'Try again. If the error persists, load fewer documents, write more slowly, or raise --memory.',
);

/**
 * After this many rounds without a change, the passes try to keep the cut. The first change then
 * costs a further round, so it must be unlikely.
 */
const QUIET_ROUNDS_MIN = 4;

/** A state of a keyspace that has each logged transaction as a whole or not at all. */
export interface Cut {
  readonly groups: readonly GroupCut[];
  /** The cursor before the pass. The cut has all writes up to its positions, and no later flush. */
  readonly base: Pick<Cursor, 'flushed' | 'positions'>;
}

/** The result of one listing of all members. */
export interface SampledRound {
  readonly logs: Iterable<LogSample>;
  readonly base: Cut['base'];
  readonly hasChanges: boolean;
  /** Whether a transaction across groups may have changed a key of the reader. */
  readonly needsTransactions: boolean;
}

/** One finder serves the consecutive passes of a reader. */
export class CutFinder {
  /** The cut of the current pass. It is undefined if the pass reads the latest states. */
  cut: Cut | undefined;
  /** Whether the current pass looks for a cut. */
  isWanted = false;
  #previous: readonly GroupPosition[] | undefined;
  #beforePrevious: readonly GroupPosition[] | undefined;
  /** The cut of the last round, and the number of rounds since the last change. */
  #quiet: { readonly groups: Cut['groups']; readonly count: number } | undefined;

  get mayKeepCut(): boolean {
    return (this.#quiet?.count ?? 0) >= QUIET_ROUNDS_MIN;
  }

  /** The positions after which the next samples must have all transactions. */
  get transactionsAfter(): readonly GroupPosition[] | undefined {
    return this.#beforePrevious;
  }

  beginPass({ isWanted }: { readonly isWanted: boolean }): void {
    this.isWanted = isWanted;
    this.cut = undefined;
  }

  /** Lets the rest of the pass read the latest states. */
  abandon(): void {
    this.beginPass({ isWanted: false });
  }

  /** Call it when any pass lists a key, and when the reader wants other keys. */
  noteChange(): void {
    this.#quiet = undefined;
  }

  /** Takes the last cut again, after a listing without changes. */
  keepCut(base: Cut['base']): void {
    this.cut = this.#quiet && { groups: this.#quiet.groups, base };
  }

  /** Chooses the cut, unless that takes a further round. Rounds must not overlap. */
  takeRound({ logs: samples, base, hasChanges, needsTransactions }: SampledRound): void {
    const logs = selectLongestLogs(samples);
    const hasTransactions =
      this.#beforePrevious !== undefined && logs.every(({ isComplete }) => isComplete);
    const ends = logs.map(({ keyspace, members, position }) => ({ keyspace, members, position }));
    if (!needsTransactions) {
      this.cut = { groups: ends.map((end) => ({ ...end, included: [] })), base };
    } else if (hasTransactions) {
      this.cut = { groups: chooseCut(logs, this.#previous as GroupPosition[]), base };
    } else this.cut = undefined;
    const count = (this.#quiet?.count ?? 0) + 1;
    this.#quiet = hasChanges ? undefined : this.cut && { groups: this.cut.groups, count };
    this.#beforePrevious = this.#previous;
    // A round may lack the only member that still has the log of a former group.
    this.#previous = mergePositions(this.#previous ?? [], ends);
  }
}
