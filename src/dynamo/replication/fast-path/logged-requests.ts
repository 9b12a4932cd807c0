// Passes the fast-path requests that need a leader to the replicated log, without a promise for
// each write: the deletes, and everything in linearizable keyspaces. The log batches them itself,
// so their prepared replies are placeholders.

import type { KeySpan } from '../../../parts/storage/engine.ts';
import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type {
  Change,
  Failure,
  GetRequest,
  PreparedReplies,
  WriteOutcome,
} from '../../protocol/request.ts';
import type { BatchDependencies } from './batch-dependencies.ts';
import { NO_CONTEXT, NO_DOT, NO_RECEIPT } from './forwarded-requests.ts';

export class LoggedRequests {
  readonly #dependencies: BatchDependencies;
  /** The deliveries of the outcomes that the log has reported in its current step. */
  #due: (() => void)[] = [];

  constructor(dependencies: BatchDependencies) {
    this.#dependencies = dependencies;
  }

  /** Implements FastPathRequests.get(). */
  get(keyspace: Keyspace, key: KeySpan, replies: PreparedReplies): boolean {
    if (!this.#mayServe(keyspace, key, replies)) return false;
    const request = { keyspace: key.keyspace, key: Buffer.from(key.view()), stream: replies };
    void this.#read(request, replies, replies.expectMissing(EMPTY_VECTOR, NO_RECEIPT, false, true));
    return true;
  }

  /** Implements FastPathRequests.put() and delete(). The log keeps the value of `change`. */
  write(keyspace: Keyspace, key: KeySpan, change: Change, replies: PreparedReplies): boolean {
    const { context, coordinator, meters } = this.#dependencies;
    if (!this.#mayServe(keyspace, key, replies)) return false;
    const stream = keyspace.isLinearizable ? replies : undefined;
    const { issuer } = replies;
    const request = {
      keyspace: key.keyspace,
      key: Buffer.from(key.view()),
      change,
      stream,
      issuer,
    };
    const number = replies.expectWritten(NO_RECEIPT, NO_DOT, NO_CONTEXT);
    const bytes = change.kind === 'put' ? change.value.length : 0;
    const startMs = context.clock.monotonicMs();
    const onOutcome = (outcome: WriteOutcome | Failure) => {
      this.#deliver(() => {
        meters.puts.end(outcome.kind === 'failed' ? 'error' : outcome.kind, 1, bytes, startMs);
        replies.correct(number, outcome);
      });
    };
    meters.puts.begin(bytes);
    try {
      coordinator.proposeWrite(request, onOutcome);
    } catch (error) {
      onOutcome({ kind: 'failed', error });
    }
    return true;
  }

  /** A client that follows redirections is never sent from one primary to another. */
  #mayServe(keyspace: Keyspace, { slot }: KeySpan, { mayForward }: PreparedReplies): boolean {
    const { view } = this.#dependencies.context;
    return mayForward || view.primaries(keyspace, slot).includes(view.self);
  }

  async #read(request: GetRequest, replies: PreparedReplies, number: number): Promise<void> {
    const { context, coordinator, meters } = this.#dependencies;
    const startMs = context.clock.monotonicMs();
    const ranges = replies.rangesOf?.(number);
    meters.gets.begin(0);
    // A reply must not be corrected before the caller knows its number, even after an error.
    const start = async () => await coordinator.get({ ...request, ranges });
    const outcome = await start().catch((error) => ({ kind: 'failed', error }) as const);
    meters.gets.end(outcome.kind === 'failed' ? 'error' : outcome.kind, 1, 0, startMs);
    replies.correct(number, outcome);
  }

  /**
   * Delivers an outcome after the current step of the log, together with all others of that step,
   * because a connection then starts its next commands.
   */
  #deliver(delivery: () => void): void {
    if (this.#due.push(delivery) > 1) return;
    void Promise.resolve().then(() => {
      const due = this.#due;
      this.#due = [];
      for (const each of due) each();
    });
  }
}
