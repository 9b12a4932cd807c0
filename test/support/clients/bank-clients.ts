// Clients of real nodes that transfer money between accounts in different slots, by transactions
// and by scripts. Every transfer reads all balances, whose sum must never change. It also runs
// steps of the strict-serializability oracle, whose history is checked at the end.

import { deepEqual, equal } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { findAnomalies, type Step, type Transaction } from '../../../sim/models/serial-history.ts';
import {
  commandOf,
  generateSteps,
  scriptCallOf,
  withReply,
} from '../../../sim/workloads/serial-commands.ts';
import { outcomeOf } from '../../../sim/workloads/workload.ts';
import { SimRandom } from '../../../sim/world/sim-random.ts';
import { KvorumError } from '../../../src/base/errors.ts';
import { ReplyError, type RespValue } from '../../../src/tools/client/reply-parser.ts';
import type { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import type { RunningCluster, RunningNode } from '../cluster-fixture.ts';
import { until } from '../until.ts';
import { Pace } from './pace.ts';

const ACCOUNTS = Array.from({ length: 5 }, (_, n) => `account:${n}`);
const OPENING = 1_000;
const SUM = OPENING * ACCOUNTS.length;
const CLIENTS = 8;
/** Pause after each transfer. It keeps the lists of the oracle short. */
const PAUSE_MS = 20;
const REPLY_MS_MAX = 10_000;

type Commands = readonly (readonly string[])[];

export class BankClients {
  /** Number of acknowledged transfers. */
  done = 0;
  /** The first error reply of each failed transfer. Broken connections are not listed. */
  readonly errors: string[] = [];
  readonly #cluster: RunningCluster;
  readonly #random = new SimRandom(1);
  readonly #pace = new Pace();
  readonly #history: Transaction[] = [];
  #running: Promise<unknown> = Promise.resolve();
  #isOpen = true;
  #nextId = 1;

  constructor(cluster: RunningCluster) {
    this.#cluster = cluster;
  }

  async start(): Promise<void> {
    await this.#retry([['MSET', ...ACCOUNTS.flatMap((account) => [account, String(OPENING)])]]);
    this.#running = Promise.all(Array.from({ length: CLIENTS }, (_, n) => this.#runClient(n)));
    // A failure is reported by the next call of transferMore() or stop().
    this.#running.catch(() => undefined);
  }

  /** Resolves when `count` more transfers are acknowledged. Rejects if a client has failed. */
  async transferMore(count: number): Promise<void> {
    const wanted = this.done + count;
    const progress = until(`${count} more transfers`, () => this.done >= wanted);
    await this.#pace.hurryUntil(Promise.race([this.#running, progress]));
  }

  async stop(): Promise<void> {
    this.#isOpen = false;
    await this.#pace.hurryUntil(this.#running);
  }

  /** Checks the sum and the history. Call it after stop(), when the cluster is healthy. */
  async check(): Promise<void> {
    const keys = [...new Set(this.#history.flatMap(({ steps }) => steps.map(({ key }) => key)))];
    const [balances, ...values] = await this.#retry([
      ['MGET', ...ACCOUNTS],
      ...keys.map((key) => ['GET', key]),
    ]);
    equal(sumOf(balances), SUM);
    const finals = new Map(keys.map((key, at) => [key, String(values[at] ?? '')]));
    deepEqual(findAnomalies(this.#history, finals), []);
    for (const node of this.#cluster.nodes) {
      const connection = await node.connect();
      equal(sumOf(await connection.send('MGET', ...ACCOUNTS)), SUM, `plain reads on ${node.name}`);
      await connection.close();
    }
  }

  /** Checks only the sum, for example after a restore. */
  async checkSum(): Promise<void> {
    const [balances] = await this.#retry([['MGET', ...ACCOUNTS]]);
    equal(sumOf(balances), SUM);
  }

  async #runClient(number: number): Promise<void> {
    while (this.#isOpen) {
      const { nodes } = this.#cluster;
      const node = nodes[number % nodes.length] as RunningNode;
      const connection = await node.connect({ timeoutMs: REPLY_MS_MAX }).catch(unlessBug);
      const size = nodes.length;
      do await Promise.all([sleep(PAUSE_MS), this.#pace.pause()]);
      while (
        connection &&
        this.#isOpen &&
        nodes.length === size &&
        (await this.#transfer(connection))
      );
      await connection?.close();
    }
  }

  /** Returns whether the connection is still usable. */
  async #transfer(connection: RespConnection): Promise<boolean> {
    const [id, random] = [this.#nextId++, this.#random];
    const steps = generateSteps(random, id);
    const [from, to] = random.shuffle(ACCOUNTS) as [string, string];
    const amount = String(random.between(1, 99));
    const commands = [
      ...steps.map((step) => commandOf(step, id)),
      ...[
        ['DECRBY', from, amount],
        ['INCRBY', to, amount],
        ['MGET', ...ACCOUNTS],
      ],
    ];
    const startMs = performance.now();
    const request = random.chance(0.5)
      ? transact(connection, commands)
      : Promise.all([connection.send(...scriptCallOf(commands))]);
    const replies = await request.catch(unlessBug);
    const reply = replies?.at(-1);
    const error = replies?.find((each) => each instanceof ReplyError);
    if (error !== undefined) this.errors.push(error.text);
    // A node that restarts takes connections before it serves.
    if (error?.word === 'LOADING') return false;
    const outcome =
      reply === undefined ? 'unknown' : outcomeOf(reply instanceof ReplyError ? reply : 0);
    const resultOf = (step: Step, at: number) => {
      const result = (reply as readonly RespValue[])[at];
      return withReply(step, Buffer.isBuffer(result) ? result.toString() : result);
    };
    const known = outcome === 'ok' ? steps.map(resultOf) : steps;
    this.#history.push({ id, steps: known, outcome, startMs, endMs: performance.now() });
    if (outcome !== 'ok') return reply !== undefined;
    const balances = (reply as readonly RespValue[]).at(-1);
    equal(sumOf(balances), SUM, `transfer ${id} saw the balances ${balances}`);
    this.done += 1;
    return true;
  }

  /** Runs an idempotent transaction until it is acknowledged. */
  async #retry(commands: Commands): Promise<readonly RespValue[]> {
    const connection = await this.#cluster.connect(0);
    const attempt = async () => {
      const reply = (await transact(connection, commands)).at(-1);
      return reply instanceof ReplyError && outcomeOf(reply) !== 'ok' ? undefined : reply;
    };
    const replies = await until('a transaction', attempt).finally(() => connection.close());
    return replies as readonly RespValue[];
  }
}

/** Returns the replies to MULTI, to each command and to EXEC. */
function transact(connection: RespConnection, commands: Commands): Promise<RespValue[]> {
  return Promise.all([['MULTI'], ...commands, ['EXEC']].map((words) => connection.send(...words)));
}

/** Ignores the failure of a connection, and rethrows anything else. */
function unlessBug(error: unknown): undefined {
  if (!(error instanceof KvorumError)) throw error;
  return undefined;
}

function sumOf(balances: RespValue | undefined): number {
  return (balances as readonly Buffer[]).reduce((sum, each) => sum + Number(String(each)), 0);
}
