// A simulated cluster with large sorted sets, for the tests of their pages.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { bytesOfPage } from '../../src/log/leader/pages/anchor.ts';
import { ReplyError, type Value, type Word } from '../cluster/redis-client.ts';
import { RedisCluster, type RedisClusterOptions } from '../cluster/redis-cluster.ts';
import { checkPagesAtRest } from '../runs/tree-run.ts';
import { SimWorld } from '../world/sim-host.ts';

/** Returns members in ascending order. About five of them fill a page. */
export function membersFrom(from: number, count: number, bytes = 200): string[] {
  return Array.from({ length: count }, (_, at) => String(1e6 + from + at).padEnd(bytes, '.'));
}

export class PageScenario {
  readonly world: SimWorld;
  readonly cluster: RedisCluster;

  private constructor(cluster: RedisCluster) {
    this.world = cluster.world;
    this.cluster = cluster;
  }

  static async begin(size = 3, options: RedisClusterOptions = {}): Promise<PageScenario> {
    const all = { storage: {}, ...options };
    return new PageScenario(await RedisCluster.started(new SimWorld(1), size, all));
  }

  /** Sends the commands over a new connection, and returns the last reply. */
  async sendAll(name: string, commands: readonly (readonly Word[])[]): Promise<Value> {
    const client = this.cluster.connect(name);
    const replies = Promise.all(commands.map((words) => client.send(...words)));
    const last = (await this.world.settle(replies)).at(-1) as Value;
    client.close();
    return last;
  }

  send(name: string, ...words: readonly Word[]): Promise<Value> {
    return this.sendAll(name, [words]);
  }

  async errorOf(name: string, ...words: readonly Word[]): Promise<string> {
    const reply = await this.send(name, ...words);
    ok(reply instanceof ReplyError, `${words[0]} has succeeded`);
    return reply.text;
  }

  async add(name: string, key: Word, members: readonly string[]): Promise<void> {
    const reply = await this.send(name, 'ZADD', key, ...members.flatMap((member) => [0, member]));
    equal(reply, members.length);
  }

  /** Reads the members on the leader, and then with a single command, which needs no leader. */
  async expect(name: string, key: Word, members: readonly string[]): Promise<void> {
    const read = ['ZRANGE', key, 0, -1];
    for (const reply of [
      await this.sendAll(name, [['MULTI'], read, ['EXEC']]),
      await this.send(name, ...read),
    ]) {
      ok(Array.isArray(reply), reply instanceof ReplyError ? reply.text : 'not an array');
      ok(reply.join() === members.join(), `${key} has ${reply.flat().length} other members`);
    }
  }

  /** Returns the number of pages on a node's disk, and how many of them are tombstones. */
  async pagesOn(name: string) {
    const { pages } = await this.world.settle(this.cluster.durableContents(name));
    const freed = [...pages.values()].filter((page) => bytesOfPage(page) === undefined).length;
    return { all: pages.size, freed };
  }

  /** Asserts that every disk gets exactly the pages that its heads refer to. */
  async expectNoLeftovers(withinMs = 0): Promise<void> {
    deepEqual(await checkPagesAtRest(this.cluster, withinMs), []);
  }

  async crash(name: string): Promise<void> {
    this.cluster.crash(name);
    await this.waitForMembers();
  }

  async start(name: string): Promise<void> {
    ok(await this.world.settle(this.cluster.start(name)));
    await this.waitForMembers();
  }

  async waitForMembers(): Promise<void> {
    const nodes = this.cluster.running();
    await this.world.runUntil(() => {
      return nodes.every((node) => node.membersAlive === nodes.length);
    });
  }
}
