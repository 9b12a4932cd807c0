// Clients that write and read a cluster until they are stopped, and check every answer with the
// ledger. Each key has one writer. A writer sends batches of pipelined commands to its nodes in
// turn, so that successive writes of a key may have different coordinators.
//
// Errors are recorded with the node that the client asked, because tests allow them through some
// nodes only.

import { randomInt } from 'node:crypto';
import { messageOf } from '../../src/base/errors.ts';
import { ReplyError, type RespValue } from '../../src/client/reply-parser.ts';
import type { RespConnection } from '../../src/client/resp-connection.ts';
import type { RunningCluster, RunningNode } from './cluster-fixture.ts';
import type { Attempt, Fate, Ledger } from './ledger.ts';

export interface Complaint {
  /** Index of the node. */
  readonly node: number;
  /** GET, SET or DEL; CONNECT if no connection could be opened. */
  readonly command: string;
  readonly text: string;
}

export interface LoadOptions {
  readonly cluster: RunningCluster;
  readonly ledger: Ledger;
  /** For each writer, the nodes that it uses in turn. */
  readonly writers: readonly (readonly number[])[];
  /** For each reader, its node. */
  readonly readers?: readonly number[];
  readonly keysPerWriter?: number;
  /** Prefix of the keys, for several loads with one ledger. */
  readonly prefix?: string;
}

const BATCH = 16;
const KEYS_PER_WRITER = 64;
/** Longer than any request may take, so that the node decides about timeouts and not the client. */
export const PATIENT = { timeoutMs: 60_000 } as const;
/** Error codes which promise that nothing was written. */
const REFUSALS = ['NOREPLICAS', 'LOADING'];

export class Load {
  /** Requests that got an error or no answer. */
  readonly complaints: Complaint[] = [];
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
  async more(acknowledged: number): Promise<void> {
    const allEnded = this.#running.then(() => {
      throw new Error(`all clients have ended: ${JSON.stringify(this.complaints.slice(-3))}`);
    });
    await Promise.race([this.#options.ledger.more(acknowledged), allEnded]);
  }

  /** Resolves when every client has the answers to its last requests. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#running;
  }

  /** Errors of requests to these nodes. */
  complaintsOf(...nodes: readonly number[]): Complaint[] {
    return this.complaints.filter(({ node }) => nodes.includes(node));
  }

  /**
   * A writer with one node ends when its connection breaks; a writer with several continues on the
   * others.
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
    }
    await Promise.all([...connections.values()].map((connection) => connection.close()));
  }

  /** Returns whether the connection is still usable. */
  async #writeBatch(
    node: number,
    connection: RespConnection,
    keys: ReadonlySet<string>,
  ): Promise<boolean> {
    const { ledger } = this.#options;
    let isGood = true;
    const write = async (attempt: Attempt) => {
      const { reply, failure } = await answerTo(connection, attempt.words);
      const fate = failure === undefined ? fateOf(reply) : 'open';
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
    }
    await connection?.close();
  }

  async #readOne(node: number, connection: RespConnection, key: string): Promise<boolean> {
    const { ledger } = this.#options;
    const from = ledger.lastAcknowledged(key);
    const { reply, failure } = await answerTo(connection, ['GET', key]);
    const text = failure ?? (reply instanceof ReplyError ? reply.text : undefined);
    if (text !== undefined) this.complaints.push({ node, command: 'GET', text });
    else {
      this.reads += 1;
      const mistake = ledger.wrong(key, from, reply as Buffer | null);
      if (mistake !== undefined) this.wrongReads.push(`through n${node + 1}: ${mistake}`);
    }
    return failure === undefined;
  }

  async #connect(node: number): Promise<RespConnection | undefined> {
    const { nodes } = this.#options.cluster;
    try {
      return await (nodes[node] as RunningNode).connect(PATIENT);
    } catch (error) {
      this.complaints.push({ node, command: 'CONNECT', text: messageOf(error) });
      return undefined;
    }
  }
}

/** Reads all keys of the ledger through one node, and returns what is wrong with the answers. */
export async function mistakesThrough(
  cluster: RunningCluster,
  node: number,
  ledger: Ledger,
): Promise<string[]> {
  const connection = await cluster.connect(node, PATIENT);
  const check = async (key: string) => {
    const reply = await connection.send('GET', key);
    if (reply instanceof ReplyError) return `${key}: ${reply.text}`;
    return ledger.wrong(key, ledger.lastAcknowledged(key), reply as Buffer | null);
  };
  const wrong = await Promise.all(ledger.keys.map(check));
  await connection.close();
  return wrong.filter((each) => each !== undefined);
}

async function answerTo(
  connection: RespConnection,
  words: readonly string[],
): Promise<{ readonly reply?: RespValue; readonly failure?: string }> {
  try {
    return { reply: await connection.send(...words) };
  } catch (error) {
    return { failure: messageOf(error) };
  }
}

/** DEL answers 0 if there was nothing to delete: then nothing was written. */
function fateOf(reply: RespValue | undefined): Fate {
  if (reply === 'OK' || reply === 1) return 'acknowledged';
  if (reply === 0) return 'refused';
  return reply instanceof ReplyError && REFUSALS.includes(reply.word) ? 'refused' : 'open';
}

function keyAt(keys: readonly string[], index: number): string {
  return keys[index % keys.length] as string;
}
