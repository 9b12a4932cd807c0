// Carries out what the restorer (restorer.ts) has decided. A dry run makes the same decisions, and
// differs only in its implementation of this interface, which has no means to write.

import { KvorumError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import type { Load, RunOnPages } from '../../../dynamo/protocol/messages/page-commands.ts';
import type { IssuedWrite, WriteOutcome, WriteRequest } from '../../../dynamo/protocol/request.ts';
import { BACKGROUND } from '../../../dynamo/protocol/write-guard.ts';
import { mayLoadOver } from '../../../log/leader/maintenance/chunks.ts';
import type { QuorumCopies } from '../slot-reads/quorum-copies.ts';
import { type RestoreBatches, type SavedKey, unconfirmedWriteError } from './restore-batches.ts';

export interface Writers {
  readonly write: (request: IssuedWrite) => MaybePromise<WriteOutcome>;
  readonly runOnPages: RunOnPages;
}

export interface RestoreWrites {
  /** Writes strings, and returns the keys that must be written individually instead. */
  putMany<Key extends SavedKey>(keys: readonly Key[], before: HybridTime): Promise<Key[]>;
  /** Returns whether the write was applied; a client may have written the key first. */
  write(request: WriteRequest): Promise<boolean>;
  /**
   * Loads a chunk, and returns whether that has written the key. `present` is the object of the
   * key, if the caller has read it.
   */
  load(at: KeyAt, task: Load, present?: StoredObject): Promise<boolean>;
}

export function createClusterWrites(batches: RestoreBatches, writers: Writers): RestoreWrites {
  return {
    putMany: (keys, before) => batches.write(keys, before),
    write: async (request) => isDone(await writers.write({ ...request, issuer: BACKGROUND })),
    async load({ keyspace, slot }, task) {
      const [isWritten] = await writers.runOnPages(keyspace, { kind: 'pages', slot, task });
      return isWritten === 1;
    },
  };
}

/** Returns the outcomes that the writes would have if no client changed their keys. */
export function createDryRunWrites(view: ClusterView, copies: QuorumCopies): RestoreWrites {
  return {
    putMany: async () => [],
    write: async () => true,
    async load(at, task, present) {
      if (!task.chunk.isLast) return false;
      const object = present ?? (await copies.readObject(at));
      const keyspace = view.keyspace(at.keyspace);
      return mayLoadOver(object, task, { keyspace, nowMs: view.wallMs() });
    },
  };
}

/**
 * Returns whether the write was applied. Throws NOT_ENOUGH_REPLICAS or NO_ANSWER, in which case the
 * restore must be retried.
 */
function isDone(outcome: WriteOutcome): boolean {
  if (outcome.kind === 'ok') return true;
  if (outcome.kind === 'condition-failed') return false;
  const fix = 'Run the restore again; keys that were already restored are left unchanged.';
  if (outcome.kind === 'indeterminate') throw unconfirmedWriteError();
  const { got, needed } = outcome;
  const tooFew = `${got} of the ${needed} replicas that a restored key needs are reachable`;
  const { code, message: why } =
    outcome.why ??
    (got < needed
      ? { code: 'NOT_ENOUGH_REPLICAS', message: tooFew }
      : { code: 'OVERLOADED', message: 'the write of a restored key could not start in time' });
  throw new KvorumError(code, why, fix);
}
