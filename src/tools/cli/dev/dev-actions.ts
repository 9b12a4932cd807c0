// Performs the requests to a development cluster, and waits until they have taken effect.
//
// Requests may overlap. Each changes the cluster at once, and then waits until the failure
// detectors of the running nodes agree with the latest state of the processes and the network.

import { setTimeout as sleep } from 'node:timers/promises';
import { badOption, KvorumError } from '../../../base/errors.ts';
import type { DevNodeReport, DevRequest, DevResponse } from '../../../server/api/dev.ts';
import type { DevCluster } from './dev-cluster.ts';
import { NODES_MAX } from './dev-layout.ts';
import type { NodeObservation } from './dev-node.ts';
import { parseDevRequest } from './dev-request.ts';

const POLL_MS = 50;
const MIGRATION_POLL_MS = 200;
/** A node that is paused during a poll does not respond, so the poll is repeated without it. */
const POLL_TIMEOUT_MS = 2_000;
/** Failure detection takes two seconds. The rest allows for an overloaded machine. */
const DETECTION_TIMEOUT_MS = 60_000;
const MIGRATION_TIMEOUT_MS = 240_000;
/** A link with a longer delay may look like a failure for as long as the delay lasts. */
const TOLERATED_DELAY_MS = 250;

/** Rejects with BAD_OPTION for an invalid request, and with NO_ANSWER if it has no effect. */
export async function performRequest(cluster: DevCluster, input: unknown): Promise<DevResponse> {
  const request = parseDevRequest(input, cluster.names);
  if (request.action === 'status') return { nodes: reportNodes(cluster) };
  let added: string | undefined;
  if (request.action === 'add-node') {
    await untilIntact(cluster, 'add a node');
    if (cluster.names.length >= NODES_MAX) {
      throw badOption(`a development cluster has at most ${NODES_MAX} nodes`, 'Use kvorum start.');
    }
    added = await cluster.add();
  } else await apply(cluster, request);
  await waitForEffect(cluster, added);
  return { nodes: reportNodes(cluster), added };
}

async function apply(cluster: DevCluster, request: DevRequest): Promise<void> {
  switch (request.action) {
    case 'kill':
      return cluster.childOf(request.node).kill();
    case 'restart':
      return cluster.restart(request.node);
    case 'pause':
      return cluster.childOf(request.node).pause();
    case 'resume':
      return cluster.childOf(request.node).resume();
    case 'isolate':
      return cluster.network.isolate(request.node);
    case 'partition':
      return cluster.network.partition(request.groups);
    case 'delay':
      return cluster.network.delay(request.node, request.ms);
    case 'heal':
      return cluster.network.heal();
    case 'flush':
      await untilIntact(cluster, 'flush');
      return cluster.flush();
  }
}

function reportNodes(cluster: DevCluster): DevNodeReport[] {
  const { names, network } = cluster;
  return names.map((name) => {
    const { node, pid, state, hasEnded } = cluster.childOf(name);
    return {
      name,
      state,
      pid: hasEnded ? undefined : pid,
      clientAddress: node.clientAddress,
      httpAddress: node.httpAddress,
      directory: node.directory,
      cutOffFrom: names.filter((other) => network.faultBetween(name, other) === 'cut'),
      delayMs: network.delayMsOf(name),
    };
  });
}

/** Waits for the nodes that are starting. Rejects with BAD_OPTION if there is any other fault. */
async function untilIntact(cluster: DevCluster, purpose: string): Promise<void> {
  requireIntact(cluster, purpose);
  await Promise.all(cluster.children.map((child) => child.untilReady()));
  await waitForEffect(cluster, undefined);
  requireIntact(cluster, purpose);
}

function requireIntact(cluster: DevCluster, purpose: string): void {
  for (const { name, state, cutOffFrom } of reportNodes(cluster)) {
    if (cutOffFrom.length > 0) {
      throw badOption(`cannot ${purpose} during a partition`, 'Heal the network first.');
    }
    if (state === 'running' || state === 'starting') continue;
    const fix = `${state === 'paused' ? 'Resume' : 'Restart'} ${name} first.`;
    throw badOption(`cannot ${purpose} while ${name} is not running`, fix);
  }
}

/** `added` names a new node, whose migration must end too. */
async function waitForEffect(cluster: DevCluster, added: string | undefined): Promise<void> {
  const timeoutMs = added === undefined ? DETECTION_TIMEOUT_MS : MIGRATION_TIMEOUT_MS;
  const endMs = performance.now() + timeoutMs;
  const findObstacle = async (name: string) => {
    const timeout = sleep(POLL_TIMEOUT_MS, undefined, { ref: false });
    const observation = await Promise.race([cluster.update(name), timeout]);
    if (observation === undefined) return `${name} does not respond`;
    if (observation.isResuming) return `${name} is still resuming from a pause`;
    if (added !== undefined && (observation.isMigrating || !(added in observation.liveness))) {
      return `${added} is still receiving its keys`;
    }
    return findDisagreement(cluster, name, observation);
  };
  // Paused and starting nodes get the faults too, but are not waited for.
  for (const name of cluster.names) void cluster.update(name);
  for (;;) {
    const running = cluster.names.filter((name) => cluster.childOf(name).state === 'running');
    const obstacle = (await Promise.all(running.map(findObstacle))).find(Boolean);
    if (obstacle === undefined) return;
    if (performance.now() > endMs) {
      const why = `after ${timeoutMs / 1_000} seconds, ${obstacle}`;
      throw new KvorumError('NO_ANSWER', why, 'Check whether the machine is overloaded.');
    }
    await sleep(added === undefined ? POLL_MS : MIGRATION_POLL_MS);
  }
}

/** Describes a node whose failure or return the observer has not detected yet. */
function findDisagreement(
  cluster: DevCluster,
  observer: string,
  { liveness }: NodeObservation,
): string | undefined {
  // A node that has left the cluster gets no gossip.
  if (!(observer in liveness)) return undefined;
  for (const name of cluster.names.filter((each) => each in liveness)) {
    const { state } = cluster.childOf(name);
    const fault = cluster.network.faultBetween(observer, name) ?? 0;
    // The user may have started an exited node by hand.
    const mustBeDown = fault === 'cut' || state === 'killed' || state === 'paused';
    const mustBeAlive = fault !== 'cut' && fault <= TOLERATED_DELAY_MS && state === 'running';
    if (liveness[name] ? mustBeDown : mustBeAlive) {
      return `${observer} still considers ${name} ${liveness[name] ? 'alive' : 'down'}`;
    }
  }
  return undefined;
}
