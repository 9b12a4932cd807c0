// A simulated cluster that measures the cases of the sweep, while a bystander increments a counter.

import { type KeyspaceNumber, SLOT_COUNT } from '../../src/base/ids.ts';
import { DEFAULT_KEYSPACE } from '../../src/dynamo/protocol/keyspace.ts';
import { slotOf } from '../../src/dynamo/ring/slot.ts';
import { HELD_MS_MAX } from '../../src/log/leader/leadership/held-commit.ts';
import { ReplyError } from '../cluster/redis-client.ts';
import { RedisCluster } from '../cluster/redis-cluster.ts';
import { decideFirstTopology } from '../runs/spread-keyspaces.ts';
import { SimWorld } from '../world/sim-host.ts';
import { CaseRun } from './case-run.ts';
import { type Cost, measureCost } from './cost-meter.ts';
import { StepTime } from './step-time.ts';
import { expand, type Form, parseActions, type SweepCase } from './sweep-case.ts';

export interface Measurement extends Cost {
  readonly size: number;
  /** The longest virtual time for which the bystander has waited for a reply. */
  readonly bystanderWaitMs: number;
  /** See StepTime. */
  readonly uninterruptedMs: number;
}

/** The time in which all replicas apply a committed write, whose commit the leader may hold. */
const APPLY_MS = HELD_MS_MAX.sparse + 10;
/** The followers apply the large entries of a full preparation well after its last reply. */
const PREPARATION_APPLY_MS: Readonly<Record<Form, number>> = { quick: APPLY_MS, full: 300 };
const BYSTANDER_PAUSE_MS = 50;
const LATE_REPLY_MS_MAX = 5_000;
const HOUR_MS = 3_600_000;
export const SECOND_DATABASE = { ...DEFAULT_KEYSPACE, name: 'second', number: 1 as KeyspaceNumber };

export class SweepCluster {
  readonly #cluster: RedisCluster;
  readonly #time: StepTime;
  readonly #form: Form;
  #runCount = 0;

  private constructor(cluster: RedisCluster, time: StepTime, form: Form) {
    this.#form = form;
    this.#time = time;
    this.#cluster = cluster;
  }

  static async start(nodeCount: number, form: Form): Promise<SweepCluster> {
    const world = new SimWorld(1);
    const time = new StepTime();
    const cluster = await RedisCluster.started(world, nodeCount, {
      keyspaces: [DEFAULT_KEYSPACE, SECOND_DATABASE],
      storage: {},
      requestMs: 3_000,
      antiEntropyMs: HOUR_MS,
      purgePauseMs: HOUR_MS,
      saboteur: (host, name) => time.attach(host, world.node(name).processor),
    });
    await decideFirstTopology(cluster);
    // All replica groups elect their leaders before the first measurement.
    const run = new CaseRun(cluster, { size: 200, prefix: 'first_' });
    await world.settle(run.perform(parseActions('each INCR @#')));
    run.close();
    return new SweepCluster(cluster, time, form);
  }

  get hasHadIndexes(): boolean {
    return this.#cluster.running().some(({ topology }) => topology.indexes !== undefined);
  }

  /** Throws if the commands of the case, or of the bystander, do not succeed. */
  async measure(sweepCase: SweepCase, size: number): Promise<Measurement> {
    const { world } = this.#cluster;
    const bindings = { size, prefix: `r${this.#runCount++}_` };
    const expected = expand(sweepCase.expected, bindings);
    const run = new CaseRun(this.#cluster, bindings);
    this.#time.restart();
    await world.settle(run.perform([...parseActions('PING'), ...sweepCase.preparation]));
    await world.runFor(PREPARATION_APPLY_MS[this.#form]);
    run.checkReplies([]);
    const perform = async () => {
      await run.perform(sweepCase.measured);
      const deadlineMs = world.nowMs + LATE_REPLY_MS_MAX;
      do await world.sleep(APPLY_MS);
      while (run.findMissing(expected) !== undefined && world.nowMs < deadlineMs);
    };
    let bystanderWaitMs = 0;
    const cost = await measureCost(this.#cluster, async () => {
      this.#time.restart();
      bystanderWaitMs = await world.settle(this.#runBystander(perform()));
    });
    const { uninterruptedMs } = this.#time;
    run.checkReplies(expected);
    run.close();
    await world.settle(this.#deleteUsers());
    return { ...cost, size, bystanderWaitMs, uninterruptedMs };
  }

  async addExpiringKeyToEachSlot(): Promise<void> {
    const keys = new Map<number, string>();
    for (let number = 0; keys.size < SLOT_COUNT; number++) {
      keys.set(slotOf(Buffer.from(`expiring_${number}`)), `expiring_${number}`);
    }
    const commands = [...keys.values()].map((key) => ['SET', key, 'x', 'PX', HOUR_MS]);
    const client = this.#cluster.connect('n1');
    const replies = await this.#cluster.world.settle(client.sendTogether(commands));
    client.close();
    const failure = replies.find((reply) => reply instanceof ReplyError);
    if (failure !== undefined) throw new Error(`an expiring key received ${failure.text}`);
  }

  /** The users of earlier runs would hide how a cost grows with the number of users. */
  async #deleteUsers(): Promise<void> {
    const client = this.#cluster.connect('n1');
    const users = (await client.send('ACL', 'USERS')) as string[];
    const added = users.filter((name) => name !== 'default');
    if (added.length > 0) await client.send('ACL', 'DELUSER', ...added);
    client.close();
  }

  /** Sends commands until `work` ends. Returns the longest delay of a reply. */
  async #runBystander(work: Promise<void>): Promise<number> {
    const { world } = this.#cluster;
    const client = this.#cluster.connect('n1');
    const ending = Promise.allSettled([work]).then(() => true);
    let longestMs = 0;
    // The delay counts from when the command was due, because long work also delays its sending.
    let dueMs = world.nowMs;
    for (let isOver = false; !isOver || world.nowMs > dueMs;) {
      const reply = await client.send('INCR', 'bystander');
      if (reply instanceof ReplyError) throw new Error(`another client received ${reply.text}`);
      longestMs = Math.max(longestMs, world.nowMs - dueMs);
      dueMs = world.nowMs + BYSTANDER_PAUSE_MS;
      isOver = await Promise.race([ending, world.sleep(BYSTANDER_PAUSE_MS).then(() => false)]);
    }
    client.close();
    await work;
    return longestMs;
  }
}
