// The clients of one run of a case, at one size. They send its commands and check the replies.

import { type RedisClient, ReplyError, type Value } from '../cluster/redis-client.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';
import { readHandlerRuns } from './cost-meter.ts';
import { type Action, type Bindings, expand } from './sweep-case.ts';

/** The time in which a command blocks, and in which other nodes learn of a subscription. */
const SPREAD_MS = 20;

export class CaseRun {
  readonly #cluster: RedisCluster;
  readonly #bindings: Bindings;
  readonly #client: RedisClient;
  #other: RedisClient | undefined;
  #crowd: RedisClient[] | undefined;
  #lastReply: Value = null;
  /** The words of all replies and messages since the last check. */
  readonly #words = new Set<string>();
  readonly #errors = new Set<string>();

  constructor(cluster: RedisCluster, bindings: Bindings) {
    this.#cluster = cluster;
    this.#bindings = bindings;
    this.#client = this.#connect();
  }

  async perform(actions: readonly Action[]): Promise<void> {
    for (const action of actions) {
      await this.#perform(action);
      const isByOthers = ['other', 'clients', 'close'].includes(action.sender);
      if (isByOthers) await this.#cluster.world.sleep(SPREAD_MS);
    }
  }

  /** Sends the sequence of commands n times in one pipeline. */
  async alternate(actions: readonly Action[]): Promise<void> {
    const sequences = Array.from({ length: this.#bindings.size }, (_, at) => {
      return actions.map(({ template }) => this.#expand(template, at));
    });
    for (const reply of await this.#client.sendTogether(sequences.flat())) this.#receive(reply);
  }

  /** Returns the first of the expected words that no client has received. */
  findMissing(expected: readonly string[]): string | undefined {
    return expected.find((word) => {
      return !this.#words.has(word) && !this.#words.values().some((each) => matches(each, word));
    });
  }

  /** Throws unless the clients have received the expected words, and no other error. */
  checkReplies(expected: readonly string[]): void {
    for (const text of this.#errors) {
      if (!expected.some((word) => word !== '…' && matches(text, word))) throw new Error(text);
    }
    const missing = this.findMissing(expected);
    if (missing !== undefined) {
      const received = [...this.#words].join(' ').slice(0, 100);
      throw new Error(`expected ${missing.slice(0, 100)}, but received ${received}`);
    }
    this.#words.clear();
  }

  close(): void {
    this.#client.close();
    this.#closeOthers();
  }

  async #perform({ sender, template }: Action): Promise<void> {
    if (sender === 'close') return this.#closeOthers();
    if (sender === 'each') return this.alternate([{ sender, template }]);
    const replies = this.#findClients(sender).map(async (client, at) => {
      const reply = await client.send(...this.#expand(template, at));
      const isAbandoned = client.isClosed && sender.startsWith('waiter');
      if (!isAbandoned) this.#receive(reply);
    });
    if (!sender.startsWith('waiter')) await Promise.all(replies);
    else await this.#awaitBlocking(replies);
  }

  #expand(template: string, at: number): string[] {
    const words = expand(template, { ...this.#bindings, index: at + 1 });
    return words.map((word) => (word === '$reply' ? String(this.#lastReply) : word));
  }

  async #awaitBlocking(replies: readonly Promise<void>[]): Promise<void> {
    const waiting = this.#awaitIdleHandlers().then(() => true);
    const isBlocked = await Promise.race([waiting, ...replies]);
    if (!isBlocked) throw new Error(`a client did not block: ${this.#lastReply}`);
  }

  /** Many blocking commands reach their leaders in portions. Only the bystander keeps running. */
  async #awaitIdleHandlers(): Promise<void> {
    let runsBefore: number;
    do {
      runsBefore = readHandlerRuns();
      await this.#cluster.world.sleep(SPREAD_MS);
    } while (readHandlerRuns() > runsBefore + 1);
  }

  #findClients(sender: Action['sender']): RedisClient[] {
    if (sender === 'client') return [this.#client];
    if (sender === 'other' || sender === 'waiter') {
      this.#other ??= this.#connect();
      return [this.#other];
    }
    this.#crowd ??= Array.from({ length: this.#bindings.size }, () => this.#connect());
    return this.#crowd;
  }

  #connect(): RedisClient {
    const client = this.#cluster.connect('n1');
    client.onPush = (push) => this.#collectWords(push);
    return client;
  }

  #closeOthers(): void {
    this.#other?.close();
    for (const client of this.#crowd ?? []) client.close();
  }

  #receive(reply: Value): void {
    if (reply !== 'OK') this.#lastReply = reply;
    this.#collectWords(reply);
  }

  #collectWords(value: Value): void {
    if (value instanceof ReplyError) {
      this.#errors.add(value.text);
      this.#words.add(value.text);
    } else if (value === null || typeof value !== 'object') {
      this.#words.add(String(value ?? 'nil'));
    } else {
      const items: readonly Value[] = Array.isArray(value) ? value : Object.entries(value);
      if (items.length === 0) this.#words.add('empty');
      for (const item of items) this.#collectWords(item);
    }
  }
}

function matches(word: string, expected: string): boolean {
  return expected.endsWith('…') ? word.startsWith(expected.slice(0, -1)) : word === expected;
}
