// Writes or verifies any number of keys through several nodes concurrently, in pipelined batches.
// Writes that were rejected or lost with a connection are retried, so every key is eventually
// acknowledged. Connections to nodes that are down are retried periodically.

import { ReplyError, type RespValue } from '../../../src/tools/client/reply-parser.ts';
import { BatchConnection, type Command } from './batch-connection.ts';
import type { BulkKeys } from './bulk-keys.ts';

const BATCH = 128;
const CONNECTIONS_PER_PORT = 2;
/** Delay after a rejected request and between connection attempts. */
const PAUSE_MS = 100;
/** Number of consecutive errors after which a read counts as unanswered. */
const READ_ATTEMPTS = 20;

export interface LoadVerdict {
  /** Number of keys that had the correct value. */
  right: number;
  wrong: number;
  missing: number;
  unanswered: number;
  /** Examples of keys that failed verification. */
  readonly examples: string[];
}

export class BulkLoad {
  readonly #keys: BulkKeys;
  readonly #ports: readonly number[];
  /** Number of the next key to write. At `count` and above, it wraps around to the first key. */
  #next = 0;
  /** Keys that must be written again. */
  readonly #retryKeys: number[] = [];
  #batchesInFlight = 0;
  #acknowledged = 0;
  /** Number of errors by error code. Connection failures are counted as BROKEN. */
  readonly errors: Record<string, number> = {};
  /** While this is true, the load wraps around to the first key instead of finishing. */
  isHeldOpen = false;
  #isStopped = false;

  constructor(keys: BulkKeys, ports: readonly number[]) {
    this.#keys = keys;
    this.#ports = ports;
  }

  get acknowledged(): number {
    return this.#acknowledged;
  }

  /** Resolves when every key is acknowledged, or after stop(). */
  async write(): Promise<void> {
    const workers = this.#ports.flatMap((port) => Array(CONNECTIONS_PER_PORT).fill(port));
    await Promise.all(workers.map((port) => this.#writer(port)));
  }

  /** Stops the load. Otherwise write() waits forever for nodes that never restart. */
  stop(): void {
    this.#isStopped = true;
  }

  get #isDone(): boolean {
    if (this.#isStopped) return true;
    const hasMore = this.#next < this.#keys.count || this.isHeldOpen;
    return !hasMore && this.#retryKeys.length === 0 && this.#batchesInFlight === 0;
  }

  #nextBatch(): number[] {
    if (this.#retryKeys.length > 0) return this.#retryKeys.splice(0, BATCH);
    const { count } = this.#keys;
    const end = this.isHeldOpen ? this.#next + BATCH : Math.min(count, this.#next + BATCH);
    const batch: number[] = [];
    for (; this.#next < end; this.#next++) batch.push(this.#next % count);
    return batch;
  }

  async #writer(port: number): Promise<void> {
    let connection: BatchConnection | undefined;
    while (!this.#isDone) {
      connection ??= await BatchConnection.open(port).catch(() => undefined);
      const batch = connection === undefined ? [] : this.#nextBatch();
      if (connection === undefined || batch.length === 0) {
        await pause();
        continue;
      }
      if (!(await this.#writeBatch(connection, batch))) {
        connection.close();
        connection = undefined;
      }
    }
    connection?.close();
  }

  /** Writes one batch of keys and returns whether the connection is still usable. */
  async #writeBatch(connection: BatchConnection, batch: readonly number[]): Promise<boolean> {
    const commands = batch.map((n): Command => ['SET', this.#keys.key(n), this.#keys.value(n)]);
    this.#batchesInFlight += 1;
    try {
      const replies = await connection.sendBatch(commands);
      const refused = batch.filter((_, index) => !this.#checkReply(replies[index]));
      this.#retryKeys.push(...refused);
      this.#acknowledged += batch.length - refused.length;
      if (refused.length > 0) await pause();
      return true;
    } catch {
      this.#countError('BROKEN');
      this.#retryKeys.push(...batch);
      return false;
    } finally {
      this.#batchesInFlight -= 1;
    }
  }

  #checkReply(reply: RespValue | undefined): boolean {
    if (reply === 'OK') return true;
    this.#countError(reply instanceof ReplyError ? reply.word : String(reply));
    return false;
  }

  #countError(word: string): void {
    this.errors[word] = (this.errors[word] ?? 0) + 1;
  }
}

/** Reads every key through one node. `onProgress` receives the number of keys read so far. */
export async function verifyThrough(
  port: number,
  keys: BulkKeys,
  onProgress: (done: number) => void = () => undefined,
): Promise<LoadVerdict> {
  const verdict: LoadVerdict = { right: 0, wrong: 0, missing: 0, unanswered: 0, examples: [] };
  let next = 0;
  const reader = async () => {
    const connection = await BatchConnection.open(port);
    while (next < keys.count) {
      const from = next;
      next = Math.min(keys.count, next + BATCH);
      const batch = Array.from({ length: next - from }, (_, index) => from + index);
      await verifyBatch(connection, keys, batch, verdict);
      onProgress(next);
    }
    connection.close();
  };
  await Promise.all(Array.from({ length: CONNECTIONS_PER_PORT }, reader));
  return verdict;
}

async function verifyBatch(
  connection: BatchConnection,
  keys: BulkKeys,
  batch: readonly number[],
  verdict: LoadVerdict,
): Promise<void> {
  let remaining = batch;
  for (let attempt = 1; remaining.length > 0; attempt++) {
    const replies = await connection.sendBatch(remaining.map((n): Command => ['GET', keys.key(n)]));
    const isLast = attempt === READ_ATTEMPTS;
    remaining = remaining.filter(
      (n, index) => !recordReply(n, replies[index], keys, verdict, isLast),
    );
    if (remaining.length > 0) await pause();
  }
}

/** Records the reply for key `n` in the verdict. Returns false if the key must be read again. */
function recordReply(
  n: number,
  reply: RespValue | undefined,
  keys: BulkKeys,
  verdict: LoadVerdict,
  isLast: boolean,
): boolean {
  if (Buffer.isBuffer(reply) && keys.isCorrect(n, reply)) {
    verdict.right += 1;
    return true;
  }
  if (reply instanceof ReplyError && !isLast) return false;
  const kind = Buffer.isBuffer(reply) ? 'wrong' : reply === null ? 'missing' : 'unanswered';
  verdict[kind] += 1;
  const what = reply instanceof ReplyError ? reply.text : kind;
  if (verdict.examples.length < 10) verdict.examples.push(`${keys.key(n)}: ${what}`);
  return true;
}

function pause(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
}
