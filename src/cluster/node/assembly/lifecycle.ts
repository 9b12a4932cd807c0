// The order in which the components of a node start and stop. The engine is open already; the port
// for other nodes follows, then gossip, and then the background work. Closing reverses that order.

import { sleep } from '../../../base/host/host.ts';
import type { Address } from '../../../base/ids.ts';
import { callPeer } from '../../../dynamo/protocol/peers.ts';
import type { Components } from './components.ts';

/**
 * Time for the leave announcement to reach other nodes, and for their earlier requests to arrive.
 */
const LEAVE_GRACE_MS = 100;

/**
 * Starts listening for other nodes (at `peerBind`; see NodeOptions) and starts all background
 * work.
 */
export async function startComponents(node: Components, peerBind?: Address): Promise<void> {
  const { network, log } = node.host;
  const handlers = {
    responder: node.responder,
    gossip: node.gossip,
    topology: node.learner,
    foreignClusters: node.foreignClusters,
    addressGuard: node.addressGuard,
    leaseholders: [node.replication, node.servers],
  };
  await node.feed.retention.load();
  await node.intents.search();
  node.sweeper.start();
  await node.peers.open(network, handlers, peerBind);
  node.onUsers?.(node.map.topology.users);
  log.info('node started', { incarnation: node.context.engine.identity.incarnation });
  node.addressGuard.start();
  node.gossip.start();
  node.limits.start();
  node.log.start();
  node.intents.start();
  node.context.fieldExpirer.start(
    (keyspace, command) => node.log.runOnPages(keyspace, command),
    (at, expiry, rank) => node.servers.onFieldExpiry?.(at, expiry, rank),
  );
  node.learner.start();
  node.control.start();
  node.keyspaceEraser.follow();
  node.swapper.follow();
  node.replication.start();
}

/** Stops all work, and closes the engine. All requests of clients must have finished. */
export async function stopComponents(node: Components): Promise<void> {
  node.replication.closeReads();
  const guardClosed = node.addressGuard.close();
  const searchClosed = node.search.close();
  node.intents.close();
  node.loads.close();
  node.sweeper.close();
  node.context.fieldExpirer.close();
  await node.log.stop();
  // The neighbours learn from the last heartbeat whether this node leaves a lag behind.
  if (!(await node.readLag.awaitEarlierWrites())) node.gossip.announce();
  node.gossip.leave();
  node.limits.close();
  node.learner.close();
  node.partitioning.close();
  node.firstDecision.close();
  node.keyspaceEraser.close();
  node.swapper.close();
  await node.control.close();
  node.replication.close();
  if (node.map.members.length > 1) await drainForwarded(node);
  await node.peers.close();
  node.snapshotMember.close();
  node.context.rollback.savePeers(node.map.present);
  const settingsSaved = node.servers.settings.trySave();
  await Promise.all([guardClosed.then(() => node.identity.close()), settingsSaved, searchClosed]);
  await node.context.engine.close();
}

/**
 * Finishes the requests that other nodes forwarded before they received the leave announcement.
 * Otherwise the outcome of such a write would be unknown to the clients of nodes that keep
 * running.
 */
async function drainForwarded(node: Components): Promise<void> {
  const { admission, clock, requestMs, view } = node.context;
  const endMs = clock.monotonicMs() + requestMs;
  // A busy node may need longer than the grace period to process the announcement.
  const others = node.map.present.filter((each) => each !== view.self && view.isAlive(each));
  const request = { kind: 'read-clock' } as const;
  await Promise.all(others.map((member) => callPeer(node.peers, member, request, requestMs)));
  const isBusy = () => admission.inFlight > 0 || node.log.isBusy;
  do await sleep(clock, LEAVE_GRACE_MS);
  while (isBusy() && clock.monotonicMs() < endMs);
}
