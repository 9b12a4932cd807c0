// Transactions, and optimistic transactions with WATCH.
//
// The function of a transaction only queues commands, so that they can be sent in one piece on a
// shared connection. WATCH is state of a connection, so watch() takes a connection for itself.

import { badOption, KvorumError } from '../../base/errors.ts';
import { checkArray, checkBytes, checkInteger, rejectUnknownOptions } from './argument-checks.ts';
import { abortable, type Cluster } from './cluster.ts';
import { checkTransactionsAllowed, sendTransaction } from './cluster-executor.ts';
import { Commands } from './commands.ts';
import { ContentionError, conflictError } from './contention-error.ts';
import { ATTEMPTS_MAX, backOff, type Executor, type Operation, type Word } from './executor.ts';
import { type Failure, failureOf, failureOfConnection, mayRetry } from './failure.ts';
import type { CancelSignal } from './kv-reply.ts';
import type { Lease } from './node-pool.ts';
import { ReplyError, type RespValue } from './reply-parser.ts';
import type { Key } from './request-options.ts';

/** The results of the commands that the function of a transaction has returned. */
export type Results<Queued extends readonly unknown[]> = {
  -readonly [Index in keyof Queued]: Awaited<Queued[Index]>;
};

export interface WatchOptions {
  /** Maximum number of attempts if other clients write to the keys concurrently. Default: 20. */
  readonly attemptsMax?: number;
  readonly signal?: CancelSignal;
}

/** What the function of watch() may do: read, and then run one transaction. */
export interface WatchView extends Commands {
  /** Like the client's transaction(), but only if no watched key has changed. */
  transaction<const Queued extends readonly unknown[]>(
    queue: (tx: Commands) => Queued,
  ): Promise<Results<Queued>>;
}

type Commit = (
  key: Buffer | undefined,
  commands: readonly (readonly Word[])[],
) => Promise<readonly RespValue[]>;

/** Collects the operations of a transaction. */
class QueueExecutor implements Executor {
  readonly isQueued = true;
  readonly commands: (readonly Word[])[] = [];
  key: Buffer | undefined;
  /** The errors of operations that could not be queued. */
  readonly errors: unknown[] = [];
  readonly #result = Promise.withResolvers<readonly RespValue[]>();
  #isSealed = false;

  constructor() {
    this.#result.promise.catch(ignore);
  }

  run<T>(build: () => Operation<T>): Promise<T> {
    const result = this.#queue(build);
    // The transaction reports every failure, so the caller need not look at this promise.
    if (!this.#isSealed) result.catch(ignore);
    return result;
  }

  wait<T>(): Promise<T> {
    return this.run(() => {
      throw badOption('a command cannot wait inside a transaction', 'Remove waitMs.');
    });
  }

  /** Rejects further operations, and passes the outcome on to the queued operations. */
  seal(outcome: Promise<readonly RespValue[]>): void {
    this.#isSealed = true;
    outcome.then(this.#result.resolve, this.#result.reject);
  }

  async #queue<T>(build: () => Operation<T>): Promise<T> {
    if (this.#isSealed) throw badOption('the transaction has ended', 'Use the client instead.');
    const index = this.commands.length;
    let operation: Operation<T>;
    try {
      operation = build();
    } catch (error) {
      this.errors.push(error);
      throw error;
    }
    this.key ??= operation.key;
    this.commands.push(operation.words);
    return operation.parse((await this.#result.promise)[index] ?? null);
  }
}

/** @internal */
export async function runTransaction<Queued extends readonly unknown[]>(
  queue: (tx: Commands) => Queued,
  commit: Commit,
): Promise<Results<Queued>> {
  const executor = new QueueExecutor();
  let queued: readonly unknown[] = [];
  const execute = async () => {
    const returned: unknown = queue(new Commands(executor));
    for (const each of [returned].flat()) if (each instanceof Promise) each.catch(ignore);
    if (!Array.isArray(returned)) {
      const fix = 'Use (tx) => [tx.counter(key).increment(), …], without async and await.';
      throw badOption('the function of a transaction must return an array of its commands', fix);
    }
    queued = returned;
    if (executor.errors.length > 0) throw executor.errors[0];
    return throwFirstError(await commit(executor.key, executor.commands));
  };
  const outcome = execute();
  executor.seal(outcome);
  await outcome;
  return (await Promise.all(queued)) as Results<Queued>;
}

/** As in Redis, a command that fails while it runs does not undo the other commands. */
function throwFirstError(replies: readonly RespValue[]): readonly RespValue[] {
  const index = replies.findIndex((reply) => reply instanceof ReplyError);
  if (index < 0) return replies;
  const { code, message } = failureOf(replies[index] as ReplyError).error;
  const what = `command ${index + 1} of the transaction failed: ${message}`;
  throw new KvorumError(code, what, 'The other commands were applied. Correct this command.');
}

/** One attempt of watch(): the reads and the transaction on a connection that watches the keys. */
class WatchAttempt implements Executor {
  readonly isQueued = false;
  /** Set if nothing was written and the attempt should be repeated, with the reason. */
  retryReason: Error | undefined;
  readonly #lease: Lease;
  readonly #signal: AbortSignal | undefined;
  readonly #reads: Promise<unknown>[] = [];
  #stage: 'reading' | 'committing' | 'committed' | 'ended' = 'reading';

  constructor(lease: Lease, signal: AbortSignal | undefined) {
    this.#lease = lease;
    this.#signal = signal;
  }

  async run<T>(build: () => Operation<T>): Promise<T> {
    const operation = build();
    if (!operation.isRepeatable || operation.mayBlock) {
      const fix = 'Write inside view.transaction(). Mark a raw read with isIdempotent.';
      throw badOption('the view of watch() can only read, because it may be repeated', fix);
    }
    this.#checkIsReading();
    const reading = this.#receive(this.#lease.connection.sendWords(operation.words), true);
    this.#reads.push(reading);
    return operation.parse(await reading);
  }

  async wait<T>(): Promise<T> {
    throw badOption('a command cannot wait inside watch()', 'Remove waitMs.');
  }

  readonly commit: Commit = async (_, commands) => {
    // A read that failed after the commit would make the attempt look as if it could be repeated.
    while (this.#reads.length > 0) await Promise.allSettled(this.#reads.splice(0));
    this.#checkIsReading();
    const { connection } = this.#lease;
    this.#stage = 'committing';
    // A connection that is already closed sends nothing, so the attempt may then be repeated.
    const isUnsent = !connection.isOpen;
    const replies = await this.#receive(sendTransaction(connection, commands), isUnsent);
    if (this.#stage === 'committing') this.#stage = 'committed';
    if (replies !== null) return replies as readonly RespValue[];
    this.retryReason = conflictError(1);
    throw this.retryReason;
  };

  end(): void {
    const { connection, release } = this.#lease;
    if (this.#stage === 'committed') release();
    else if (this.#stage === 'committing') void connection.close();
    else {
      const reuse = (reply: RespValue) => (reply === 'OK' ? release() : connection.close());
      connection.send('UNWATCH').then(reuse, ignore);
    }
    this.#stage = 'ended';
  }

  #checkIsReading(): void {
    if (this.retryReason !== undefined) throw this.retryReason;
    this.#signal?.throwIfAborted();
    if (this.#stage === 'reading') return;
    throw badOption('the view of watch() ends with its transaction', 'Use the client instead.');
  }

  async #receive(sending: Promise<RespValue>, isRepeatable: boolean): Promise<RespValue> {
    const fail = (failure: Failure): never => {
      if (mayRetry(failure, isRepeatable)) this.retryReason = failure.error;
      throw failure.error;
    };
    const replying = sending.catch((error) => fail(failureOfConnection(error, true)));
    const reply = await abortable(replying, this.#signal);
    return reply instanceof ReplyError ? fail(failureOf(reply)) : reply;
  }
}

/** @internal */
export async function runWatched<Result>(
  cluster: Cluster,
  watched: { readonly keys: readonly Key[]; readonly options: WatchOptions },
  work: (view: WatchView) => Result | Promise<Result>,
): Promise<Result> {
  const { options } = watched;
  rejectUnknownOptions(options, ['attemptsMax', 'signal']);
  const attemptsMax = checkInteger('attemptsMax', options.attemptsMax ?? ATTEMPTS_MAX, 1);
  const keys = checkArray('keys', watched.keys).map((key) => checkBytes('key', key));
  await checkTransactionsAllowed(cluster);
  for (let count = 1; ; count++) {
    const attempt = new WatchAttempt(
      await watchKeys(cluster, keys, options.signal),
      options.signal,
    );
    const view: WatchView = Object.assign(new Commands(attempt), {
      transaction: <Queued extends readonly unknown[]>(queue: (tx: Commands) => Queued) => {
        return runTransaction(queue, attempt.commit);
      },
    });
    try {
      const result = await work(view);
      if (attempt.retryReason === undefined) return result;
    } catch (error) {
      if (attempt.retryReason === undefined) throw error;
    } finally {
      attempt.end();
    }
    const reason = attempt.retryReason;
    if (count === attemptsMax)
      throw reason instanceof ContentionError ? conflictError(count) : reason;
    await backOff(count, options.signal);
  }
}

async function watchKeys(
  cluster: Cluster,
  keys: readonly Buffer[],
  signal: AbortSignal | undefined,
): Promise<Lease> {
  const words = ['WATCH', ...keys];
  let watching: Lease | undefined;
  const exchangeAlone = async (lease: Lease) => {
    const reply = await lease.connection.sendWords(words);
    if (reply instanceof ReplyError) void lease.connection.close();
    else watching = lease;
    return reply;
  };
  await cluster.send({ key: keys[0], words, isRead: true, signal, exchangeAlone });
  return watching as Lease;
}

function ignore(): void {}
