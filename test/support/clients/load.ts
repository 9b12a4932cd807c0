// Clients that write to and read from a cluster until they are stopped, and check every reply
// against the ledger. Each key has one writer. A writer sends batches of pipelined commands to its
// nodes in turn, so that successive writes of a key may have different coordinators.
//
// Each error is recorded with the node that received the request, because tests tolerate errors
// only from some nodes.

import { randomInt } from 'node:crypto';
import { messageOf } from '../../../src/base/errors.ts';
import { ReplyError, type RespValue } from '../../../src/tools/client/reply-parser.ts';
import type { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import type { ReachableCluster } from '../test-cluster.ts';
import type { Attempt, Ledger, WriteOutcome } from './ledger.ts';

export interface RequestFailure {
  /** Index of the node. */
  readonly node: number;
  /** GET, SET or DEL; CONNECT if no connection could be opened. */
  readonly command: string;
  readonly text: string;
}

export interface LoadOptions {
  readonly cluster: ReachableCluster;
  readonly ledger: Ledger;
  /** For each writer, the nodes that it uses in turn. */
  readonly writers: readonly (readonly number[])[];
  /** For each reader, its node. */
  readonly readers?: readonly number[];
  readonly keysPerWriter?: number;
  /** Key prefix, which lets several loads share one ledger. */
  readonly prefix?: string;
}

const BATCH = 16;
const KEYS_PER_WRITER = 64;
/**
 * A client timeout longer than any request may take, so that requests time out on the node and not
 * in the client.
 */
export const LONG_TIMEOUT = { timeoutMs: 60_000 } as const;
/** Error codes which promise that nothing was written. */
const REFUSALS = ['NOREPLICAS', 'LOADING'];

export class Load {
  /** Requests that got an error or no reply. */
  readonly complaints: RequestFailure[] = [];
  /** Reads with a result that the ledger does not allow. */
  readonly wrongReads: string[] = [];
  reads = 0;
  readonly #options: LoadOptions;
  readonly #keys: readonly (readonly string[])[];
  readonly #running: Promise<unknown>;
  #isStopping = false;

  constructor(options: LoadOptions) {
    this.#options = options;
    const { writers, readers = [], keysPerWriter = KEYS_PER_WRITER, prefix = '' } = options;
    this.#keys = writers.map((_, writer) => {
      return Array.from({ length: keysPerWriter }, (_, i) => `${prefix}w${writer}-k${i}`);
    });
    const writing = writers.map((nodes, writer) => this.#write(nodes, this.#keys[writer] ?? []));
    this.#running = Promise.all([...writing, ...readers.map((node) => this.#read(node))]);
  }

  /** Resolves when `acknowledged` more writes have succeeded; rejects if all clients have ended. */
  async waitForMoreWrites(acknowledged: number): Promise<void> {
    const allEnded = this.#running.then(() => {
      throw new Error(`all clients have stopped: ${JSON.stringify(this.complaints.slice(-3))}`);
    });
    await Promise.race([this.#options.ledger.waitForMoreWrites(acknowledged), allEnded]);
  }

  /**
   * Stops the clients, and resolves when every client has received the replies to its last
   * requests.
   */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#options.ledger.pace.hurryUntil(this.#running);
  }

  /** Returns the errors of requests that were sent to these nodes. */
  failuresOn(...nodes: readonly number[]): RequestFailure[] {
    return this.complaints.filter(({ node }) => nodes.includes(node));
  }

  /**
   * A writer with one node ends when its connection breaks; a writer with several nodes continues
   * on the remaining nodes.
   */
  async #write(nodes: readonly number[], keys: readonly string[]): Promise<void> {
    const connections = new Map<number, RespConnection>();
    for (let turn = 0; !this.#isStopping; turn++) {
      const node = nodes[turn % nodes.length] as number;
      const connection = connections.get(node) ?? (await this.#connect(node));
      if (connection === undefined && nodes.length === 1) return;
      if (connection === undefined) continue;
      connections.set(node, connection);
      const batch = Array.from({ length: BATCH }, (_, i) => keyAt(keys, turn * BATCH + i));
      if (!(await this.#writeBatch(node, connection, new Set(batch)))) connections.delete(node);
      await this.#options.ledger.pace.pause();
    }
    await Promise.all([...connections.values()].map((connection) => connection.close()));
  }

  /** Writes one batch of keys and returns whether the connection is still usable. */
  async #writeBatch(
    node: number,
    connection: RespConnection,
    keys: ReadonlySet<string>,
  ): Promise<boolean> {
    const { ledger } = this.#options;
    let isGood = true;
    const write = async (attempt: Attempt) => {
      const { reply, failure } = await trySend(connection, attempt.words);
      const fate = failure === undefined ? outcomeOf(reply) : 'open';
      ledger.settle(attempt, fate);
      const text = failure ?? (reply instanceof ReplyError ? reply.text : undefined);
      const [command = ''] = attempt.words;
      if (text !== undefined) this.complaints.push({ node, command, text });
      if (failure !== undefined) isGood = false;
    };
    await Promise.all([...keys].map((key) => write(ledger.begin(key))));
    return isGood;
  }

  async #read(node: number): Promise<void> {
    const keys = this.#keys.flat();
    const connection = await this.#connect(node);
    while (!this.#isStopping && connection !== undefined) {
      const chosen = Array.from({ length: BATCH }, () => keyAt(keys, randomInt(keys.length)));
      const isGood = await Promise.all(chosen.map((key) => this.#readOne(node, connection, key)));
      if (isGood.includes(false)) break;
      await this.#options.ledger.pace.pause();
    }
    await connection?.close();
  }

  async #readOne(node: number, connection: RespConnection, key: string): Promise<boolean> {
    const { ledger } = this.#options;
    const from = ledger.lastAcknowledged(key);
    const { reply, failure } = await trySend(connection, ['GET', key]);
    const text = failure ?? (reply instanceof ReplyError ? reply.text : undefined);
    if (text !== undefined) this.complaints.push({ node, command: 'GET', text });
    else {
      this.reads += 1;
      const mistake = ledger.checkRead(key, from, reply as Buffer | null);
      if (mistake !== undefined) this.wrongReads.push(`through n${node + 1}: ${mistake}`);
    }
    return failure === undefined;
  }

  async #connect(node: number): Promise<RespConnection | undefined> {
    try {
      return await this.#options.cluster.connect(node, LONG_TIMEOUT);
    } catch (error) {
      this.complaints.push({ node, command: 'CONNECT', text: messageOf(error) });
      return undefined;
    }
  }
}

/**
 * Reads all keys of the ledger through one node, and returns a description of each invalid result.
 */
export async function findWrongReads(
  cluster: ReachableCluster,
  node: number,
  ledger: Ledger,
): Promise<string[]> {
  const connection = await cluster.connect(node, LONG_TIMEOUT);
  const check = async (key: string) => {
    const reply = await connection.send('GET', key);
    if (reply instanceof ReplyError) return `${key}: ${reply.text}`;
    return ledger.checkRead(key, ledger.lastAcknowledged(key), reply as Buffer | null);
  };
  const wrong = await Promise.all(ledger.keys.map(check));
  await connection.close();
  return wrong.filter((each) => each !== undefined);
}

async function trySend(
  connection: RespConnection,
  words: readonly string[],
): Promise<{ readonly reply?: RespValue; readonly failure?: string }> {
  try {
    return { reply: await connection.send(...words) };
  } catch (error) {
    return { failure: messageOf(error) };
  }
}

/**
 * Classifies a write by its reply. DEL returns 0 if the key did not exist, in which case nothing
 * was written.
 */
function outcomeOf(reply: RespValue | undefined): WriteOutcome {
  if (reply === 'OK' || reply === 1) return 'acknowledged';
  if (reply === 0) return 'refused';
  return reply instanceof ReplyError && REFUSALS.includes(reply.word) ? 'refused' : 'open';
}

function keyAt(keys: readonly string[], index: number): string {
  return keys[index % keys.length] as string;
}
