// Applies an edit by a read, and a write on the condition that nothing was written in between; if
// something was, once more. Every release carries out such a write. But of fifty clients that count
// on one key, one gets through at a time. So this is only for what the leader cannot do alone:
// while it runs a release that knows no edits, and in keyspaces with a merge function, whose values
// a module of a user may compute.

import { type Edit, edited } from '../../datatypes/edit.ts';
import type { GetOutcome, GetRequest, WriteOutcome, WriteRequest } from '../../protocol/request.ts';

export interface Trial {
  readonly get: (request: GetRequest) => Promise<GetOutcome>;
  readonly write: (request: WriteRequest) => Promise<WriteOutcome>;
  /** Whether another attempt would come too late. */
  readonly isOver: () => boolean;
  /** Throws what a client must know of siblings that could not be merged. */
  readonly refuseUnmerged: (why: string) => never;
}

/** Rejects as `trial` does. */
export async function editByTrial(
  request: WriteRequest,
  edit: Edit,
  trial: Trial,
): Promise<WriteOutcome> {
  const { keyspace, key, home, w } = request;
  for (let attempt = 0; ; attempt++) {
    // Where a read asks fewer nodes, it may not see what has just made the write fail.
    const r = attempt === 0 ? undefined : 'quorum';
    const read = await trial.get({ keyspace, key, r, home });
    if (read.kind === 'no-answer') {
      return { kind: 'not-applied', needed: read.needed, got: read.got };
    }
    const isFound = read.kind === 'found';
    if (isFound && read.merge?.kind === 'unmerged') trial.refuseUnmerged(read.merge.why);
    const previous = isFound ? read.values[0] : undefined;
    const { next } = edited(edit, previous);
    if (next === undefined) return { kind: 'condition-failed', previous };
    const condition = 'unchanged';
    const terms = { keyspace, key, condition, context: read.context, home, w } as const;
    const outcome = await trial.write(
      next === 'deleted'
        ? { ...terms, change: { kind: 'delete' } }
        : {
            ...terms,
            change: {
              kind: 'put',
              value: next.make(),
              expiresAt: next.expiresAt ?? previous?.expiresAt ?? 'default',
            },
          },
    );
    if (outcome.kind === 'ok') return { ...outcome, previous };
    if (outcome.kind !== 'condition-failed') return outcome;
    if (trial.isOver()) return { kind: 'not-applied', needed: 1, got: 0 };
  }
}
