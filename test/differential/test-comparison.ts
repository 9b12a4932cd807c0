// Sends the same generated commands to a reference server and to the shared cluster: alone, in
// pipelines, in transactions and in scripts, with RESP2 and RESP3. After each round it compares the
// replies, the keyspace events, and the type, content and expiry of every key.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { isThorough, seedsFrom } from '../support/inputs/test-repeats.ts';
import type { ShapedCluster } from '../support/shapes/shaped-cluster.ts';
import { ACTIVE_ACTIVE_DATABASE, GATHERED_DATABASE } from '../support/shapes/shared-cluster.ts';
import { requires } from '../support/tools.ts';
import { Choices, flatten, type Phrase } from './test-choices.ts';
import { EVENT_PATTERN, takeEvents, UNORDERED_EVENTS } from './test-event-comparison.ts';
import { isIntendedDifference } from './test-intended-differences.ts';
import { type Normalizer, sortTables, unordered, unorderedPairs } from './test-normalizers.ts';
import type { Reference } from './test-redis-server.ts';
import { type Servers, useServers } from './test-server-pair.ts';
import { formatWire, textOf, type Wire, WireClient, type Words } from './test-wire-client.ts';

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
  /** Whether it runs in an active-active database too. By default, only before a release. */
  readonly runsActiveActive?: boolean;
}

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
/** The rounds use this many connections to one address in turn, as an application's pool does. */
const POOL_SIZE = 3;
const ROUNDS_PER_FLUSH = 60;
/** Outside the release suite, a family is shortened to a third, but not below this length. */
const SHORTENED_COMMANDS_MIN = 125;

const CONTENT_READS: Readonly<Record<string, readonly [Words, Normalizer?]>> = {
  string: [['GET']],
  list: [['LRANGE', '0', '-1']],
  set: [['SMEMBERS'], unordered],
  hash: [['HGETALL'], unorderedPairs],
  zset: [['ZRANGE', '0', '-1', 'WITHSCORES']],
  stream: [['XRANGE', '-', '+']],
};

/** The second database is in one replica group on every shape. */
const ORDINARY_DATABASES = [0, GATHERED_DATABASE];

interface Run {
  readonly seed: number;
  readonly count: number;
  /** Each database gets an equal part of the commands. */
  readonly databases?: readonly number[];
}

/** How the commands of a round are sent. */
interface Round {
  readonly mode: Mode;
  readonly script: string;
  readonly database: number;
}

/** The connections to one of the two servers. */
class Side {
  readonly #pool: WireClient[];
  readonly #listener: WireClient;

  constructor({ port, listenerPort }: { port: number; listenerPort: number }) {
    this.#pool = Array.from({ length: POOL_SIZE }, () => new WireClient(port));
    this.#listener = new WireClient(listenerPort);
  }

  get client(): WireClient {
    return this.#pool[0] as WireClient;
  }

  async open(): Promise<void> {
    await this.client.call('CONFIG', 'SET', 'notify-keyspace-events', 'EAn');
    await this.#listener.call('PSUBSCRIBE', EVENT_PATTERN);
  }

  useNextConnection(): void {
    this.#pool.push(this.#pool.shift() as WireClient);
  }

  callOnAllConnections(...words: Words): Promise<Wire[]> {
    return Promise.all(this.#pool.map((client) => client.call(...words)));
  }

  takeEvents(): Promise<string[]> {
    return takeEvents(this.client, this.#listener);
  }

  async readTypes(keys: readonly string[]): Promise<string[]> {
    return (await this.client.send(keys.map((key) => ['TYPE', key]))).map(textOf);
  }

  /**
   * Returns a line for each key, with its type, content and whether it expires. The expected types
   * select the commands, so that one pipeline reads everything.
   */
  async describe(keys: readonly string[], expectedTypes: readonly string[]): Promise<string[]> {
    const reads = expectedTypes.map((type) => CONTENT_READS[type]);
    const commands = keys.flatMap((key, at) => {
      const [name, ...rest] = reads[at]?.[0] ?? [];
      if (name === undefined) return [['TYPE', key]];
      return [
        ['TYPE', key],
        [name, key, ...rest],
        ['TTL', key],
      ];
    });
    const replies = await this.client.send(commands);
    return keys.map((key, at) => {
      const [type, content, ttl] = replies.splice(0, reads[at] === undefined ? 1 : 3);
      if (content === undefined) return `${key}: ${textOf(type)}`;
      const normalize = reads[at]?.[1];
      const expiry = ttl === ':-1' ? '' : ' (expires)';
      return `${key}: ${textOf(type)}${expiry} ${formatWire(normalize?.(content, []) ?? content)}`;
    });
  }

  /** Runs the commands, and returns a reply for each. */
  async run(commands: readonly Words[], { mode, script }: Round): Promise<readonly Wire[]> {
    const { client } = this;
    if (mode === 'script')
      return client.send(commands.map((each) => ['EVAL', script, '0', ...each]));
    if (mode !== 'transaction') return client.send(commands);
    const [, ...queued] = await client.send([['MULTI'], ...commands, ['EXEC']]);
    const result = queued.pop() as Wire;
    return typeof result === 'string' ? [...queued, result] : result.items;
  }

  close(): void {
    for (const client of this.#pool) client.close();
    this.#listener.close();
  }
}

export class Comparison {
  readonly #cluster: ShapedCluster;
  readonly #ours: Side;
  readonly #theirs: Side;
  /** The keys of redis-server after the previous round, for reports. */
  #lastState: readonly string[] = [];

  private constructor({ cluster, redis }: Servers, endpoint: number) {
    const { port } = cluster.endpoint(endpoint);
    this.#cluster = cluster;
    this.#ours = new Side({ port, listenerPort: cluster.endpoint(endpoint + 1).port });
    this.#theirs = new Side({ port: redis.port, listenerPort: redis.port });
  }

  /** `endpoint` is the index of the cluster's endpoint that gets the commands. */
  static async start(t: TestContext, reference: Reference, endpoint = 0): Promise<Comparison> {
    const comparison = new Comparison(await useServers(t, reference), endpoint);
    t.after(() => comparison.both(async (side) => side.close()));
    await comparison.both((side) => side.open());
    return comparison;
  }

  /** Runs `action` on our server and on redis-server, and returns the results in this order. */
  both<Result>(action: (side: Side) => Promise<Result>): Promise<[Result, Result]> {
    return Promise.all([action(this.#ours), action(this.#theirs)]);
  }

  /** Runs about `count` commands of a family, and returns a report of each difference. */
  async compare(family: Family, { seed, count, databases = ORDINARY_DATABASES }: Run) {
    const choices = new Choices(seed);
    const reports = new Map<string, string>();
    let needsReset = true;
    let protocol = '2';
    let database = 0;
    for (let sent = 0, round = 0; sent < count && reports.size < REPORTS_MAX; round++) {
      const wanted = databases[Math.floor((sent / count) * databases.length)] as number;
      if (database !== wanted) {
        database = wanted;
        await this.both((side) => side.callOnAllConnections('SELECT', `${database}`));
        needsReset = true;
      }
      // The first flush follows the setup.
      if (round % ROUNDS_PER_FLUSH === 1) await this.#cluster.flushMemtables();
      if (needsReset || choices.oneIn(ROUNDS_PER_PROTOCOL)) {
        protocol = choices.pick(PROTOCOLS);
        await this.both((side) => side.callOnAllConnections('HELLO', protocol));
      }
      if (needsReset) await this.both((side) => side.client.call('FLUSHDB'));
      const mode = needsReset ? 'pipeline' : choices.pick(MODES);
      const commands = needsReset ? (family.setup ?? []) : generateRound(family, choices, mode);
      const script = choices.pick([...RESP2_SCRIPTS, ...(protocol === '3' ? [RESP3_SCRIPT] : [])]);
      const found = await this.#compareRound(family, commands, { mode, script, database });
      if (typeof found === 'object') {
        const how = `database ${database}, RESP${protocol}, ${mode === 'script' ? script : mode}`;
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
    round: Round,
  ): Promise<'equal' | 'diverged' | Difference> {
    const { mode, script } = round;
    const earlier = this.#lastState;
    const replies = [
      await this.#ours.run(commands, round),
      await this.#theirs.run(commands, round),
    ] as const;
    const events = await this.both((side) => side.takeEvents());
    await this.both(async (side) => side.useNextConnection());
    const keys = [...new Set(family.keys)];
    const types = await this.#theirs.readTypes(keys);
    const states = await this.both((side) => side.describe(keys, types));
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

/** Registers a test for each family and seed. */
export function compareFamilies(
  families: readonly Family[],
  commandsPerSeed: number,
  reference: Reference = 'valkey9',
): void {
  const shortened = Math.max(SHORTENED_COMMANDS_MIN, commandsPerSeed / 3);
  const count = isThorough ? commandsPerSeed : Math.min(commandsPerSeed, shortened);
  for (const [index, family] of families.entries()) {
    const register = (name: string, run: Run) => {
      test(`${name}: as ${reference}, seed ${run.seed}`, requires(reference), async (t) => {
        const comparison = await Comparison.start(t, reference, index + run.seed);
        const reports = await comparison.compare(family, run);
        assert.ok(reports.length === 0, `\n${reports.join('\n\n')}`);
      });
    };
    for (const seed of seedsFrom(1, 1)) register(family.name, { seed, count });
    if (family.runsActiveActive ?? isThorough) {
      const databases = [ACTIVE_ACTIVE_DATABASE];
      register(`${family.name}, active-active`, { seed: 1, count, databases });
    }
  }
}
