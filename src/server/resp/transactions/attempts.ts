// Runs commands on a staged store, then writes what they have changed, all of it together. If
// another client came first, they run again: until then nothing has happened.
//
// Work on one slot that comes through this node runs one after the other. Of fifty clients that
// count on one key, each has its turn, and only those of other nodes can be in the way.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { descends, type GetOutcome } from '../../../node/store.ts';
import { HeldEvents } from '../notify/keyspace-events.ts';
import { isUnwritten, noAnswer, replyOf, unwritten } from '../protocol/error-replies.ts';
import type { Reply } from '../protocol/reply.ts';
import type { Call } from '../session/command.ts';
import type { WatchedKey } from '../session/open-transaction.ts';
import { TimeSlices } from '../session/time-slices.ts';
import { StagedStore } from './staged-store.ts';

/** Number of keys that are read at the same time before the work begins. */
const LOADED_TOGETHER = 1_000;
/** A watched key has changed. */
const CHANGED: Reply = { kind: 'null-array' };

export interface AtomicWork {
  readonly keyspace: KeyspaceNumber;
  /** Of all keys; undefined if the work names none before it begins. */
  readonly slot: Slot | undefined;
  /** They are read before the work begins. */
  readonly keys: readonly Buffer[];
  readonly watched: readonly WatchedKey[];
  /** Runs commands on the store of `call`, perhaps several times. */
  run(call: Call): Promise<Reply>;
  /** Called once when everything is written, for what cannot be taken back. */
  finish(reply: Reply): Reply | Promise<Reply>;
}

/** Answers what `finish` does. Rejects as Store.get and Store.transact. */
export function atomically(call: Call, work: AtomicWork): Promise<Reply> {
  const { keyspace, slot } = work;
  if (slot === undefined) return attempts(call, work);
  return call.server.transactions.inLine(`${keyspace}:${slot}`, () => attempts(call, work));
}

async function attempts(call: Call, work: AtomicWork): Promise<Reply> {
  const { server, session, store } = call;
  const { clock, limits } = server;
  const endMs = clock.monotonicMs() + limits.silentWaitMsMax;
  const receiptBefore = session.lastReceipt;
  if (call.isTracked) {
    for (const key of work.keys) server.tracking.reads(session, work.keyspace, key);
  }
  for (;;) {
    const staged = new StagedStore(store, work.keyspace, work.slot);
    const slices = new TimeSlices(clock);
    for (let from = 0; from < work.keys.length; from += LOADED_TOGETHER) {
      if (from > 0) await slices.next();
      const unread = await staged.load(work.keys.slice(from, from + LOADED_TOGETHER));
      if (unread !== undefined) return noAnswer(unread);
    }
    if (work.watched.some((watched) => hasChanged(watched, staged))) return CHANGED;
    const events = new HeldEvents(server.events);
    const reply = await server.transactions.quota.run(clock, () => {
      return work.run({ ...call, store: staged, events });
    });
    session.lastReceipt = receiptBefore;
    const outcome = await staged.commit(work.watched.length === 0);
    if (outcome !== undefined && isUnwritten(outcome)) return unwritten(outcome);
    if (outcome === undefined || outcome.kind === 'ok') {
      session.lastReceipt = outcome?.receipt ?? receiptBefore;
      events.release();
      for (const act of staged.later) act();
      return work.finish(reply);
    }
    if (clock.monotonicMs() >= endMs || session.isOver) {
      return replyOf('OVERLOADED', 'other clients keep writing these keys; nothing was done');
    }
  }
}

/** The key is loaded. */
function hasChanged({ keyspace, key, version, context }: WatchedKey, staged: StagedStore): boolean {
  if (staged.versionOf(key) !== version) return true;
  const read = staged.get({ keyspace, key }) as GetOutcome;
  return read.kind === 'missing' && !descends(context, read.context);
}
