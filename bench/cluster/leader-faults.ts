// Measures how long writes stall when the leader is paused, or loses its link to one follower. One
// client of each follower increments a counter meanwhile. The three nodes form a cluster of their
// own, because their links pass relays, which would slow other measurements.

import { type RunningNode, startCluster } from '../../test/support/cluster-fixture.ts';
import { PeerRelay, RELAYED_SITE } from '../../test/support/peer-relay.ts';
import { incrementFor } from '../load/increment-gaps.ts';
import { median } from '../median.ts';
import type { BenchmarkRun } from './benchmark-run.ts';
import { fixed, table } from './markdown.ts';
import { findLeader } from './systems.ts';

const NODES = 3;
const WARM_UP_MS = 500;
/** Longer than the failure detector takes, so that a second stall would be seen too. */
const FAULT_MS = 4_500;

type Relays = ReadonlyMap<RunningNode, PeerRelay>;

interface Fault {
  readonly label: string;
  /** Returns the function that ends the fault. */
  begin(link: { leader: RunningNode; follower: RunningNode }, relays: Relays): () => void;
}

export const FAULTS = {
  pause: {
    label: 'the leader is paused',
    begin({ leader }) {
      process.kill(leader.pid as number, 'SIGSTOP');
      return () => process.kill(leader.pid as number, 'SIGCONT');
    },
  },
  cut: {
    label: 'one link of the leader is cut',
    begin({ leader, follower }, relays) {
      relays.get(leader)?.cut(follower);
      relays.get(follower)?.cut(leader);
      return () => {
        for (const relay of relays.values()) relay.heal();
      };
    },
  },
} satisfies Record<string, Fault>;

/** Returns the conditions and results as lines of Markdown. */
export async function measureFaults(run: BenchmarkRun, faults: readonly Fault[]) {
  const rounds = run.options.integer('rounds');
  const cluster = await startCluster({ nodes: NODES, sites: Array(NODES).fill(RELAYED_SITE) });
  const closers: (() => void)[] = [];
  const rows = [['writes resume after', 'ms', 'worst ms', 'errors']];
  try {
    const owner = { after: (close: () => void) => closers.push(close) };
    const relays = new Map<RunningNode, PeerRelay>();
    for (const node of cluster.nodes) relays.set(node, await PeerRelay.open(owner, node));
    for (const fault of faults) {
      const longestMs: number[] = [];
      let errors = 0;
      for (let round = 1; round <= rounds; round++) {
        run.activity = `${fault.label}, round ${round} of ${rounds}`;
        const clients = await runRound(fault, relays);
        longestMs.push(Math.max(...clients.map((gaps) => gaps.longestMs)));
        for (const gaps of clients) errors += gaps.errors;
      }
      const figures = [median(longestMs), Math.max(...longestMs), errors];
      rows.push([fault.label, ...figures.map((figure) => fixed(figure))]);
    }
  } finally {
    await cluster.stop();
    for (const close of closers) close();
  }
  const figure = "The longest gap between the acknowledged INCRs of a follower's client";
  return [`${figure}; the median of ${rounds} rounds.`, '', ...table(rows)];
}

/** Returns the gaps that the client of each follower has seen during the fault. */
async function runRound(fault: Fault, relays: Relays) {
  const nodes = [...relays.keys()];
  await Promise.all(nodes.map((node) => node.sees(NODES)));
  // The warm-up also tells a deposed leader of its successor.
  await Promise.all(nodes.map((node) => incrementOn(node, WARM_UP_MS)));
  const leader = await findLeader(nodes);
  if (leader === undefined) throw new Error('no node leads the group after the warm-up');
  const followers = nodes.filter((node) => node !== leader);
  const end = fault.begin({ leader, follower: followers[0] as RunningNode }, relays);
  return await Promise.all(followers.map((node) => incrementOn(node, FAULT_MS))).finally(end);
}

async function incrementOn(node: RunningNode, ms: number) {
  const connection = await node.connect();
  return await incrementFor(connection, ms).finally(() => connection.close());
}
