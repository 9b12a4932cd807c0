// Checks whether the history of one key is linearizable: whether all operations could have taken
// effect one at a time, each between its invocation and its response, with the results that they
// returned. An operation with an unknown outcome may take effect at any later time, or never. If
// the client received an "outcome unknown" error, the next read decides
// (docs/concepts/guarantees.md): an operation that this read does not reflect never takes effect.
//
// The algorithm follows Wing, Gong: "Testing and Verifying Concurrent Objects" (1993), with the
// memoization of Lowe: "Testing for Linearizability" (2017). The search takes exponential time in
// the worst case, so histories must be short.

export interface Operation {
  /** `write` and `delete` also return the previous value, but `overwrite` does not. */
  readonly kind: 'read' | 'write' | 'overwrite' | 'delete';
  /** The value that a `write` or an `overwrite` stores. */
  readonly id: number;
  readonly begun: number;
  ended: number;
  outcome: 'open' | 'ok' | 'failed' | 'unknown';
  /**
   * The time at which the client received an "outcome unknown" error, or undefined if it received
   * no response.
   */
  reportedUnknown?: number;
  /** The value that the operation returned. */
  found: number | undefined;
}

/**
 * Returns whether the history is linearizable. Supports at most 31 operations, not counting failed
 * operations and unobserved writes with an unknown outcome.
 */
export function isLinearizable(operations: readonly Operation[]): boolean {
  const seen = new Set(operations.map(({ found }) => found));
  const all = operations.filter(({ id, kind, outcome }) => {
    if (outcome === 'ok' || outcome === 'failed') return outcome === 'ok';
    return kind === 'delete' || (kind !== 'read' && seen.has(id));
  });
  const setOf = (has: (operation: Operation) => boolean) => {
    return all.reduce((set, operation, i) => (has(operation) ? set | (1 << i) : set), 0);
  };
  const certain = setOf(({ outcome }) => outcome === 'ok');
  /** For each operation, the set of reads after which it can no longer take effect. */
  const decidedBy = all.map(({ reportedUnknown = Number.POSITIVE_INFINITY }) => {
    return setOf(({ begun, kind }) => kind === 'read' && begun > reportedUnknown);
  });
  const tried = new Set<string>();
  const canEnd = (done: number, value: number | undefined): boolean => {
    if ((certain & ~done) === 0) return true;
    const state = `${done} ${value}`;
    if (tried.has(state)) return false;
    tried.add(state);
    let endedFirst = Number.POSITIVE_INFINITY;
    for (const [i, { ended }] of all.entries()) {
      if ((done & (1 << i)) === 0 && ended < endedFirst) endedFirst = ended;
    }
    return all.some(({ begun, found, id, kind, outcome }, i) => {
      if ((done & (1 << i)) !== 0 || begun > endedFirst) return false;
      if ((done & (decidedBy[i] as number)) !== 0) return false;
      if (outcome === 'ok' && kind !== 'overwrite' && found !== value) return false;
      const after = kind === 'read' ? value : kind === 'delete' ? undefined : id;
      return canEnd(done | (1 << i), after);
    });
  };
  return canEnd(0, undefined);
}
