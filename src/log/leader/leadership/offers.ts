// Follows a batch whose entry travels together with its check (raft/offer.ts). The batch keeps its
// turn until the offer is decided, so nothing else rests on its writes.
//
//   offered ──► accepted: it is a logged batch like any other
//      └──────► withdrawn ──the withdrawal is committed──► its proposals run again
//
// Invariant: from the offer until the commit of a withdrawal, the proposals count as logged,
// because a later leader may commit their entry.

import { assert } from '../../../base/assert.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { EntryCheck, LogEntry } from '../../../dynamo/protocol/messages/log-messages.ts';
import { mayOffer } from '../../raft/offer.ts';
import type { Batch } from '../execution/batch.ts';
import { encodeReplies } from '../execution/entry-replies.ts';
import type { LeaderState } from '../execution/leader-state.ts';
import type { Attempt } from '../log/remembered-replies.ts';
import type { EncodedWrites } from '../write-set/overlay.ts';
import { type LoggedBatches, positionOfEntry } from './logged-batches.ts';

/**
 * A withdrawal costs two round trips, and its cause is likely to last: plain writes of the same
 * keys, or a follower that must read its disk. So this many batches then get a separate check.
 */
export const BATCHES_AFTER_WITHDRAWAL = 128;

interface Offer {
  readonly batch: Batch;
  readonly writes: EncodedWrites;
  readonly marker: Attempt;
  /** The followers that have checked the batch before its offer. */
  readonly checkers: readonly MemberIndex[];
  /** The empty entry that has taken the place of the offered entry. */
  withdrawal: LogEntry | undefined;
}

export class Offers {
  readonly #leader: LeaderState;
  readonly #logged: LoggedBatches;
  #offer: Offer | undefined;
  #batchesToSkip = 0;

  constructor(leader: LeaderState, logged: LoggedBatches) {
    this.#leader = leader;
    this.#logged = logged;
  }

  /** Counts a batch that has run, and returns false while offers pause after a withdrawal. */
  admitBatch(): boolean {
    if (this.#batchesToSkip === 0) return true;
    this.#batchesToSkip -= 1;
    return false;
  }

  /** Whether the group is ready for the offer of a batch that these followers have checked. */
  isReady(checkers: readonly MemberIndex[]): boolean {
    const { context, group } = this.#leader;
    // A leader that cannot log the decision must resign, and cannot tell its clients the outcome.
    if (context.engine.isStalled || context.engine.state !== 'open') return false;
    if (group.id.members.length !== 3 && !group.spansDataCenters) return false;
    // With one near follower, the commit would wait for its sync and then for the leader's.
    if (checkers.length === 0 && group.countLiveOthersNearby() === 1) return false;
    return mayOffer(group.raft, group.view, checkers);
  }

  send(batch: Batch, check: EntryCheck, checkers: readonly MemberIndex[]): void {
    assert(this.#offer === undefined, 'batches take turns');
    const { group, log } = this.#leader;
    const { executed, writeSet } = batch.run;
    const writes = writeSet.encode();
    const { items, repeated } = writes;
    const marker = this.#leader.replies.newAttempt();
    const replies = encodeReplies(executed, { itemBytes: items.length, marker, writes });
    this.#offer = { batch, writes, marker, checkers, withdrawal: undefined };
    for (const proposal of executed) proposal.markLogged(proposal.hasWritten);
    const position = positionOfEntry(writes, group);
    batch.receipts.noteLogged(position);
    log.offer({ position, items, replies, repeated }, check, checkers);
  }

  /** `entry` is what the leader has logged. Without an acceptor, it withdraws the offer. */
  noteDecided(entry: LogEntry, acceptor: MemberIndex | undefined): void {
    const offer = this.#offer;
    assert(offer !== undefined && offer.withdrawal === undefined, 'an offer is decided once');
    const { counters, group, log } = this.#leader;
    log.retained.add(entry);
    if (acceptor === undefined) {
      offer.withdrawal = entry;
      counters.reruns.refused += 1;
      this.#batchesToSkip = BATCHES_AFTER_WITHDRAWAL;
      return;
    }
    const { batch, checkers, marker, writes } = offer;
    this.#offer = undefined;
    batch.receipts.noteChecked([group.raft.self, ...checkers, acceptor]);
    batch.markLogged();
    this.#logged.noteLogged(batch, writes, marker);
  }

  /** Returns the batch of a withdrawn offer, once no leader can commit its entry. */
  takeWithdrawn(): Batch | undefined {
    const offer = this.#offer;
    if (offer?.withdrawal === undefined) return undefined;
    if (this.#leader.group.raft.committed < offer.withdrawal.position) return undefined;
    this.#offer = undefined;
    for (const proposal of offer.batch.run.executed) proposal.markWithdrawn();
    return offer.batch;
  }

  /** At the end of the leadership, leaves an offered batch to the reply look-up, and returns it. */
  close(): Batch | undefined {
    const offer = this.#offer;
    this.#offer = undefined;
    if (offer !== undefined) this.#logged.awaitResults(offer.batch, offer.marker);
    return offer?.batch;
  }
}
