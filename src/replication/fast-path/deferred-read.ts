// A fast-path read whose local copy has to come from the device. The client gets a placeholder for
// the reply, so its later requests go on. When the copy has arrived, the read is tried again and
// joins the batch of that tick. The result then replaces the placeholder.
//
//   accepted ──► block ──► large value, if any ──► batch ──► outcome
//                  └── slow, unreadable or declined ──► coordinator
//
// A read waits for each of the two at most once, so it ends even if the cache forgets its block.

import type { ByteSpan } from '../../base/bytes.ts';
import { EMPTY_VECTOR, type VersionVector } from '../../causality/version-vector.ts';
import type {
  Failure,
  FoundCopy,
  GetOutcome,
  PreparedReplies,
  Receipt,
  WriteOutcome,
} from '../../protocol/request.ts';
import { KeySpan } from '../../storage/engine.ts';
import type { Stored } from '../../storage/engine-key.ts';
import type { PendingWrite } from '../quorum/deadline-sweep.ts';
import { DISK_SLOW_MS } from '../quorum/hedger.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import { foundOutcome, missingOutcome } from './batched-requests.ts';
import { NO_RECEIPT } from './remote-requests.ts';

/**
 * Maximum size of a value that the fast path reads from disk. Larger values take the general path,
 * which limits their memory and costs little beside their transfer.
 */
export const DISK_VALUE_BYTES_MAX = 64 * 1024;

/** Starts a read like FastPathRequests.get(), but only if this node coordinates its key. */
export type LocalRead = (key: KeySpan, replies: PreparedReplies) => boolean;

export class DeferredRead implements PreparedReplies, PendingWrite {
  readonly mayForward = false;
  /** The batch does not count this read in the metrics, because its latency began earlier. */
  readonly isForwarded = true;
  readonly valueBytesMax = DISK_VALUE_BYTES_MAX;
  readonly deadlineMs: number;
  /** The object that was read from a value file. */
  large: Stored | undefined;
  readonly #dependencies: BatchDependencies;
  readonly #read: LocalRead;
  readonly #key = new KeySpan();
  readonly #replies: PreparedReplies;
  readonly #startMs: number;
  /** The number of the placeholder among `#replies`. */
  #number = 0;
  #state: 'new' | 'block' | 'value' | 'batched' | 'unbatched' = 'new';
  #expected: GetOutcome | undefined;
  #isFinal = false;

  constructor(
    dependencies: BatchDependencies,
    read: LocalRead,
    key: KeySpan,
    replies: PreparedReplies,
  ) {
    this.#dependencies = dependencies;
    this.#read = read;
    this.#key.of({ keyspace: key.keyspace, slot: key.slot, key: Buffer.from(key.view()) });
    this.#replies = replies;
    this.#startMs = dependencies.context.clock.monotonicMs();
    this.deadlineMs = this.#startMs + DISK_SLOW_MS;
  }

  /** Waits for the block of the key. Returns false if that would not help. */
  awaitBlock(): boolean {
    const { engine } = this.#dependencies.context;
    if (this.#state !== 'new' || !engine.load(this.#key, () => this.#resume())) return false;
    this.#wait('block');
    return true;
  }

  /** Waits for a large value, which `reading` reads. Call it only while `large` is undefined. */
  awaitValue(reading: Promise<Stored | undefined>): void {
    this.#wait('value');
    reading.then(
      (stored) => {
        this.large = stored;
        if (stored === undefined) this.giveUp();
        else this.#resume();
      },
      () => this.giveUp(),
    );
  }

  /** Has the coordinator read the key individually. It can do without a slow or failing disk. */
  giveUp(): void {
    if (this.#state === 'unbatched') return;
    this.#state = 'unbatched';
    this.#dependencies.coordinator.ownDisk.delete(this);
    this.#dependencies.counters.unbatched.key += 1;
    if (this.#replies.takeBack === undefined) {
      void this.#readIndividually();
      return;
    }
    this.#dependencies.meters.gets.end('forwarded', 1, 0, this.#startMs);
    this.#replies.takeBack(this.#number);
  }

  expectValue(found: FoundCopy, receipt: Receipt, isFinal: boolean): number {
    return this.#expect(foundOutcome(found, receipt), isFinal);
  }

  expectMissing(context: VersionVector | ByteSpan, receipt: Receipt, isFinal: boolean): number {
    return this.#expect(missingOutcome(context, receipt), isFinal);
  }

  expectWritten(): number {
    throw new Error('a read writes nothing');
  }

  confirm(): void {
    this.#end(this.#expected as GetOutcome);
  }

  correct(_: number, outcome: GetOutcome | WriteOutcome | Failure): void {
    this.#end(outcome as GetOutcome | Failure);
  }

  #wait(state: 'block' | 'value'): void {
    if (this.#state === 'new') {
      const { coordinator, meters } = this.#dependencies;
      meters.gets.begin(0);
      coordinator.ownDisk.add(this);
      this.#number = this.#replies.expectMissing(EMPTY_VECTOR, NO_RECEIPT, false, true);
    }
    this.#state = state;
  }

  /** Tries the read again with all of its checks, because anything may have changed meanwhile. */
  #resume(): void {
    if (this.#state === 'unbatched') return;
    try {
      if (!this.#read(this.#key, this)) this.giveUp();
    } catch (error) {
      if (this.#state === 'batched') throw error;
      // The coordinator reports the error, for example that the keyspace was dropped.
      this.giveUp();
    }
    if (this.#isFinal) this.confirm();
  }

  #expect(outcome: GetOutcome, isFinal: boolean): number {
    this.#state = 'batched';
    this.#dependencies.coordinator.ownDisk.delete(this);
    this.#expected = outcome;
    this.#isFinal = isFinal;
    return 0;
  }

  rangesOf() {
    return this.#replies.rangesOf?.(this.#number);
  }

  async #readIndividually(): Promise<void> {
    const { context, coordinator, openPuts } = this.#dependencies;
    const key = this.#key;
    let outcome: GetOutcome | Failure;
    try {
      // The client may have sent a put of the key before this read.
      if (openPuts.mayBeOpen(key)) {
        await openPuts.whenFinal(context.engine.lastSequence(), key);
      }
      const ranges = this.rangesOf();
      outcome = await coordinator.get({ keyspace: key.keyspace, key: key.bytes, ranges });
    } catch (error) {
      outcome = { kind: 'failed', error };
    }
    this.#end(outcome);
  }

  #end(outcome: GetOutcome | Failure): void {
    const replies = this.#replies;
    const kind = outcome.kind === 'failed' ? 'error' : outcome.kind;
    this.#dependencies.meters.gets.end(
      replies.isForwarded ? 'forwarded' : kind,
      1,
      0,
      this.#startMs,
    );
    replies.correct(this.#number, outcome);
  }
}
