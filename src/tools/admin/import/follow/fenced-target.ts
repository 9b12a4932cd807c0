// Commits transactions to the cluster exactly once, and only while no other importer has taken
// over.
//
// Each keyspace of the copy has a hash, the _fence_, with the id of the last transaction:
//
//   WATCH fence │ HGETALL fence │ MULTI │ commands │ HSET fence commit ID │ EXEC
//
// After an unknown outcome, the fence shows whether the transaction has committed. If it is still
// on its way, WATCH lets only one of the two attempts commit. The fence does not show whether a
// command within the transaction has failed. So if the replies are lost, an idempotent transaction
// is repeated, and any other transaction needs a new snapshot.

import { randomUUID } from 'node:crypto';
import { badOption, messageOf } from '../../../../base/errors.ts';
import { SerialQueue } from '../../../../base/serial-queue.ts';
import { sendTransaction } from '../../../client/cluster-executor.ts';
import { failureOf } from '../../../client/failure.ts';
import type { Lease } from '../../../client/node-pool.ts';
import { ReplyError, type RespValue } from '../../../client/reply-parser.ts';
import type { RespConnection } from '../../../client/resp-connection.ts';
import { retry } from '../../retry.ts';
import type { ImportTarget } from '../target/import-target.ts';
import { isTransient, RETRY_PAUSE_MS, SnapshotNeeded } from './interruptions.ts';
import { describeCommand, type Words } from './translate-command.ts';

export const FENCE_KEY = Buffer.from('{kvorum-import}:follower');
export const CUTOVER_KEY = Buffer.from('{kvorum-import}:cutover');

/** In the forms that an importer sends, any sequence of these commands is idempotent. */
const IDEMPOTENT_COMMANDS = new Set(['set', 'mset', 'restore', 'pexpireat', 'del', 'unlink']);

export function isOwnKey(key: Buffer): boolean {
  return key.equals(FENCE_KEY) || key.equals(CUTOVER_KEY);
}

export interface Fence {
  /** The id of the importer's process, and the number of its transaction. */
  readonly commit?: string;
  readonly source?: string;
  /** The names of the function libraries that came from the source, separated by spaces. */
  readonly libraries?: string;
  /** The time of a load whose batches may be on their way. */
  readonly load?: string;
}

export function parseHash(reply: RespValue): Record<string, string | undefined> {
  const fields = [...(reply as ReadonlyMap<string, Buffer>)];
  return Object.fromEntries(fields.map(([name, value]) => [name, String(value)]));
}

export async function readFence(target: ImportTarget, keyspace: string): Promise<Fence> {
  const request = { key: FENCE_KEY, words: ['HGETALL', FENCE_KEY], isRead: true };
  return parseHash(await target.send(keyspace, request));
}

interface FenceOptions {
  /** Ends the retries. */
  readonly signal: AbortSignal;
  onNote(text: string): void;
}

interface Attempt {
  readonly commands: readonly Words[];
  /** The commit ids in the fence before and after the transaction; undefined without a fence. */
  readonly before: string | undefined;
  readonly after: string | undefined;
}

export class FencedTarget {
  readonly clients: ImportTarget;
  readonly #options: FenceOptions;
  readonly #owner = randomUUID();
  readonly #queue = new SerialQueue();
  /** Maps each claimed keyspace to the commit id that its fence must have. */
  readonly #commits = new Map<string, string | undefined>();
  #count = 0;
  #isWaiting = false;

  constructor(clients: ImportTarget, options: FenceOptions) {
    this.clients = clients;
    this.#options = options;
  }

  get keyspaces(): string[] {
    return [...this.#commits.keys()];
  }

  has(keyspace: string): boolean {
    return this.#commits.has(keyspace);
  }

  /** Takes over a keyspace, unless its fence has changed since it was read. */
  async claim(keyspace: string, found: Fence, source: string): Promise<void> {
    this.#commits.set(keyspace, found.commit);
    await this.commit(keyspace, [['HSET', FENCE_KEY, 'source', source]]);
  }

  /** Returns the replies. Rejects if a command has failed, or may have failed. */
  commit(keyspace: string, commands: readonly Words[]): Promise<readonly RespValue[]> {
    return this.#queue.run(async () => {
      do {
        const after = `${this.#owner}:${++this.#count}`;
        const all = [...commands, ['HSET', FENCE_KEY, 'commit', after]];
        const before = this.#commits.get(keyspace);
        const replies = await this.#transact(keyspace, { commands: all, before, after });
        this.#commits.set(keyspace, after);
        if (replies !== undefined) {
          throwFailedCommand(all, replies);
          return replies;
        }
      } while (commands.every(isIdempotent));
      throw new SnapshotNeeded('a reply of the cluster was lost, and may have reported an error');
    });
  }

  /** Commits the last commands for a keyspace, and deletes its fence. */
  release(keyspace: string, last: readonly Words[]): Promise<void> {
    return this.#queue.run(async () => {
      const commands = [...last, ['DEL', FENCE_KEY]];
      const before = this.#commits.get(keyspace);
      await this.#transact(keyspace, { commands, before, after: undefined });
      this.#commits.delete(keyspace);
    });
  }

  /** SWAPDB can be neither part of a transaction nor repeated. It also swaps the fences. */
  async swap(first: string, second: string): Promise<void> {
    await this.commit(first, []);
    await this.#queue.run(async () => {
      try {
        await this.clients.sendToAny({ words: ['SWAPDB', first, second], isRead: false });
      } catch (error) {
        throw new SnapshotNeeded(`SWAPDB ${first} ${second} has failed (${messageOf(error)})`);
      }
      const firstCommit = this.#commits.get(first);
      this.#commits.set(first, this.#commits.get(second)).set(second, firstCommit);
    });
  }

  read(keyspace: string, words: Words): Promise<RespValue> {
    const key = Buffer.isBuffer(words[1]) ? words[1] : undefined;
    return this.retry(() => this.clients.send(keyspace, { key, words, isRead: true }));
  }

  /** Repeats an idempotent operation for as long as the cluster is unavailable. */
  async retry<Result>(operation: () => Promise<Result>): Promise<Result> {
    const result = await retry(operation, (error) => {
      if (!isTransient(error) || this.#options.signal.aborted) return undefined;
      if (!this.#isWaiting) this.#options.onNote(`Waiting for the cluster: ${messageOf(error)}.`);
      this.#isWaiting = true;
      return RETRY_PAUSE_MS;
    });
    this.#isWaiting = false;
    return result;
  }

  /** Returns undefined if the transaction has committed, but its replies were lost. */
  async #transact(keyspace: string, attempt: Attempt): Promise<readonly RespValue[] | undefined> {
    const exchangeAlone = async (lease: Lease) => {
      const reply = await sendAttempt(lease.connection, attempt);
      // Only an EXEC that has run is certain to leave the connection without state.
      if (Array.isArray(reply)) lease.release();
      else await lease.connection.close();
      return reply;
    };
    // The fence makes the request as repeatable as a read.
    const request = { key: FENCE_KEY, words: ['EXEC'], isRead: true, exchangeAlone };
    while (true) {
      const reply = await this.retry(() => this.clients.send(keyspace, request));
      if (Array.isArray(reply)) return reply;
      if (reply === null) continue;
      const { commit } = parseHash(reply);
      if (commit === attempt.after) return undefined;
      if (!commit?.startsWith(this.#owner)) {
        throw badOption(
          `another import has taken over keyspace ${keyspace}, or a client has flushed it`,
          'Run one importer for a keyspace, and let no client write to it before the cutover.',
        );
      }
      this.#commits.set(keyspace, commit);
      throw new SnapshotNeeded(`keyspace ${keyspace} was swapped or restored`);
    }
  }
}

/** Returns the reply to EXEC, an error, or the fence if it is not as expected. */
async function sendAttempt(connection: RespConnection, attempt: Attempt): Promise<RespValue> {
  // Without the right to use MULTI, the commands would run one by one. So its reply is awaited.
  const opening = [['MULTI'], ['DISCARD'], ['WATCH', FENCE_KEY], ['HGETALL', FENCE_KEY]];
  const replies = await Promise.all(opening.map((words) => connection.sendWords(words)));
  const refusal = replies.find((reply) => reply instanceof ReplyError);
  if (refusal !== undefined) return refusal;
  const fence = replies.at(-1) as RespValue;
  if (parseHash(fence).commit !== attempt.before) return fence;
  return await sendTransaction(connection, attempt.commands);
}

function isIdempotent([name, key]: Words): boolean {
  if (Buffer.isBuffer(key) && isOwnKey(key)) return true;
  return IDEMPOTENT_COMMANDS.has(String(name).toLowerCase());
}

function throwFailedCommand(commands: readonly Words[], replies: readonly RespValue[]): void {
  const index = replies.findIndex((reply) => reply instanceof ReplyError);
  if (index < 0) return;
  const { message } = failureOf(replies[index] as ReplyError).error;
  throw badOption(
    `${describeCommand(commands[index] as Words)} has succeeded on the source, but not in the ` +
      `cluster: ${message}`,
    'Let no client write to the cluster before the cutover. Start again to load a new snapshot.',
  );
}
