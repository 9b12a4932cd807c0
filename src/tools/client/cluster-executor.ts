// Runs operations on the cluster at once. Most share the connection to their node; a command that
// blocks gets a connection to itself, so that it delays no other call.

import type { Cluster } from './cluster.ts';
import {
  type BlockingOperation,
  type Executor,
  isScript,
  type Operation,
  type Word,
} from './executor.ts';
import type { Lease } from './node-pool.ts';
import { ReplyError, type RespValue } from './reply-parser.ts';
import type { RespConnection } from './resp-connection.ts';

/** A long wait is split into commands of this length, so that a node that hangs is noticed. */
const WAIT_SLICE_MS = 5_000;
/** The commands that any replica serves as well as the owner of the key does. */
const PLAIN_COMMANDS = new Set<Word | undefined>(['GET', 'KV.GET']);

/** The clusters for which the user is known to have the permission for MULTI and EXEC. */
const transactionChecks = new WeakMap<Cluster, Promise<unknown>>();

export class ClusterExecutor implements Executor {
  readonly isQueued = false;
  readonly #cluster: Cluster;
  readonly #signal: AbortSignal | undefined;

  /** `signal` applies to the operations that have no signal of their own. */
  constructor(cluster: Cluster, signal?: AbortSignal) {
    this.#cluster = cluster;
    this.#signal = signal;
  }

  async run<T>(build: () => Operation<T>): Promise<T> {
    const operation = build();
    const { key, words, isRepeatable: isRead, signal = this.#signal } = operation;
    if (operation.mayBlock) {
      const reply = await this.#block({ key, words, isRead, signal, waitMs: undefined });
      if (reply === null) signal?.throwIfAborted();
      return operation.parse(reply);
    }
    const isPlain = PLAIN_COMMANDS.has(words[0]);
    const request = { key, words, isRead, isPlain, isScript: isScript(words), signal };
    return operation.parse(await this.#cluster.send(request));
  }

  async wait<T>(build: () => BlockingOperation<T>): Promise<T | undefined> {
    const operation = build();
    const { key, isRepeatable: isRead, signal = this.#signal } = operation;
    const endMs = performance.now() + operation.waitMs;
    do {
      const waitMs = Math.max(1, Math.min(WAIT_SLICE_MS, Math.ceil(endMs - performance.now())));
      const reply = await this.#block({
        key,
        words: operation.wordsFor(waitMs),
        isRead,
        signal,
        waitMs,
      });
      if (reply !== null) return operation.parse(reply);
      signal?.throwIfAborted();
    } while (performance.now() < endMs);
    return undefined;
  }

  /** Runs commands between MULTI and EXEC. Some of the replies may be errors. */
  async runAtomically(
    key: Buffer | undefined,
    commands: readonly (readonly Word[])[],
    signal: AbortSignal | undefined,
  ): Promise<readonly RespValue[]> {
    await checkTransactionsAllowed(this.#cluster);
    const exchange = (connection: RespConnection) => sendTransaction(connection, commands);
    const request = { key, words: ['EXEC'], isRead: false, signal, exchange };
    return (await this.#cluster.send(request)) as readonly RespValue[];
  }

  /**
   * Sends a blocking command. When the signal is aborted or the node is about to stop, the node is
   * asked to reply at once, so the caller gets either an element or null.
   */
  #block(request: {
    readonly key: Buffer | undefined;
    readonly words: readonly Word[];
    readonly isRead: boolean;
    readonly signal: AbortSignal | undefined;
    /** Undefined if the command has a limit that is not known here, and must not be cut short. */
    readonly waitMs: number | undefined;
  }): Promise<RespValue> {
    const { words, signal, waitMs } = request;
    const { timeoutMs } = this.#cluster.options;
    const exchangeAlone = async (lease: Lease) => {
      const { connection } = lease;
      let isInterrupted = false;
      const interrupt = () => {
        isInterrupted = true;
        connection.finish(timeoutMs);
      };
      try {
        if (signal?.aborted) return null;
        if (waitMs !== undefined) lease.onPush = interrupt;
        signal?.addEventListener('abort', interrupt);
        connection.setTimeout(waitMs === undefined ? 0 : waitMs + timeoutMs);
        return await connection.sendWords(words);
      } finally {
        signal?.removeEventListener('abort', interrupt);
        if (isInterrupted) void connection.close();
        else lease.release();
      }
    };
    return this.#cluster.send({ ...request, exchangeAlone });
  }
}

/**
 * Runs an empty transaction before the first real one. The commands of a transaction are sent
 * without waiting for the reply to MULTI, so they would run one by one if MULTI were denied.
 */
export function checkTransactionsAllowed(cluster: Cluster): Promise<unknown> {
  const known = transactionChecks.get(cluster);
  if (known !== undefined) return known;
  const exchangeAlone = async (lease: Lease) => {
    const reply = await sendTransaction(lease.connection, []);
    lease.release();
    return reply;
  };
  const request = { key: undefined, words: ['EXEC'], isRead: true };
  const check = cluster.send({ ...request, exchangeAlone });
  transactionChecks.set(cluster, check);
  check.catch(() => transactionChecks.delete(cluster));
  return check;
}

/**
 * Sends a transaction in one piece. Resolves with the reply to EXEC, or with the reason for which a
 * command was not queued.
 */
export async function sendTransaction(
  connection: RespConnection,
  commands: readonly (readonly Word[])[],
): Promise<RespValue> {
  const all = [['MULTI'], ...commands, ['EXEC']];
  const replies = await Promise.all(all.map((words) => connection.sendWords(words)));
  const [opened] = replies;
  if (opened instanceof ReplyError && commands.length > 0) {
    const why = `MULTI was refused, so the commands may have run one by one: ${opened.text}`;
    return new ReplyError(`ERR ${why} [INDETERMINATE]`);
  }
  return replies.find((reply) => reply instanceof ReplyError) ?? (replies.at(-1) as RespValue);
}
