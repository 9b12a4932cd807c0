// Waits until a node that has opened its data may serve clients: first for the decision of
// start-decision.ts, and then for the state that the servers of a cluster share.

import { type Host, sleep } from '../../base/host/host.ts';
import type { Node } from '../../cluster/node/node.ts';
import type { RespServerInfo } from '../../redis/server-state/server-state.ts';
import { decideStart, type StartState } from './start-decision.ts';

const POLL_MS = 10;

export interface StartingProcess extends Pick<Host, 'clock' | 'log'> {
  readonly node: Node;
  readonly server: RespServerInfo;
  isStopping(): boolean;
  /** Called with what the start is waiting for. */
  onWait(awaited: string): void;
}

/** Resolves with false if the process stops first, or if another cluster has claimed the node. */
export async function waitForStart(process: StartingProcess): Promise<boolean> {
  if (!(await waitForDecision(process))) return false;
  const { node, server } = process;
  const steps = {
    'the other members to see it': () => node.servers.untilSeenAlive(),
    'the subscriptions': () => server.subscriptionLeases.whenAnnounced(),
    'the settings of the cluster': () => server.settings.sync(),
    'the other processes of its machine': () => server.machine.catchUp(),
  };
  for (const [awaited, step] of Object.entries(steps)) {
    if (process.isStopping() || node.foreignClusters.isSuspended) break;
    process.onWait(awaited);
    await step();
  }
  return !process.isStopping();
}

async function waitForDecision(process: StartingProcess): Promise<boolean> {
  const { clock, log, node } = process;
  for (let openedMs = clock.monotonicMs(); !process.isStopping(); await sleep(clock, POLL_MS)) {
    node.startProgress.advance();
    if (node.foreignClusters.isClaimed) return false;
    if (node.addressGuard.delaysStart) {
      process.onWait('a check that no other process has its address');
      openedMs = clock.monotonicMs();
      continue;
    }
    const state = readStartState(node, clock.monotonicMs() - openedMs);
    const decision = decideStart(state);
    if (decision.kind === 'serve') {
      const { warning } = decision;
      if (warning !== undefined) log.warn(warning, { missing: state.membersMissing });
      return true;
    }
    process.onWait(decision.awaited);
  }
  return false;
}

function readStartState(node: Node, waitedMs: number): StartState {
  const { membersAlive, members, slotsRebuilding } = node.metrics();
  const status = node.cluster.status();
  return {
    waitedMs,
    isBehind: node.isBehind,
    knowsClusterTime: node.knowsClusterTime,
    isInFirstMigration: node.firstDecision.isInProgress,
    isFounded: status.clusterUuid !== undefined && !node.firstDecision.isDue,
    membersMissing: members - membersAlive,
    hasQuorum: node.served().hasQuorum,
    isRebuilding: slotsRebuilding > 0,
    isOtherRebuilding: status.members.some(({ id, health }) => {
      return id !== status.self && health.load.isRebuilding;
    }),
    isEmpty: node.topology.placement.moving === undefined && !node.foreignClusters.hasKeys(),
  };
}
