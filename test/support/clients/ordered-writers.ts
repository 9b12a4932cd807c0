// Lets cluster clients pipeline writes whose result shows their order, while a test changes the
// cluster. In a round, a client sets new strings twice and appends three elements to new
// lists. A connection to the first node then reads them.

import { deepEqual } from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { SLOT_COUNT } from '../../../src/base/ids.ts';
import { slotOf } from '../../../src/dynamo/ring/slot.ts';
import { ReplyError } from '../../../src/tools/client/reply-parser.ts';
import type { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import type { RunningCluster, RunningNode } from '../cluster-fixture.ts';
import { until } from '../until.ts';
import type { ConnectClient, PipeliningClient, Write } from './pipelining-clients.ts';

export interface WriterKind {
  readonly name: string;
  readonly connect: ConnectClient;
  /** The number of hash tags that the client writes in each round. */
  readonly tags: number;
}

interface Writer {
  readonly name: string;
  readonly tags: readonly string[];
  readonly client: PipeliningClient;
}

const UNAVAILABLE = /\[(OVERLOADED|NOT_ENOUGH_REPLICAS|INDETERMINATE)\]/;
const ROUNDS = { everyMs: 200, msMax: 180_000 };

export class OrderedWriters {
  /** The errors that the clients have reported, each with the name of its client. */
  readonly errors = new Set<string>();
  #writers: readonly Writer[];
  readonly #reader: RespConnection;
  #round = 0;

  private constructor(writers: readonly Writer[], reader: RespConnection) {
    this.#writers = writers;
    this.#reader = reader;
  }

  static async connect(t: TestContext, cluster: RunningCluster, kinds: readonly WriterKind[]) {
    const ports = cluster.nodes.map(({ port }) => port);
    const writers = kinds.map(async (kind) => {
      const client = await kind.connect(kind.name, ports);
      t.after(() => client.close());
      return { name: kind.name, tags: chooseTags(kind.tags), client };
    });
    const reader = await cluster.connect(0);
    t.after(() => reader.close());
    return new OrderedWriters(await Promise.all(writers), reader);
  }

  get rounds(): number {
    return this.#round;
  }

  /** The errors that are not a node's report of overload or of a missing leader or replica. */
  get routingErrors(): string[] {
    return [...this.errors].filter((error) => !UNAVAILABLE.test(error));
  }

  /** Ends the writes of the clients with matching names. */
  retire(names: RegExp): void {
    this.#writers = this.#writers.filter(({ name }) => !names.test(name));
  }

  async writeUntilNoneFails(): Promise<void> {
    await until('a round without errors', () => this.#writeInTurn(), ROUNDS);
  }

  async writeDuring<T>(change: Promise<T>): Promise<T> {
    let hasEnded = false;
    void Promise.allSettled([change]).then(() => {
      hasEnded = true;
    });
    await until('the change has ended', () => this.#writeInTurn().then(() => hasEnded), ROUNDS);
    return await change;
  }

  /** Writes until every client has sent a write to this node. */
  async writeUntilAllUse(node: RunningNode): Promise<void> {
    const connection = await node.connect();
    // A node lists only its own clients to a cluster client.
    await connection.send('READONLY');
    const users = new Set<string | undefined>();
    for (const writer of this.#writers) {
      const { name } = writer;
      const isUser = async () => {
        if (users.has(name)) return true;
        await this.#writeAndCheck(writer);
        const list = String(await connection.send('CLIENT', 'LIST'));
        for (const [, user] of list.matchAll(/ name=(\S+) .* cmd=(rpush|exec) /g)) users.add(user);
        return users.has(name);
      };
      await until(`${name} uses ${node.name}`, isUser, ROUNDS);
    }
    await connection.close();
  }

  async #writeInTurn(): Promise<boolean> {
    const results: boolean[] = [];
    for (const writer of this.#writers) results.push(await this.#writeAndCheck(writer));
    return results.every(Boolean);
  }

  /** Returns whether all writes have succeeded. Throws if a write was reordered or doubled. */
  async #writeAndCheck({ client, name, tags }: Writer): Promise<boolean> {
    this.#round += 1;
    const keys = tags.map((tag) => `{${tag}}:${name}:${this.#round}`);
    const errors = await client.send(keys.map(createWrites));
    for (const error of errors) this.errors.add(`${name}: ${error}`);
    const strings = await Promise.all(keys.map((key) => this.#read('GET', key)));
    const lists = await Promise.all(
      keys.map((key) => this.#read('LRANGE', `${key}:list`, '0', '-1')),
    );
    const wrong = keys.flatMap((key, at) => {
      const found = `${strings[at]} ${lists[at]}`;
      // A write that has failed may be missing.
      const expected = errors.length === 0 ? /^new 1,2,3$/ : / (1,?)?(2,?)?3?$/;
      return expected.test(found) ? [] : [`${key} is ${found}`];
    });
    deepEqual(wrong, []);
    return errors.length === 0;
  }

  async #read(...words: readonly string[]): Promise<string> {
    return await until(`a reply to ${words.join(' ')}`, async () => {
      const reply = await this.#reader.send(...words);
      return !(reply instanceof ReplyError) && String(reply);
    });
  }
}

/** Returns hash tags whose slots are evenly spaced, so that every node owns some of them. */
function chooseTags(count: number): string[] {
  const tags = new Map<number, string>();
  const spacing = Math.ceil(SLOT_COUNT / count);
  for (let number = 0; tags.size < SLOT_COUNT / spacing; number++) {
    const slot = slotOf(Buffer.from(`${number}`));
    if (slot % spacing === 0) tags.set(slot, `${number}`);
  }
  return [...tags.values()];
}

function createWrites(key: string): Write[] {
  const pushes = ['1', '2', '3'].map((element): Write => ['RPUSH', `${key}:list`, element]);
  return [['SET', key, 'old'], ['SET', key, 'new'], ...pushes];
}
