// Simulated data centers, some of which a directed test loses for good.

import { equal, ok } from 'node:assert/strict';
import type { LossConfirmation } from '../../src/cluster/node/control/members/member-changes.ts';
import { type DataCenterOptions, RedisDataCenters } from '../cluster/data-centers.ts';

export const CONFIRMED = { isConfirmed: true };

export class LossScenario extends RedisDataCenters {
  static async begin(options: DataCenterOptions, seed = 1): Promise<LossScenario> {
    const sim = new LossScenario(seed, options);
    await sim.start();
    return sim;
  }

  override async start(): Promise<void> {
    await super.start();
    // The first decision of a cluster needs all voters. Real nodes make it when they start.
    await this.world.settle(this.node('n1').members.settleRequests());
  }

  /** The node that takes the operator's requests. It is the last running node. */
  get last(): string {
    return this.cluster.names.findLast((name) => this.cluster.node(name)) as string;
  }

  async lose(...sites: readonly string[]): Promise<void> {
    const names = sites.flatMap((site) => this.in(site));
    await this.cutOff(names, 'crash');
  }

  giveUp(sites: readonly string[], options: LossConfirmation & { isDryRun?: boolean } = CONFIRMED) {
    return this.world.settle(this.node(this.last).members.giveUpDataCenters(sites, options));
  }

  /** Waits until no layout has a lost member or an old quorum. */
  async finishMigrations(): Promise<void> {
    const isFinished = () => {
      const { members, placement, slotOwners } = this.node(this.last).topology;
      if (placement.moving !== undefined || placement.quorums !== undefined) return false;
      return slotOwners.every((member) => members[member]?.membership !== 'lost');
    };
    await this.world.runUntil(isFinished, 120_000);
    await this.world.runFor(1_000);
  }

  /** Uses all kinds of commands on a node, given that the hash `h` has the field `before`. */
  async useAllTypes(name: string, mark: string): Promise<void> {
    equal(await this.send(name, 'HGET', 'h', 'before'), '1');
    equal(await this.send(name, 'HSET', 'h', mark, '1'), 1);
    equal(await this.send(name, 'SET', mark, 'v'), 'OK');
    equal(await this.send(name, 'GET', mark), 'v');
    equal(await this.send(name, 'INCR', `count ${mark}`), 1);
    const script = "redis.call('RPUSH', KEYS[1], 'x'); return redis.call('SADD', KEYS[2], 'x')";
    equal(await this.send(name, 'EVAL', script, 2, `list ${mark}`, `set ${mark}`), 1);
    ok(((await this.send(name, 'KEYS', '*')) as unknown[]).includes(`list ${mark}`));
  }
}
