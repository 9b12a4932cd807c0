// Every batched read takes a copy, has R primaries confirm its version, and otherwise falls back.
//
//   a replica (local-reads.ts)     its own copy          get-batch.ts  ─┬─► confirm()
//   other nodes (remote-reads.ts)  a kept or sent copy   remote-read.ts ┴─► onUnconfirmed()
//
// The read of a client falls back to the coordinator. A look at the head and the pages of a
// collection falls back to the leader (leader/replica-reads/).

import { uniteRanges } from '../../../../parts/datatypes/strings/excerpt.ts';
import type { KeySpan } from '../../../../parts/storage/engine.ts';
import type { Meters } from '../../../admission/request-meter.ts';
import { EMPTY_VECTOR } from '../../../causality/version-vector.ts';
import type { UnbatchedReason } from '../../../protocol/fast-path-counters.ts';
import type { Failure, GetOutcome, PreparedReplies } from '../../../protocol/request.ts';
import type { BatchDependencies } from '../batch-dependencies.ts';
import { NO_RECEIPT } from '../forwarded-requests.ts';

/** Waits for R primaries. `Result` is the number of a local copy, or a fetched copy. */
export interface Reader<Result> {
  confirm(result: Result): void;
  /** The primaries differ, cannot vouch for their copies, or do not respond. */
  onUnconfirmed(fallback: Fallback, number: number): void;
}

/** The read of a client whose reply is yet to be replaced. It holds a permit until it ends. */
export class ClientRead implements Reader<number> {
  readonly replies: PreparedReplies;
  readonly startMs: number;
  /** The number of the reply among `replies`. */
  number = 0;
  /** The outcome of the local copy, which waits for its confirmation. */
  expected: GetOutcome | undefined;
  readonly #meter: Meters['gets'];

  constructor({ gets }: Meters, replies: PreparedReplies, startMs: number) {
    this.#meter = gets;
    this.replies = replies;
    this.startMs = startMs;
  }

  /** Takes a permit, and gives the client a placeholder, so that its later requests go on. */
  begin(mayBeLarge = true): this {
    this.#meter.begin(0);
    this.number = this.replies.expectMissing(EMPTY_VECTOR, NO_RECEIPT, false, mayBeLarge);
    return this;
  }

  confirm(): void {
    this.end(this.expected as GetOutcome);
  }

  onUnconfirmed(fallback: Fallback): void {
    fallback.add(this);
  }

  end(outcome: GetOutcome | Failure): void {
    const kind = outcome.kind === 'failed' ? 'error' : outcome.kind;
    this.#meter.end(this.replies.isForwarded ? 'forwarded' : kind, 1, 0, this.startMs);
    this.replies.correct(this.number, outcome);
  }
}

interface FallbackOptions {
  /** It must stay valid until the last call of add(). */
  readonly key: KeySpan;
  readonly reason: UnbatchedReason;
  /** The latest local write that the reads may have followed. */
  readonly sequence: number;
  /** Whether the clients that limit the memory of their reads should take them back. */
  readonly mayBeLarge: boolean;
  /** Whether another primary has declined to confirm the local copy. */
  readonly isDiffering?: boolean;
}

/** One read by the coordinator, for the reads of a key that are added without a pause. */
export class Fallback {
  readonly #dependencies: BatchDependencies;
  readonly #options: FallbackOptions;
  readonly #reads: ClientRead[] = [];

  constructor(dependencies: BatchDependencies, options: FallbackOptions) {
    this.#dependencies = dependencies;
    this.#options = options;
  }

  add(read: ClientRead): void {
    const { counters, meters } = this.#dependencies;
    if (this.#options.isDiffering && read.replies.tryDrop?.(read.number)) {
      meters.gets.end('forwarded', 1, 0, read.startMs);
      return;
    }
    counters.unbatched[this.#options.reason] += 1;
    if (this.#options.mayBeLarge && read.replies.takeBack !== undefined) {
      meters.gets.end('forwarded', 1, 0, read.startMs);
      read.replies.takeBack(read.number);
    } else if (this.#reads.push(read) === 1) void this.#run();
  }

  async #run(): Promise<void> {
    const { coordinator, openPuts } = this.#dependencies;
    const { key, sequence } = this.#options;
    const request = { keyspace: key.keyspace, key: Buffer.from(key.view()) };
    let outcome: GetOutcome | Failure;
    try {
      await openPuts.whenFinal(sequence, key);
      const ranges = this.#reads.map(({ number, replies }) => replies.rangesOf?.(number));
      outcome = await coordinator.get({ ...request, ranges: uniteRanges(ranges) });
    } catch (error) {
      outcome = { kind: 'failed', error };
    }
    for (const read of this.#reads) read.end(outcome);
  }
}
