// Six simulated nodes for directed tests of one transaction across two replica groups that have no
// member in common. The network loses the requests of chosen steps, which holds the transaction.
//
//   home group    leader │ follower │ the client's node, which coordinates      key a, at first 10
//   participant   leader │ follower │ third member                              key b, at first 10

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import type { KeyspaceNumber } from '../../src/base/ids.ts';
import type { CommitRequest } from '../../src/dynamo/protocol/messages/commit-messages.ts';
import { decodeCommands } from '../../src/dynamo/protocol/messages/log-commands.ts';
import type { Request } from '../../src/dynamo/protocol/messages/messages.ts';
import { PARALLEL_BYTES_MAX } from '../../src/log/leader/cross-group/batch-commit.ts';
import { REQUEST_MS } from '../cluster/cluster.ts';
import type { DiskImage } from '../cluster/disk-image.ts';
import { requestsIn } from '../cluster/led-group.ts';
import { ReplyError, type Value, type Word } from '../cluster/redis-client.ts';
import type { RedisClusterOptions } from '../cluster/redis-cluster.ts';
import { KeyspaceScenario } from './test-keyspace-scenario.ts';

export type Step = CommitRequest['kind'];
export type Commands = readonly (readonly Word[])[];

export const UNDECIDED = /locked by an undecided transaction across replica groups/;
/** Sufficient for the lease of the locks, an election, and the recovery of the records. */
const RECOVERY_MS = 6_000;
/** Longer than a snapshot waits for clients, and shorter than it waits for leaders. */
const DELAY_MS = 100;

type RequestFilter = (request: Request, from: string, to: string) => boolean;

export interface Side {
  readonly members: readonly string[];
  readonly leader: string;
  readonly follower: string;
  readonly third: string;
  /** Hash tags of different slots of the group. */
  readonly tags: readonly string[];
}

export class CommitScenario extends KeyspaceScenario {
  home!: Side;
  participant!: Side;
  /** Selects further requests that the network loses, or delays. */
  isLost: RequestFilter = () => false;
  isDelayed: RequestFilter = () => false;
  /** The number of intents that leaders have sent to the participant's follower. */
  sentIntents = 0;
  #keyspace = 0 as KeyspaceNumber;
  #keyspaceName = 'default';
  #heldSteps: readonly Step[] = [];
  #hasHeld = false;

  static override async begin(options: RedisClusterOptions = {}): Promise<CommitScenario> {
    const { cluster, world } = await KeyspaceScenario.start(6, options);
    const scenario = new CommitScenario(cluster);
    world.network.onFrame = (from, to, frame) => {
      const requests = requestsIn(frame);
      const lost = requests.filter((request) => scenario.#inspect(request, from, to));
      const isDelayed = requests.some((request) => scenario.isDelayed(request, from, to));
      const delay = isDelayed ? { delayMsMin: DELAY_MS, reorderChance: 1 } : {};
      world.network.setLink(from, to, { lossChance: lost.length > 0 ? 1 : 0, ...delay });
    };
    await scenario.use('default');
    return scenario;
  }

  /** Each key is also the hash tag of its slot. */
  get a(): string {
    return this.home.tags[0] as string;
  }

  get b(): string {
    return this.participant.tags[0] as string;
  }

  get coordinator(): string {
    return this.home.third;
  }

  /**
   * Continues in this keyspace: finds the two groups, elects their leaders, and writes the keys.
   */
  async use(name: string): Promise<void> {
    await this.untilAtRest();
    this.#keyspace = this.cluster.topology.configured.find((each) => each.name === name)!.number;
    this.#keyspaceName = name;
    const tags = Array.from({ length: 200 }, (_, index) => `{${index}}`);
    const groups = Map.groupBy(tags, (tag) => this.holdersOf(tag).join());
    const sides = Array.from(groups, ([names, own]): Side => {
      const members = names.split(',') as [string, string, string];
      return { members, leader: members[0], follower: members[1], third: members[2], tags: own };
    });
    this.home = sides[0] as Side;
    const other = sides.find(
      ({ members }) => !members.some((each) => this.home.members.includes(each)),
    );
    ok(other !== undefined, 'two groups have no member in common');
    this.participant = other;
    equal(await this.run(this.home.leader, 'INCRBY', this.a, 10), 10);
    equal(await this.run(other.leader, 'INCRBY', this.b, 10), 10);
    equal(await this.run(this.coordinator, 'INCRBY', this.b, 0), 10);
    await this.world.runFor(200);
  }

  holdersOf(key: string): string[] {
    return this.cluster.holders(`${this.#keyspace}/${key}`).sort();
  }

  /** Sends commands on a new connection, and resolves with the last reply. It advances no time. */
  async request(node: string, commands: Commands): Promise<Value> {
    const client = this.cluster.connect(node);
    await client.send('SELECT', this.#keyspaceName);
    const replies = await Promise.all(commands.map((words) => client.send(...words)));
    client.close();
    return replies.at(-1) as Value;
  }

  run(node: string, ...words: readonly Word[]): Promise<Value> {
    return this.world.settle(this.request(node, [words]));
  }

  /** Begins to move 1 from a to b. The padding makes the group of a the home group. */
  transfer(more: Commands = [], node = this.coordinator): Promise<Value> {
    const { a, b } = this;
    const paddingBytes = PARALLEL_BYTES_MAX + 2 * more.flat().join().length;
    const padding = ['SET', `${a}padding`, 'p'.repeat(paddingBytes)];
    return this.request(node, [['MULTI'], ['DECR', a], ['INCR', b], ...more, padding, ['EXEC']]);
  }

  /** Loses the requests of these steps until release(). Resolves when the first is lost. */
  hold(...steps: readonly Step[]): Promise<void> {
    this.#heldSteps = steps;
    this.#hasHeld = false;
    return this.world.runUntil(() => this.#hasHeld, RECOVERY_MS);
  }

  /** Delays the next request of this step, and resolves when it has been sent. */
  async delay(step: Step): Promise<void> {
    let isSent = false;
    this.isDelayed = (request) => !isSent && (isSent = stepsIn(request).includes(step));
    await this.world.runUntil(() => isSent, RECOVERY_MS);
  }

  release(): void {
    this.#heldSteps = [];
  }

  /** Makes a transfer whose client gets its reply, and whose intent stays open. */
  async leaveIntentOpen(more: Commands = []): Promise<void> {
    const reply = this.transfer(more);
    await this.hold('commit', 'inquire');
    expectSuccess(await this.world.settle(reply));
  }

  /** Releases the steps, and waits until no node has a record or a lock. */
  async recover(): Promise<void> {
    this.release();
    await this.world.runFor(REQUEST_MS);
    await this.world.runUntil(() => this.countOpen() === 0, RECOVERY_MS);
  }

  /** Returns the number of open records and locked keys on all nodes. */
  countOpen(): number {
    const figures = this.cluster.running().map((node) => node.metrics().openTransactions);
    return figures.reduce((sum, { lockedKeys, records }) => sum + lockedKeys + records, 0);
  }

  /** Asserts the balances after this many transfers, with plain reads and with the leaders. */
  async expectTransfers(count: number): Promise<void> {
    const { a, b, cluster } = this;
    const names = cluster.names.filter((name) => cluster.node(name) !== undefined);
    const balances = [String(10 - count), String(10 + count)];
    for (const name of names) deepEqual(await this.run(name, 'MGET', a, b), balances, name);
    const reading = this.request(names[0] as string, [['MULTI'], ['GET', a], ['GET', b], ['EXEC']]);
    deepEqual(await this.world.settle(reading), balances);
  }

  /** Asserts that the command fails in time, with an error that names the open transaction. */
  async expectUndecided(node: string, ...words: readonly Word[]): Promise<void> {
    const reply = await this.world.settle(this.request(node, [words]), 4 * REQUEST_MS);
    match(textOf(reply), UNDECIDED, `${words[0]} on ${node}: ${textOf(reply)}`);
  }

  /** Appends this many entries to the participant's log. */
  async appendEntries(count: number): Promise<void> {
    const client = this.cluster.connect(this.participant.leader);
    for (let index = 0; index < count; index++) {
      expectSuccess(await this.send(client, 'INCR', `${this.b}count`));
    }
    client.close();
  }

  readDisk(name: string): Promise<DiskImage> {
    return this.world.settle(this.cluster.durableContents(name));
  }

  #inspect(request: Request, from: string, to: string): boolean {
    if (request.kind === 'log-append' && to === this.participant?.follower) {
      const records = request.entries.flatMap((entry) => entry.records ?? []);
      this.sentIntents += records.filter(({ kind }) => kind === 'intent').length;
    }
    const isHeld = stepsIn(request).some((step) => this.#heldSteps.includes(step));
    this.#hasHeld ||= isHeld;
    return this.isLost(request, from, to) || isHeld;
  }
}

export function stepsIn(request: Request): Step[] {
  if (request.kind !== 'log-execute') return [];
  return decodeCommands(request.commands).flatMap(({ command }) => {
    return command.kind === 'commit' ? [command.request.kind] : [];
  });
}

export function textOf(reply: Value): string {
  return reply instanceof ReplyError ? reply.text : String(reply);
}

export function expectSuccess(reply: Value): void {
  for (const part of Array.isArray(reply) ? reply : [reply]) {
    ok(!(part instanceof ReplyError), textOf(part));
  }
}
