// Sends the same generated commands to a reference server and to ours, over sockets: alone, in
// pipelines, in transactions and in scripts, with RESP2 and RESP3. After each round it compares the
// replies, the keyspace events, and the type, content and expiry of every key.

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { seedsFrom } from '../support/inputs/test-repeats.ts';
import { NodeStore } from '../support/server/test-node-store.ts';
import { startTestServer } from '../support/server/test-resp-server.ts';
import { isAvailable, requires } from '../support/tools.ts';
import { Choices, flatten, type Phrase } from './test-choices.ts';
import { isIntendedDifference } from './test-intended-differences.ts';
import { type Normalizer, sortTables, unordered, unorderedPairs } from './test-normalizers.ts';
import { TestRedisServer } from './test-redis-server.ts';
import {
  formatWire,
  itemsOf,
  textOf,
  type Wire,
  WireClient,
  type Words,
} from './test-wire-client.ts';

/** The commands of one data type or topic. */
export interface Family {
  readonly name: string;
  /** All keys that the commands use. */
  readonly keys: readonly string[];
  /** Commands that run first, and again whenever the data is reset. They are compared too. */
  readonly setup?: readonly Words[];
  /** Returns one command, valid or invalid. It must not block for long. */
  generate(choices: Choices): Phrase;
  /** By upper-case command name: removes the unspecified parts of a reply. */
  readonly normalizers?: Readonly<Record<string, Normalizer>>;
  /**
   * Returns true for a command that changes its keys at random, such as SPOP. It ends its round,
   * and the data is reset instead of compared.
   */
  diverges?(words: Words): boolean;
  /** Set if the reference server has other errors than Redis, so no command may be malformed. */
  readonly isNeverDamaged?: boolean;
}

/** Collections follow the current servers; the commands on strings follow Redis 7.0. */
type Reference = 'redis7' | 'redis8' | 'valkey9';

const PROTOCOLS = ['2', '3'] as const;
const MODES = ['alone', 'alone', 'pipeline', 'transaction', 'script'] as const;
type Mode = (typeof MODES)[number];
const ROUND_COMMANDS_MAX = 6;
/** The data is reset this often on average, so that missing keys stay common. */
const ROUNDS_PER_RESET = 60;
const ROUNDS_PER_PROTOCOL = 5;
/** One command in this many loses, gains or repeats a word. */
const COMMANDS_PER_DAMAGE = 25;
const REPORTS_MAX = 12;
const SHOWN_CHARACTERS_MAX = 400;
const RESP2_SCRIPTS = ['return redis.pcall(unpack(ARGV))', 'return redis.call(unpack(ARGV))'];
/** Its maps and sets are in the order of a Lua table, and only RESP3 shows which these are. */
const RESP3_SCRIPT = 'redis.setresp(3) return redis.pcall(unpack(ARGV))';
/** These commands write their keys concurrently. */
const UNORDERED_EVENTS = /^(del|unlink|mset)/i;

const CONTENT_READS: Readonly<Record<string, readonly [Words, Normalizer?]>> = {
  string: [['GET']],
  list: [['LRANGE', '0', '-1']],
  set: [['SMEMBERS'], unordered],
  hash: [['HGETALL'], unorderedPairs],
  zset: [['ZRANGE', '0', '-1', 'WITHSCORES']],
  stream: [['XRANGE', '-', '+']],
};

/** The connections to one of the two servers. */
class Side {
  readonly client: WireClient;
  readonly #listener: WireClient;

  constructor(port: number) {
    this.client = new WireClient(port);
    this.#listener = new WireClient(port);
  }

  async open(): Promise<void> {
    await this.client.call('CONFIG', 'SET', 'notify-keyspace-events', 'EAn');
    await this.#listener.call('PSUBSCRIBE', '__keyevent@*');
  }

  /** Returns the events since the last call. Expiry events are left out: their time is open. */
  async takeEvents(): Promise<string[]> {
    await this.client.call('PUBLISH', '__keyevent@end', '');
    const events: string[] = [];
    while (true) {
      const [, , channel, key] = itemsOf(await this.#listener.next()).map(textOf);
      if (channel === '__keyevent@end') return events;
      if (!channel?.endsWith(':expired')) events.push(`${channel?.slice(11)} ${key}`);
    }
  }

  /** Returns a line for each key, with its type, content and whether it expires. */
  async describe(keys: readonly string[]): Promise<string[]> {
    const types = (await this.client.send(keys.map((key) => ['TYPE', key]))).map(textOf);
    const lines = keys.map(async (key, at) => {
      const [[name, ...rest] = [], normalize] = CONTENT_READS[types[at] as string] ?? [];
      if (name === undefined) return `${key}: ${types[at]}`;
      const [content = '', ttl] = await this.client.send([
        [name, key, ...rest],
        ['TTL', key],
      ]);
      const expiry = ttl === ':-1' ? '' : ' (expires)';
      return `${key}: ${types[at]}${expiry} ${formatWire(normalize?.(content, []) ?? content)}`;
    });
    return await Promise.all(lines);
  }

  /** Runs the commands, and returns a reply for each. */
  async run(commands: readonly Words[], mode: Mode, script: string): Promise<readonly Wire[]> {
    const { client } = this;
    if (mode === 'script')
      return client.send(commands.map((each) => ['EVAL', script, '0', ...each]));
    if (mode !== 'transaction') return client.send(commands);
    const [, ...queued] = await client.send([['MULTI'], ...commands, ['EXEC']]);
    const result = queued.pop() as Wire;
    return typeof result === 'string' ? [...queued, result] : result.items;
  }

  close(): void {
    this.client.close();
    this.#listener.close();
  }
}

export class Comparison {
  readonly #store: NodeStore;
  readonly #ours: Side;
  readonly #theirs: Side;
  readonly #stop: () => Promise<unknown>;
  /** The keys of redis-server after the previous round, for reports. */
  #lastState: readonly string[] = [];

  private constructor(store: NodeStore, ports: [number, number], stop: () => Promise<unknown>) {
    this.#store = store;
    this.#ours = new Side(ports[0]);
    this.#theirs = new Side(ports[1]);
    this.#stop = stop;
  }

  static async start(reference: Reference): Promise<Comparison> {
    const store = new NodeStore();
    store.nowMs = Date.now();
    const redis = await TestRedisServer.start(
      undefined,
      ['--enable-debug-command', 'yes'],
      reference,
    );
    const kvorum = await startTestServer({ store: await store.open() });
    const port = Number(kvorum.address.split(':')[1]);
    const stop = () => Promise.all([redis.stop(), kvorum.close()]);
    const comparison = new Comparison(store, [port, redis.port], stop);
    await comparison.both((side) => side.open());
    return comparison;
  }

  /** Runs `action` on our server and on redis-server, and returns the results in this order. */
  both<Result>(action: (side: Side) => Promise<Result>): Promise<[Result, Result]> {
    this.#store.nowMs = Date.now();
    return Promise.all([action(this.#ours), action(this.#theirs)]);
  }

  /** Runs about `count` commands of a family, and returns a report of each difference. */
  async compare(family: Family, { seed, count }: { seed: number; count: number }) {
    const choices = new Choices(seed);
    const reports = new Map<string, string>();
    let needsReset = true;
    let protocol = '2';
    for (let sent = 0; sent < count && reports.size < REPORTS_MAX; ) {
      if (needsReset || choices.oneIn(ROUNDS_PER_PROTOCOL)) {
        protocol = choices.pick(PROTOCOLS);
        await this.both((side) => side.client.call('HELLO', protocol));
      }
      if (needsReset) await this.both((side) => side.client.call('FLUSHALL'));
      const mode = needsReset ? 'pipeline' : choices.pick(MODES);
      const commands = needsReset ? (family.setup ?? []) : generateRound(family, choices, mode);
      const script = choices.pick([...RESP2_SCRIPTS, ...(protocol === '3' ? [RESP3_SCRIPT] : [])]);
      const found = await this.#compareRound(family, commands, { mode, script });
      if (typeof found === 'object') {
        const how = `RESP${protocol}, ${mode === 'script' ? script : mode}`;
        if (!reports.has(found.topic)) reports.set(found.topic, `${found.text}\n  (${how})`);
        if (needsReset) break;
      }
      needsReset = found !== 'equal' || choices.oneIn(ROUNDS_PER_RESET);
      sent += Math.max(1, commands.length);
    }
    return [...reports.values()];
  }

  async #compareRound(
    family: Family,
    commands: readonly Words[],
    { mode, script }: { mode: Mode; script: string },
  ): Promise<'equal' | 'diverged' | Difference> {
    const earlier = this.#lastState;
    const replies = await this.both((side) => side.run(commands, mode, script));
    const events = await this.both((side) => side.takeEvents());
    const states = await this.both((side) => side.describe(family.keys));
    this.#lastState = states[1];
    const report = (topic: string, shown: readonly Words[], [ours, theirs]: readonly string[]) => {
      const used = earlier.filter((line) => shown.flat().some((key) => line.startsWith(`${key}:`)));
      const sent = shown.map((words) => `> ${JSON.stringify(words)}`);
      const lines = [topic, ...used, ...sent, `ours  ${ours}`, `redis ${theirs}`];
      return { topic, text: lines.map((line) => line.slice(0, SHOWN_CHARACTERS_MAX)).join('\n  ') };
    };
    for (let at = 0; at < Math.max(replies[0].length, replies[1].length); at++) {
      const words = commands[at] ?? ['EXEC'];
      const name = (words[0] as string).toUpperCase();
      const normalize = family.normalizers?.[name] ?? ((reply: Wire) => reply);
      const [ours = '', theirs = ''] = replies.map((all) => {
        const reply = normalizeReply(all[at] ?? 'missing', words, normalize);
        return formatWire(mode === 'script' && script === RESP3_SCRIPT ? sortTables(reply) : reply);
      });
      if (ours === theirs) continue;
      if (isIntendedDifference({ words, ours, theirs })) return 'diverged';
      return report(`reply of ${name}`, commands.slice(0, at + 1), [ours, theirs]);
    }
    if (commands.some((words) => family.diverges?.(words))) return 'diverged';
    const names = commands.length === 1 ? `${commands[0]?.[0]}` : 'several commands';
    const at = states[0].findIndex((line, index) => line !== states[1][index]);
    if (at >= 0)
      return report(
        `data after ${names}`,
        commands,
        states.map((all) => `${all[at]}`),
      );
    // Pipelined commands on different keys run concurrently.
    const isConcurrent = mode === 'pipeline' || mode === 'script';
    const isOrdered =
      (!isConcurrent || commands.length === 1) &&
      !commands.some(([name = '']) => UNORDERED_EVENTS.test(name));
    const [ours = '', theirs = ''] = events.map(
      (all) => `events ${(isOrdered ? all : all.toSorted()).join(', ')}`,
    );
    if (ours === theirs || commands.some((words) => isIntendedDifference({ words, ours, theirs })))
      return 'equal';
    return report(`events of ${names}`, commands, [ours, theirs]);
  }

  async stop(): Promise<void> {
    await this.both(async (side) => side.close());
    await this.#stop();
  }
}

interface Difference {
  /** Only the first difference of a topic is reported. */
  readonly topic: string;
  readonly text: string;
}

function normalizeReply(reply: Wire, words: Words, normalize: Normalizer): Wire {
  if (typeof reply !== 'string') return normalize(reply, words);
  // Valkey leaves the digest of a script out of its errors, and the word Redis.
  if (reply.startsWith('-')) return reply.replace(/(?<=script: )\w{40}, |(?<=calling )Redis /g, '');
  return reply === '+QUEUED' ? reply : normalize(reply, words);
}

function generateRound(family: Family, choices: Choices, mode: Mode): Words[] {
  const count = mode === 'alone' ? 1 : 1 + choices.below(ROUND_COMMANDS_MAX);
  const commands: Words[] = [];
  while (commands.length < count) {
    const words = flatten(family.generate(choices));
    const isDamaged = choices.oneIn(COMMANDS_PER_DAMAGE) && !family.isNeverDamaged;
    commands.push(isDamaged ? damage(words, choices) : words);
    if (family.diverges?.(commands.at(-1) as Words)) break;
  }
  return commands;
}

/** Drops, repeats or adds a word at the end, or changes the case of the command's name. */
function damage(words: Words, choices: Choices): Words {
  const [name = '', ...rest] = words;
  return choices.pick([
    [name, ...rest.slice(0, -1)],
    [name, ...rest.slice(0, -2)],
    [...words, ...rest.slice(-2)],
    [...words, 'extra'],
    [name.toLowerCase(), ...rest],
  ]);
}

/** Registers a test for each family and seed. The tests of one call share the two servers. */
export function compareFamilies(
  families: readonly Family[],
  commandsPerSeed: number,
  reference: Reference = 'valkey9',
): void {
  let comparison: Comparison;
  before(async () => {
    if (isAvailable(reference)) comparison = await Comparison.start(reference);
  });
  after(() => comparison?.stop());
  for (const family of families) {
    for (const seed of seedsFrom(1, 1)) {
      test(`${family.name}: as ${reference}, seed ${seed}`, requires(reference), async () => {
        const reports = await comparison.compare(family, { seed, count: commandsPerSeed });
        assert.ok(reports.length === 0, `\n${reports.join('\n\n')}`);
      });
    }
  }
}
