// Applies an edit on the client's node: it reads the key, and writes the result if the key is
// unchanged, repeating both after a conflict. A SET … IFEQ runs in this way if its two values do
// not fit into one message.

import type { Edit } from '../../../parts/datatypes/strings/edit.ts';
import { resolveEdit } from '../../objects/change.ts';
import { mergeFailed } from '../../objects/merged-values.ts';
import { consistentReadLevel, type Keyspace } from '../../protocol/keyspace.ts';
import {
  countValues,
  type GetOutcome,
  type GetRequest,
  type IssuedWrite,
  usableValueCount,
  type WriteOutcome,
} from '../../protocol/request.ts';

export interface KeyAccess {
  readonly keyspace: Keyspace;
  readonly get: (request: GetRequest) => Promise<GetOutcome>;
  readonly write: (request: IssuedWrite) => Promise<WriteOutcome>;
  readonly nowMs: () => number;
  readonly hasRelease: (release: number) => boolean;
  readonly isPastDeadline: () => boolean;
}

/** Rejects with MERGE_FAILED, VALUE_TOO_LARGE, and the errors of `access`. */
export async function editOptimistically(
  { keyspace, key, issuer, home, w }: IssuedWrite,
  edit: Edit,
  access: KeyAccess,
): Promise<WriteOutcome> {
  // A smaller read may miss the write that makes a comparison true, or that caused a conflict.
  const consistent = consistentReadLevel(access.keyspace);
  for (let r = edit.name === 'set-if' ? consistent : undefined; ; r = consistent) {
    const read = await access.get({ keyspace, key, r, home });
    if (read.kind === 'no-answer')
      return { kind: 'not-applied', needed: read.needed, got: read.got };
    const isFound = read.kind === 'found';
    if (isFound && read.merge?.kind === 'unmerged') throw mergeFailed(read.merge.why);
    const previous = isFound ? read.values[0] : undefined;
    const change = resolveEdit(access.keyspace, edit, previous, access.nowMs());
    if (change === undefined) return { kind: 'condition-failed', previous };
    const valueCount = usableValueCount(access, countValues(read));
    const unchanged = { condition: 'unchanged', context: read.context, valueCount } as const;
    const request: IssuedWrite = { keyspace, key, change, issuer, home, w, ...unchanged };
    const outcome = await access.write(request);
    if (outcome.kind === 'ok') return { ...outcome, previous };
    if (outcome.kind !== 'condition-failed') return outcome;
    if (access.isPastDeadline()) return { kind: 'not-applied', needed: 1, got: 0 };
  }
}
