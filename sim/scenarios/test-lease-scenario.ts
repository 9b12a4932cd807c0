// A cluster in which a client keeps reading through one node, so that this node holds the leases.
// Anti-entropy and purges are off, so only the paths under test move a write.

import { equal } from 'node:assert/strict';
import type { Node } from '../../src/cluster/node/node.ts';
import type { Request } from '../../src/dynamo/protocol/messages/messages.ts';
import { requestsIn } from '../cluster/led-group.ts';
import type { Value } from '../cluster/redis-client.ts';
import { RedisCluster, type RedisClusterOptions } from '../cluster/redis-cluster.ts';
import { SimWorld } from '../world/sim-host.ts';
import { QUIET_LINK } from '../world/sim-link.ts';
import { RedisScenario } from './test-scenario.ts';

export interface SentRequest {
  readonly from: string;
  readonly to: string;
  readonly kind: Request['kind'];
}

const READ_GAP_MS = 4;

export class LeaseScenario extends RedisScenario {
  static async start(options: RedisClusterOptions = {}, size = 3): Promise<LeaseScenario> {
    const background = { antiEntropyMs: 600_000, purgePauseMs: 600_000 };
    const all = { storage: {}, requestMs: 3_000, ...background, ...options };
    const s = new LeaseScenario(await RedisCluster.started(new SimWorld(1), size, all));
    await s.world.runFor(1_000);
    return s;
  }

  /** Starts a cluster in which n1 holds the lease, `leader` leads, and `k` is 1. */
  static async held(leader = 'n1', options: RedisClusterOptions = {}): Promise<LeaseScenario> {
    const s = await LeaseScenario.start(options);
    equal(await s.run(leader, 'INCR k'), 1);
    s.keepReading('n1');
    await s.untilHeld('n1');
    return s;
  }

  node(name: string): Node {
    return this.cluster.node(name) as Node;
  }

  countersOf(name: string) {
    const { events, localReads } = this.node(name).metrics().fastPath.leases;
    return { localReads, ...events };
  }

  /** The words of a command are separated by spaces. */
  run(name: string, command: string): Promise<Value> {
    return this.send(name, ...command.split(' '));
  }

  async time(name: string, command: string): Promise<{ reply: Value; tookMs: number }> {
    const fromMs = this.world.nowMs;
    const reply = await this.run(name, command);
    return { reply, tookMs: this.world.nowMs - fromMs };
  }

  /** Reads the keys in turn, until the returned function is called or the connection ends. */
  keepReading(name: string, keys: readonly string[] = ['other']): () => void {
    const client = this.cluster.connect(name);
    const read = (count: number) => {
      if (client.isClosed) return;
      client.request(['GET', keys[count % keys.length] as string], () => {
        this.world.after(READ_GAP_MS, 'the next read', () => read(count + 1));
      });
    };
    read(0);
    return () => client.close();
  }

  async untilHeld(name: string): Promise<void> {
    const before = this.countersOf(name).localReads;
    await this.world.pollUntil(() => this.countersOf(name).localReads > before + 5, 10_000);
  }

  /** Returns the requests between the nodes during `work`. */
  async record(work: () => Promise<unknown>): Promise<SentRequest[]> {
    const sent: SentRequest[] = [];
    this.world.network.onFrame = (from, to, frame) => {
      for (const { kind } of requestsIn(frame)) sent.push({ from, to, kind });
    };
    await work();
    this.world.network.onFrame = undefined;
    return sent;
  }

  /** Runs a read, and returns whether it has asked no other node. */
  async read(name: string, command: string): Promise<{ reply: Value; isLocal: boolean }> {
    let reply: Value = null;
    const sent = await this.record(async () => {
      reply = await this.run(name, command);
    });
    const isLocal = sent.every(({ from, kind }) => from !== name || !READ_KINDS.has(kind));
    return { reply, isLocal };
  }

  /** Delays the frames in one direction. */
  delay(from: string, to: string, delayMsMin: number): void {
    this.world.network.setLink(from, to, { ...QUIET_LINK, delayMsMin });
  }
}

const READ_KINDS: ReadonlySet<Request['kind']> = new Set([
  'compare-many',
  'read-many',
  'read-version',
  'log-execute',
  'log-check',
]);
