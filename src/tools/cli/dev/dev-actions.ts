// Performs the requests to a development cluster, and waits until they have taken effect.
//
// Requests may overlap. Each changes the cluster at once, and then waits until the failure
// detectors of the running nodes agree with the latest state of the processes and the network.

import { setTimeout as sleep } from 'node:timers/promises';
import { badOption, KvorumError } from '../../../base/errors.ts';
import type { DevNodeReport, DevResponse } from '../../../server/api/dev.ts';
import type { DevCluster } from './dev-cluster.ts';
import { DEFAULT_DATA_CENTER } from './dev-data-centers.ts';
import { NODES_MAX } from './dev-layout.ts';
import type { NodeObservation } from './dev-node.ts';
import { type DevAction, parseDevRequest } from './dev-request.ts';

const POLL_MS = 50;
const MIGRATION_POLL_MS = 200;
/** A node that is paused during a poll does not respond, so the poll is repeated without it. */
const POLL_TIMEOUT_MS = 2_000;
/** Failure detection takes a few seconds. The rest allows for an overloaded machine. */
const DETECTION_TIMEOUT_MS = 60_000;
const MIGRATION_TIMEOUT_MS = 240_000;
/** A link with a longer delay may look like a failure for as long as the delay lasts. */
const TOLERATED_DELAY_MS = 250;

/** Rejects with BAD_OPTION for an invalid request, and with NO_ANSWER if it has no effect. */
export async function performRequest(cluster: DevCluster, input: unknown): Promise<DevResponse> {
  const request = parseDevRequest(input, cluster.nodes);
  if (request.action === 'status') return { nodes: reportNodes(cluster) };
  let added: string[] = [];
  if (request.action === 'add-node') {
    await untilIntact(cluster, 'add a node');
    if (cluster.names.length + request.count > NODES_MAX) {
      throw badOption(`a development cluster has at most ${NODES_MAX} nodes`, 'Use kvorum start.');
    }
    const { count: length, dataCenter } = request;
    added = await Promise.all(Array.from({ length }, () => cluster.add(dataCenter)));
  } else await apply(cluster, request);
  await waitForEffect(cluster, added);
  return { nodes: reportNodes(cluster), added: added.at(-1) };
}

async function apply(cluster: DevCluster, request: DevAction): Promise<unknown> {
  switch (request.action) {
    case 'kill':
      return Promise.all(request.names.map((name) => cluster.childOf(name).kill()));
    case 'lose':
      return Promise.all(request.names.map((name) => cluster.lose(name)));
    case 'restart':
      return Promise.all(request.names.map((name) => cluster.restart(name)));
    case 'pause':
    case 'resume':
      for (const name of request.names) cluster.childOf(name)[request.action]();
      return;
    case 'isolate':
      return cluster.network.isolate(request.names);
    case 'partition':
      return cluster.network.partition(request.groups);
    case 'delay-node':
      return cluster.network.delayNode(request.name, request.ms);
    case 'delay-data-center':
      return cluster.network.delayDataCenter(request.name, request.ms);
    case 'heal':
      return cluster.network.heal();
    case 'flush': {
      const [member] = await untilIntact(cluster, 'flush');
      return cluster.flush(member as string);
    }
  }
}

function reportNodes({ children, network, nodes }: DevCluster): DevNodeReport[] {
  return children.map(({ node, pid, state, hasEnded }) => {
    const peers = state === 'lost' ? [] : nodes;
    const cutOff = peers.filter((peer) => network.faultBetween(node, peer) === 'cut');
    const distances = peers.map((peer) => {
      const dataCenter = peer.dataCenter ?? DEFAULT_DATA_CENTER;
      return [dataCenter, network.distanceMsBetween(node, peer)] as const;
    });
    return {
      name: node.name,
      dataCenter: node.dataCenter,
      state,
      pid: hasEnded ? undefined : pid,
      clientAddress: node.clientAddress,
      httpAddress: node.httpAddress,
      directory: node.directory,
      cutOffFrom: cutOff.map(({ name }) => name),
      delayMs: network.delayMsOf(node.name),
      dataCenterDelaysMs: Object.fromEntries(distances.filter(([, ms]) => ms > 0)),
    };
  });
}

/**
 * Waits for the nodes that are starting, and resolves with the names of the members. Rejects with
 * BAD_OPTION if a member has any other fault.
 */
async function untilIntact(cluster: DevCluster, purpose: string): Promise<string[]> {
  requireIntact(cluster, listMembers(cluster, await observeRunning(cluster)), purpose);
  const starting = cluster.children.filter(({ state }) => state === 'starting');
  await Promise.all(starting.map((child) => child.untilReady()));
  const members = await waitForEffect(cluster, []);
  requireIntact(cluster, members, purpose);
  return members;
}

function requireIntact(cluster: DevCluster, members: readonly string[], purpose: string): void {
  const reports = reportNodes(cluster).filter(({ name }) => members.includes(name));
  for (const { name, dataCenter, state, cutOffFrom } of reports) {
    if (cutOffFrom.some((other) => members.includes(other))) {
      throw badOption(`cannot ${purpose} during a partition`, 'Heal the network first.');
    }
    if (state === 'running' || state === 'starting') continue;
    if (state === 'lost') {
      const hasNeighbor = cluster.nodes.some((node) => node.dataCenter === dataCenter);
      const command = hasNeighbor ? `leave ${name}` : `data-center remove ${dataCenter}`;
      const why = `cannot ${purpose} while the lost node ${name} is a member`;
      throw badOption(why, `Give it up first: kvorum ${command} --lost`);
    }
    const fix = `${state === 'paused' ? 'Resume' : 'Restart'} ${name} first.`;
    throw badOption(`cannot ${purpose} while ${name} is not running`, fix);
  }
}

/** Maps the name of each running node to its view, or to undefined if it does not respond. */
type Observations = ReadonlyMap<string, NodeObservation | undefined>;

async function observeRunning(cluster: DevCluster): Promise<Observations> {
  const running = cluster.names.filter((name) => cluster.childOf(name).state === 'running');
  const observe = async (name: string) => {
    const timeout = sleep(POLL_TIMEOUT_MS, undefined, { ref: false });
    return [name, await Promise.race([cluster.update(name), timeout])] as const;
  };
  return new Map(await Promise.all(running.map(observe)));
}

/** Returns the members of the latest known topology, and the nodes that are starting. */
function listMembers(cluster: DevCluster, observations: Observations): string[] {
  const views = [...observations.values()].filter((view) => view !== undefined);
  const [latest] = views.sort((a, b) => b.epoch - a.epoch);
  if (latest === undefined) return cluster.names;
  return cluster.names.filter((name) => {
    return name in latest.liveness || cluster.childOf(name).state === 'starting';
  });
}

/** `added` names new nodes, whose migration must end too. Resolves with the members' names. */
async function waitForEffect(cluster: DevCluster, added: readonly string[]): Promise<string[]> {
  const timeoutMs = added.length === 0 ? DETECTION_TIMEOUT_MS : MIGRATION_TIMEOUT_MS;
  const endMs = performance.now() + timeoutMs;
  const findObstacle = (name: string, observation: NodeObservation | undefined) => {
    if (observation === undefined) return `${name} does not respond`;
    if (observation.isResuming) return `${name} is still resuming from a pause`;
    const joining = added.find(
      (each) => observation.isMigrating || !(each in observation.liveness),
    );
    if (joining !== undefined) return `${joining} is still receiving its keys`;
    return findDisagreement(cluster, name, observation);
  };
  // Paused and starting nodes get the faults too, but are not waited for.
  for (const name of cluster.names) void cluster.update(name);
  for (;;) {
    const observations = await observeRunning(cluster);
    const members = listMembers(cluster, observations);
    // A former member gets no gossip.
    const observers = [...observations].filter(([name]) => {
      return members.includes(name) || added.includes(name);
    });
    const obstacle = observers.map(([name, view]) => findObstacle(name, view)).find(Boolean);
    if (obstacle === undefined) return members;
    if (performance.now() > endMs) {
      const why = `after ${timeoutMs / 1_000} seconds, ${obstacle}`;
      throw new KvorumError('NO_ANSWER', why, 'Check whether the machine is overloaded.');
    }
    await sleep(added.length === 0 ? POLL_MS : MIGRATION_POLL_MS);
  }
}

/** Describes a node whose failure or return the observer has not detected yet. */
function findDisagreement(
  cluster: DevCluster,
  observer: string,
  { liveness }: NodeObservation,
): string | undefined {
  for (const name of cluster.names.filter((each) => each in liveness)) {
    const { node, state } = cluster.childOf(name);
    const fault = cluster.network.faultBetween(cluster.childOf(observer).node, node) ?? 0;
    // The user may have started an exited node by hand.
    const mustBeDown = fault === 'cut' || ['killed', 'paused', 'lost'].includes(state);
    const mustBeAlive = fault !== 'cut' && fault <= TOLERATED_DELAY_MS && state === 'running';
    if (liveness[name] ? mustBeDown : mustBeAlive) {
      return `${observer} still considers ${name} ${liveness[name] ? 'alive' : 'down'}`;
    }
  }
  return undefined;
}
