// Passes the fast-path requests that need a leader to the replicated log: deletes, and everything
// in linearizable keyspaces. The log batches them itself, so their prepared replies are
// placeholders.

import type { MaybePromise } from '../../base/maybe-promise.ts';
import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { Change, PreparedReplies } from '../../protocol/request.ts';
import type { KeySpan } from '../../storage/engine.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import { NO_CONTEXT, NO_DOT, NO_RECEIPT } from './plain-forwarder.ts';
import type { BatchMeter } from './put-batch.ts';

type Outcome = Exclude<Parameters<PreparedReplies['correct']>[1], { kind: 'failed' }>;

export class LoggedRequests {
  readonly #dependencies: BatchDependencies;

  constructor(dependencies: BatchDependencies) {
    this.#dependencies = dependencies;
  }

  /** Implements FastPathRequests.get(). */
  get(keyspace: Keyspace, key: KeySpan, replies: PreparedReplies): boolean {
    const { coordinator, meters } = this.#dependencies;
    if (!this.#mayServe(keyspace, key, replies)) return false;
    const request = { keyspace: key.keyspace, key: Buffer.from(key.view()), stream: replies };
    const number = replies.expectMissing(EMPTY_VECTOR, NO_RECEIPT, false, true);
    void this.#run({ replies, number, meter: meters.gets, bytes: 0 }, () =>
      coordinator.get(request),
    );
    return true;
  }

  /** Implements FastPathRequests.put() and delete(). `change` must have its own memory. */
  write(keyspace: Keyspace, key: KeySpan, change: Change, replies: PreparedReplies): boolean {
    const { coordinator, meters } = this.#dependencies;
    if (!this.#mayServe(keyspace, key, replies)) return false;
    const stream = keyspace.isLinearizable ? replies : undefined;
    const request = { keyspace: key.keyspace, key: Buffer.from(key.view()), change, stream };
    const number = replies.expectWritten(NO_RECEIPT, NO_DOT, NO_CONTEXT);
    const bytes = change.kind === 'put' ? change.value.length : 0;
    void this.#run({ replies, number, meter: meters.puts, bytes }, () =>
      coordinator.write(request),
    );
    return true;
  }

  /** A client that follows redirections is never sent from one primary to another. */
  #mayServe(keyspace: Keyspace, { slot }: KeySpan, { mayForward }: PreparedReplies): boolean {
    const { view } = this.#dependencies.context;
    return mayForward || view.primaries(keyspace, slot).includes(view.self);
  }

  async #run<Each extends Outcome>(
    { replies, number, meter, bytes }: PendingReply<Each['kind']>,
    request: () => MaybePromise<Each>,
  ): Promise<void> {
    const startMs = this.#dependencies.context.clock.monotonicMs();
    meter.begin(bytes);
    // A reply must not be corrected before the caller knows its number, even after an error.
    const start = async () => await request();
    const outcome = await start().catch((error) => ({ kind: 'failed', error }) as const);
    meter.end(outcome.kind === 'failed' ? 'error' : outcome.kind, 1, bytes, startMs);
    replies.correct(number, outcome);
  }
}

interface PendingReply<Kind extends string> {
  readonly replies: PreparedReplies;
  readonly number: number;
  readonly meter: BatchMeter<Kind>;
  readonly bytes: number;
}
