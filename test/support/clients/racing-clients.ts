// Runs the races of key-races.ts in turn until they are stopped, also while nodes fail. The clients
// connect only to nodes that stay up. A command that gets an error may still take effect.

import { deepEqual, ok } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { ReplyError, type RespValue } from '../../../src/tools/client/reply-parser.ts';
import type { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import type { RunningNode } from '../cluster-fixture.ts';
import type { Reply } from '../histories/history.ts';
import {
  END_OF_TIME,
  findAnomaly,
  type KeyHistory,
  type KeyOperation,
} from '../key-races/key-history.ts';
import { KEY_RACES, type RaceTarget, recordRace } from '../key-races/key-races.ts';

const OPERATIONS_PER_KEY = 60;
/** Leaves most of the processor time to the nodes. */
const PAUSE_MS = 200;
/** A race with an expiry needs replies within milliseconds to mean anything. */
const RACES = Object.entries(KEY_RACES).filter(([, race]) => !race.expires);

export class RacingClients {
  races = 0;
  failedCommands = 0;
  readonly #nodes: readonly RunningNode[];
  readonly #connections = new Map<number, Promise<RespConnection>>();
  readonly #anomalies: string[] = [];
  readonly #running: Promise<void>;
  #isStopped = false;

  constructor(nodes: readonly RunningNode[]) {
    this.#nodes = nodes;
    this.#running = this.#run();
    // A failure is reported by finish().
    this.#running.catch(() => undefined);
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Stops the clients, and asserts that the history of each key is linearizable. */
  async finish(): Promise<void> {
    this.stop();
    await this.#running;
    deepEqual(this.#anomalies, []);
    ok(this.races >= RACES.length, `only ${this.races} races have run`);
    const commands = this.races * OPERATIONS_PER_KEY;
    ok(this.failedCommands < commands / 10, `${this.failedCommands} of ${commands} have failed`);
  }

  async #run(): Promise<void> {
    const target: RaceTarget = {
      nodeCount: this.#nodes.length,
      send: async (number, commands) => {
        const connection = await this.#connect(number);
        const replies = await Promise.all(commands.map((words) => connection.sendWords(words)));
        return replies.map(decodeReply);
      },
      readClocks: () => ({ slowestMs: Date.now(), fastestMs: Date.now() }),
      pause: (ms) => sleep(ms),
    };
    try {
      for (; !this.#isStopped; this.races++) {
        const [name, race] = RACES[this.races % RACES.length]!;
        const key = `race:${this.races}`;
        const history = await recordRace(target, race, { key, count: OPERATIONS_PER_KEY });
        const anomaly = findAnomaly(this.#separateFailures(history));
        if (anomaly !== undefined) this.#anomalies.push(`${name}, ${key}: ${anomaly}`);
        await sleep(PAUSE_MS);
      }
    } finally {
      for (const connection of this.#connections.values()) await (await connection).close();
    }
  }

  #connect(number: number): Promise<RespConnection> {
    const connection =
      this.#connections.get(number) ?? this.#nodes[number % this.#nodes.length]!.connect();
    this.#connections.set(number, connection);
    return connection;
  }

  /** Gives each failed command a connection of its own, on which it never returns. */
  #separateFailures(history: KeyHistory): KeyHistory {
    const hasFailed = ({ reply }: KeyOperation) => typeof reply === 'string' && reply[0] === '-';
    const failed = history.flat().filter(hasFailed);
    this.failedCommands += failed.length;
    return [
      ...history.map((operations) => operations.filter((each) => !hasFailed(each))),
      ...failed.map((each) => [{ ...each, replied: END_OF_TIME, reply: undefined }]),
    ];
  }
}

function decodeReply(reply: RespValue): Reply {
  if (reply instanceof ReplyError) return `-${reply.text}`;
  if (Array.isArray(reply)) return reply.map(decodeReply);
  return reply === null || typeof reply === 'number' ? reply : String(reply);
}
