// Data centers with an active-active keyspace and a long link, for the tests of direct writes.

import { ok } from 'node:assert/strict';
import { ACTIVE_ACTIVE } from '../../src/dynamo/protocol/keyspace.ts';
import { orderPrimaries } from '../../src/log/leader/direct/direct-primaries.ts';
import { NEVER_MS, RedisDataCenters } from '../cluster/data-centers.ts';
import { ReplyError, type Value, type Word } from '../cluster/redis-client.ts';

/** The one-way delay of the link. */
export const DELAY_MS = 100;

export type Words = readonly Word[];

export class ActiveActiveScenario extends RedisDataCenters {
  static async create(sites = { east: 3, west: 3 }, seed = 1): Promise<ActiveActiveScenario> {
    const scenario = new ActiveActiveScenario(seed, {
      sites,
      keyspace: ACTIVE_ACTIVE,
      link: { delayMs: DELAY_MS, bytesPerSecond: 1e8 },
      gossip: 'wan',
      antiEntropyMs: NEVER_MS,
    });
    await scenario.start();
    return scenario;
  }

  /** Polls, because the metrics of six nodes are too expensive to read after each event. */
  override waitForMembership(): Promise<void> {
    return this.#waitUntilEachSees(() => this.cluster.names.length);
  }

  /** Waits until each node sees only the nodes of its own data center. */
  noticeCut(): Promise<void> {
    return this.#waitUntilEachSees((name) => this.in(this.siteOf(name) as string).length);
  }

  #waitUntilEachSees(countOf: (name: string) => number): Promise<void> {
    const sees = (name: string) => this.node(name).metrics().membersAlive === countOf(name);
    return this.world.pollUntil(() => this.cluster.names.every(sees), 60_000);
  }

  async cut(): Promise<void> {
    this.world.network.partition(this.in('east'), this.in('west'));
    await this.noticeCut();
  }

  /** Sends commands in one write, over a new connection. */
  async pipeline(name: string, commands: readonly Words[]): Promise<Value[]> {
    const client = this.cluster.connect(name);
    const replies = await this.world.settle(client.sendTogether(commands));
    client.close();
    return replies;
  }

  /** Like pipeline(), and asserts that the replies have not waited for anything far. */
  async pipelineLocally(name: string, commands: readonly Words[]): Promise<Value[]> {
    const startMs = this.world.nowMs;
    const replies = await this.pipeline(name, commands);
    const tookMs = this.world.nowMs - startMs;
    ok(tookMs < DELAY_MS, `${commands.join('; ')} has taken ${tookMs} ms: ${replies}`);
    return replies;
  }

  /** Returns the nodes of a data center in the order in which they take its direct writes. */
  primariesIn(site: string): string[] {
    const names = this.cluster.topology.members.map(({ name }) => name);
    const members = this.in(site).map((name) => names.indexOf(name));
    return orderPrimaries(members).map((member) => names[member] as string);
  }

  /** Counts the requests that have crossed a link, and whose kinds match. */
  countCrossings(kinds: RegExp): number {
    const matching = [...this.crossings].filter(([name]) => kinds.test(name));
    return matching.reduce((sum, [, count]) => sum + count, 0);
  }
}

/** Returns the text of an error reply, and fails for any other reply. */
export function errorOf(reply: Value | undefined): string {
  ok(reply instanceof ReplyError, `${reply} is no error`);
  return reply.text;
}
