// Whether a history of one key is linearizable: whether all operations could have happened one
// after the other, each at a moment between its begin and its end, with the answers that they got.
// One whose outcome is unknown happened at any later time, or never. If its client was told so, the
// next read decides (docs/concepts/linearizable.md): what that does not show never happens.
//
// After Wing, Gong: "Testing and Verifying Concurrent Objects" (1993), with the memory of Lowe:
// "Testing for Linearizability" (2017). The search takes exponential time in the worst case, so
// histories must be short.

export interface Operation {
  /** `write` and `delete` also return the value before, but `overwrite` does not. */
  readonly kind: 'read' | 'write' | 'overwrite' | 'delete';
  /** Written by a `write` or an `overwrite`. */
  readonly id: number;
  readonly begun: number;
  ended: number;
  outcome: 'open' | 'ok' | 'failed' | 'unknown';
  /** When the client was told that the outcome is unknown; undefined if it was told nothing. */
  toldUnknown?: number;
  /** The value that it found. */
  found: number | undefined;
}

/** At most 31 operations that did not fail, without writes that nobody has seen. */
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
  /** For each operation the reads that rule it out, unless it came before them. */
  const decidedBy = all.map(({ toldUnknown = Number.POSITIVE_INFINITY }) => {
    return setOf(({ begun, kind }) => kind === 'read' && begun > toldUnknown);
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
