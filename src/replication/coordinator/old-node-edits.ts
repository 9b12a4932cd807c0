// Applies a read-modify-write optimistically: reads the key, writes on the condition that it is
// unchanged, and retries on a conflict. If fifty clients increment one key, only one succeeds per
// round. This path is therefore used only in keyspaces with a merge function, where the leader
// cannot apply the operation alone because a user module may compute the value.

import { type Edit, evaluateEdit } from '../../datatypes/strings/edit.ts';
import type { GetOutcome, GetRequest, WriteOutcome, WriteRequest } from '../../protocol/request.ts';

export interface Trial {
  readonly get: (request: GetRequest) => Promise<GetOutcome>;
  readonly write: (request: WriteRequest) => Promise<WriteOutcome>;
  /** Whether the deadline for another attempt has passed. */
  readonly isPastDeadline: () => boolean;
  /** Throws the client error for siblings that could not be merged. */
  readonly throwUnmerged: (why: string) => never;
}

/** Runs the retry loop. Rejects with any error that `trial` raises. */
export async function editByTrial(
  request: WriteRequest,
  edit: Edit,
  trial: Trial,
): Promise<WriteOutcome> {
  const { keyspace, key, home, w } = request;
  for (let attempt = 0; ; attempt++) {
    // Retries read a quorum, because a smaller read may not see the write that caused the conflict.
    const r = attempt === 0 ? undefined : 'quorum';
    const read = await trial.get({ keyspace, key, r, home });
    if (read.kind === 'no-answer') {
      return { kind: 'not-applied', needed: read.needed, got: read.got };
    }
    const isFound = read.kind === 'found';
    if (isFound && read.merge?.kind === 'unmerged') trial.throwUnmerged(read.merge.why);
    const previous = isFound ? read.values[0] : undefined;
    const { next } = evaluateEdit(edit, previous);
    if (next === undefined) return { kind: 'condition-failed', previous };
    const condition = 'unchanged';
    const options = { keyspace, key, condition, context: read.context, home, w } as const;
    const outcome = await trial.write(
      next === 'deleted'
        ? { ...options, change: { kind: 'delete' } }
        : {
            ...options,
            change: {
              kind: 'put',
              value: next.make(),
              expiresAt: next.expiresAt ?? previous?.expiresAt ?? 'default',
            },
          },
    );
    if (outcome.kind === 'ok') return { ...outcome, previous };
    if (outcome.kind !== 'condition-failed') return outcome;
    if (trial.isPastDeadline()) return { kind: 'not-applied', needed: 1, got: 0 };
  }
}
