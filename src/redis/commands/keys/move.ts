// MOVE uses two keyspaces, and a transaction has only one. So the client's node runs a transaction
// that locks the source, writes the target as another client would, and then deletes the source:
//
//   lock and read the source ─► write the target, if it is absent ─► commit the delete
//
// The lock keeps the source as it was copied. A plain SET ignores it, and is ordered after the
// MOVE. A read can find both keys in between, and both remain if the client's node dies there. To
// delete the source first would lose it in that case.

import { assert } from '../../../base/assert.ts';
import { KvorumError } from '../../../base/errors.ts';
import { hasExpired } from '../../../base/expiry.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { descends, type VersionVector } from '../../../dynamo/causality/version-vector.ts';
import { keyspaceAt } from '../../../dynamo/protocol/keyspace.ts';
import { KeyAccess } from '../access/key-access.ts';
import type { Call, Transaction } from '../call.ts';
import { isError, type Reply } from '../replies/reply.ts';
import { readNewest } from './dump.ts';
import {
  ATTEMPTS_MAX,
  IN_TRANSACTION,
  NOT_UNDONE,
  TOO_BUSY,
  toTransferred,
  type WrittenCopy,
  writeCopy,
} from './separate-steps.ts';

/** A target that this command has written, and the version of the source that it has. */
interface Copy extends WrittenCopy {
  readonly sourceContext: VersionVector;
}

export async function moveKey(call: Call, keyspace: KeyspaceNumber): Promise<Reply> {
  const key = call.args[1] as Buffer;
  const live = await readNewest(new KeyAccess(call, 'none'), key);
  if (live === undefined) return 0;
  if ('refused' in live) return live.refused;
  if (call.transaction !== undefined) return IN_TRANSACTION;
  // Two opposite moves of a key that both databases have would wait for each other's locks.
  const present = await readNewest(new KeyAccess({ ...call, keyspace }, 'none'), key);
  if (present !== undefined) return 'refused' in present ? present.refused : 0;
  assert(call.keys.runWithLateEvent !== undefined, 'transactions are not nested');
  return await call.keys.runWithLateEvent({ keyspace, key }, async () => {
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const reply = await new Move(call, keyspace).run();
      if (reply !== TOO_BUSY) return reply;
    }
    return TOO_BUSY;
  });
}

class Move {
  readonly #call: Call;
  readonly #targetCall: Call;
  readonly #key: Buffer;
  #copy: Copy | undefined;
  /** The latest run of the transaction, which may still write the target after a timeout. */
  #running: Promise<unknown> = Promise.resolve();
  #isOver = false;

  constructor(call: Call, keyspace: KeyspaceNumber) {
    this.#call = call;
    this.#targetCall = { ...call, keyspace };
    this.#key = call.args[1] as Buffer;
  }

  async run(): Promise<Reply> {
    const call = this.#call;
    assert(call.keys.runWithLocks !== undefined, 'transactions are not nested');
    const committing = call.keys.runWithLocks(call, (locked) => {
      const running = this.#copyAndDelete(locked);
      this.#running = running;
      return running;
    });
    const [outcome] = await Promise.allSettled([committing]);
    this.#isOver = true;
    await Promise.allSettled([this.#running]);
    const isMoved = outcome.status === 'fulfilled' && outcome.value === 1;
    const keepsCopy = isMoved || mayHaveCommitted(outcome);
    if (!keepsCopy && !(await this.#deleteCopy())) return NOT_UNDONE;
    if (this.#copy !== undefined) {
      new KeyAccess(this.#targetCall, 'none').publish('move_to', this.#key, this.#copy.rank);
    }
    return await committing;
  }

  /** One run of the transaction. It is repeated until it has its data, and if it loses its lock. */
  async #copyAndDelete(locked: Call): Promise<Reply> {
    const transaction = locked.transaction as Transaction;
    const source = new KeyAccess(locked, 'none');
    const live = await readNewest(source, this.#key);
    if (live === undefined) return 0;
    if ('refused' in live) return live.refused;
    const value = await toTransferred(locked, live);
    if ('refused' in value) return value.refused;
    if (transaction.keys.isIncomplete || this.#isOver) return 0;
    const isOutdated = this.#copy && !descends(this.#copy.sourceContext, live.context);
    if (isOutdated && !(await this.#deleteCopy())) return NOT_UNDONE;
    if (this.#copy === undefined) {
      const target = { keyspace: this.#targetCall.keyspace, key: this.#key, replaces: false };
      const written = await writeCopy(this.#call, value, target);
      if ('refused' in written) return written.refused;
      this.#copy = { ...written, sourceContext: live.context };
    }
    if (await this.#hasChangedUnlocked(live.context)) return TOO_BUSY;
    transaction.checkActive();
    await source.write(this.#key, { kind: 'delete' });
    source.publish('move_from', this.#key);
    return 1;
  }

  /** The mergeable commands of an active-active keyspace ignore the lock of the source. */
  async #hasChangedUnlocked(context: VersionVector): Promise<boolean> {
    const { environment, keyspace } = this.#call;
    if (!keyspaceAt(environment.node.keyspaces, keyspace)?.isActiveActive) return false;
    const current = await new KeyAccess(this.#call, 'none').read(this.#key);
    return current.kind === 'no-answer' || !descends(context, current.context);
  }

  /** Returns false if another client has written or removed the copy, or if the delete fails. */
  async #deleteCopy(): Promise<boolean> {
    if (this.#copy?.context !== undefined) {
      const { context, expiresAt } = this.#copy;
      const target = new KeyAccess(this.#targetCall, 'none');
      const unchanged = { condition: 'unchanged', context } as const;
      const { kind } = await target.write(this.#key, { kind: 'delete' }, unchanged);
      const mayBeGone =
        kind === 'condition-failed' && hasExpired(expiresAt, this.#call.keys.nowMs());
      const isGone = mayBeGone && (await readNewest(target, this.#key)) === undefined;
      if (kind !== 'ok' && !isGone) return false;
    }
    this.#copy = undefined;
    return true;
  }
}

/** The copy must stay after such an outcome, because the source may be gone. */
function mayHaveCommitted(outcome: PromiseSettledResult<Reply>): boolean {
  if (outcome.status === 'rejected') return !(outcome.reason instanceof KvorumError);
  return isError(outcome.value) && outcome.value.text.endsWith('[INDETERMINATE]');
}
