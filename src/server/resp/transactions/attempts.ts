// Runs commands on a staged store, then commits their changes atomically. If another client wrote
// the keys first, the commands are retried; they have no effect before the commit.
//
// Transactions on one slot that arrive at this node run sequentially. If fifty clients increment
// one key, they are queued, and only transactions on other nodes can conflict with them.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { descends, type GetOutcome } from '../../../node/store.ts';
import { HeldEvents } from '../notify/keyspace-events.ts';
import {
  isFailedWrite,
  readFailedReply,
  replyOf,
  writeFailedReply,
} from '../protocol/error-replies.ts';
import type { Reply } from '../protocol/reply.ts';
import type { Call } from '../session/command.ts';
import type { WatchedKey } from '../session/open-transaction.ts';
import { TimeSlices } from '../session/time-slices.ts';
import { StagedStore } from './staged-store.ts';

/** Number of keys that are read concurrently before a transaction runs. */
const LOAD_BATCH_SIZE = 1_000;
/** The reply to EXEC if a watched key has changed. */
const WATCHED_KEY_CHANGED: Reply = { kind: 'null-array' };

export interface AtomicWork {
  readonly keyspace: KeyspaceNumber;
  /** The slot of all keys, or undefined if no key is declared in advance. */
  readonly slot: Slot | undefined;
  /** The keys that are loaded before the commands run. */
  readonly keys: readonly Buffer[];
  readonly watched: readonly WatchedKey[];
  /** Runs the commands on the store of `call`. May be called several times, once per attempt. */
  run(call: Call): Promise<Reply>;
  /** Called once after the commit, for side effects that cannot be undone. */
  finish(reply: Reply): Reply | Promise<Reply>;
}

/**
 * Runs `work` atomically and returns the result of `work.finish`. Rejects with the errors of
 * Store.get and Store.transact.
 */
export function atomically(call: Call, work: AtomicWork): Promise<Reply> {
  const { keyspace, slot } = work;
  if (slot === undefined) return runWithRetries(call, work);
  return call.server.transactions.enqueue(`${keyspace}:${slot}`, () => runWithRetries(call, work));
}

async function runWithRetries(call: Call, work: AtomicWork): Promise<Reply> {
  const { server, session, store } = call;
  const { clock, limits } = server;
  const endMs = clock.monotonicMs() + limits.silentWaitMsMax;
  const receiptBefore = session.lastReceipt;
  if (call.isTracked) {
    for (const key of work.keys) server.tracking.beforeRead(session, work.keyspace, key);
  }
  for (;;) {
    const staged = new StagedStore(store, work.keyspace, work.slot);
    const slices = new TimeSlices(clock);
    for (let from = 0; from < work.keys.length; from += LOAD_BATCH_SIZE) {
      if (from > 0) await slices.next();
      const unread = await staged.load(work.keys.slice(from, from + LOAD_BATCH_SIZE));
      if (unread !== undefined) return readFailedReply(unread);
    }
    if (work.watched.some((watched) => hasChanged(watched, staged))) return WATCHED_KEY_CHANGED;
    const events = new HeldEvents(server.events);
    const reply = await server.transactions.quota.run(clock, () => {
      return work.run({ ...call, store: staged, events });
    });
    session.lastReceipt = receiptBefore;
    const outcome = await staged.commit(work.watched.length === 0);
    if (outcome !== undefined && isFailedWrite(outcome)) return writeFailedReply(outcome);
    if (outcome === undefined || outcome.kind === 'ok') {
      session.lastReceipt = outcome?.receipt ?? receiptBefore;
      events.release();
      for (const act of staged.afterCommit) act();
      return work.finish(reply);
    }
    if (clock.monotonicMs() >= endMs || session.isClosed) {
      return replyOf('OVERLOADED', 'other clients keep writing these keys; nothing was done');
    }
  }
}

/** Returns whether a watched key has changed. The key must already be loaded into `staged`. */
function hasChanged({ keyspace, key, version, context }: WatchedKey, staged: StagedStore): boolean {
  if (staged.versionOf(key) !== version) return true;
  const read = staged.get({ keyspace, key }) as GetOutcome;
  return read.kind === 'missing' && !descends(context, read.context);
}
