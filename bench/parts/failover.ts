// Measures how long writes stall when the leader of three nodes is killed, is paused, or loses its
// link to one follower. Each follower has a client that sends SET, and a client that sends INCR.

import { setTimeout as sleep } from 'node:timers/promises';
import { type RunningNode, startCluster } from '../../test/support/cluster-fixture.ts';
import { PeerRelay, RELAYED_SITE } from '../../test/support/network/peer-relay.ts';
import { metricsOf } from '../../test/support/node-metrics.ts';
import { until } from '../../test/support/until.ts';
import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { fixed, table } from '../cluster/markdown.ts';
import { runClosedLoop } from '../load/closed-loop.ts';
import { type Gaps, measureGaps } from '../load/write-gaps.ts';
import { createKeyIds, SHORT_COMMANDS, shortWorkload, VALUE } from '../workloads/short-commands.ts';

const NODES = 3;
/** The clients begin this long before the fault, so that it strikes requests in flight. */
const LEAD_IN_MS = 300;
const KEYS_PER_CLIENT = 1_000;

interface Scene {
  readonly leader: RunningNode;
  readonly follower: RunningNode;
  readonly relays: ReadonlyMap<RunningNode, PeerRelay>;
}

interface Fault {
  readonly label: string;
  /** Returns the function that ends the fault. */
  begin(scene: Scene): Promise<() => unknown>;
}

const FAULTS = {
  kill: {
    label: '`kill -9`',
    async begin({ leader }) {
      await leader.kill('SIGKILL');
      return () => leader.start();
    },
  },
  pause: {
    label: '`SIGSTOP`',
    async begin({ leader }) {
      process.kill(leader.pid as number, 'SIGSTOP');
      return () => process.kill(leader.pid as number, 'SIGCONT');
    },
  },
  cut: {
    label: 'one link cut',
    async begin({ leader, follower, relays }) {
      relays.get(leader)?.cut(follower);
      relays.get(follower)?.cut(leader);
      return () => {
        for (const relay of relays.values()) relay.heal();
      };
    },
  },
} satisfies Record<string, Fault>;

const NAMES = Object.keys(FAULTS) as (keyof typeof FAULTS)[];

export const failover: ClusterBenchmark = {
  name: 'failover',
  summary: 'the stall of SET and INCR when the leader is killed, paused or cut off',
  // A round is longer than the failure detector takes, so that a second stall would be seen too.
  defaults: { only: NAMES.join(), 'warm-seconds': '12', rounds: '2', seconds: '3.5' },
  async measure(run) {
    const faults = run.options.subset('only', NAMES).map((name): Fault => FAULTS[name]);
    const rows = [['fault', '`SET`', '`INCR`', 'errors']];
    // Only a cut needs relays, which would change how the nodes notice a killed process.
    for (const [isRelayed, group] of Map.groupBy(faults, (fault) => fault === FAULTS.cut)) {
      rows.push(...(await measureCluster(run, group, isRelayed)));
    }
    return [`The worst of ${run.roundConditions}.`, '', ...table(rows)];
  },
};

async function measureCluster(run: BenchmarkRun, faults: readonly Fault[], isRelayed: boolean) {
  await using cleanup = new AsyncDisposableStack();
  const sites = Array(NODES).fill(RELAYED_SITE);
  const { nodes, stop } = await startCluster({ nodes: NODES, ...(isRelayed && { sites }) });
  cleanup.defer(stop);
  const owner = { after: (close: () => void) => cleanup.defer(close) };
  const relays = new Map<RunningNode, PeerRelay>();
  for (const node of isRelayed ? nodes : []) relays.set(node, await PeerRelay.open(owner, node));
  run.activity = 'warm-up';
  await runWrites(nodes, run.options.positive('warm-seconds'));
  const rows: string[][] = [];
  const [rounds, faultMs] = [
    run.options.integer('rounds'),
    1_000 * run.options.positive('seconds'),
  ];
  for (const fault of faults) {
    const [sets, increments]: [Gaps[], Gaps[]] = [[], []];
    for (let round = 1; round <= rounds; round++) {
      run.activity = `${fault.label}, round ${round} of ${rounds}`;
      // These writes also tell a deposed leader of its successor.
      await runWrites(nodes, 1);
      const leader = await until('one node leads', () => findLeader(nodes));
      const followers = nodes.filter((node) => node !== leader);
      const scene = { leader, follower: followers[0] as RunningNode, relays };
      const [setGaps, incrementGaps, end] = await Promise.all([
        runClients(followers, (key) => ['SET', `plain:${key}`, VALUE], LEAD_IN_MS + faultMs),
        runClients(followers, (key) => ['INCR', `count:${key}`], LEAD_IN_MS + faultMs),
        sleep(LEAD_IN_MS).then(() => fault.begin(scene)),
      ]);
      await end();
      sets.push(...setGaps);
      increments.push(...incrementGaps);
    }
    const longestMs = [sets, increments].map((all) => Math.max(...all.map((g) => g.longestMs)));
    const errors = [...sets, ...increments].reduce((sum, gaps) => sum + gaps.errors, 0);
    rows.push([fault.label, ...[...longestMs, errors].map((figure) => fixed(figure))]);
  }
  return rows;
}

/** Runs SET and INCR at their peak rate, as soon as all nodes see each other. */
async function runWrites(nodes: readonly RunningNode[], seconds: number): Promise<void> {
  await Promise.all(nodes.map((node) => node.sees(NODES)));
  const endpoint = { ports: nodes.map(({ port }) => port) };
  for (const command of [SHORT_COMMANDS.set, SHORT_COMMANDS.incr]) {
    const load = { connections: 4 * NODES, pipeline: 1, seconds: seconds / 2 };
    await runClosedLoop(endpoint, shortWorkload(command, createKeyIds(KEYS_PER_CLIENT)), load);
  }
}

/** Returns undefined unless exactly one node leads. */
export async function findLeader(nodes: readonly RunningNode[]): Promise<RunningNode | undefined> {
  const metrics = await Promise.all(nodes.map((node) => metricsOf(node)));
  const leaders = nodes.filter((_, index) => metrics[index]?.('kvorum_groups_led', 0) !== 0);
  return leaders.length === 1 ? leaders[0] : undefined;
}

function runClients(nodes: readonly RunningNode[], write: (key: string) => string[], ms: number) {
  const runClient = async (node: RunningNode) => {
    const connection = await node.connect();
    let count = 0;
    const send = () => connection.send(...write(`${node.name}:${count++ % KEYS_PER_CLIENT}`));
    return await measureGaps(send, ms).finally(() => connection.close());
  };
  return Promise.all(nodes.map(runClient));
}
