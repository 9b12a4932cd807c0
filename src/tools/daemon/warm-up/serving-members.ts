// Finds the members that serve clients, for a node that has not opened its own network yet.

import { connect, type Socket } from 'node:net';
import type { PeerNames } from '../../../base/host/network/peer-names.ts';
import { type Address, splitAddress } from '../../../base/ids.ts';
import { type ClusterMember, isPresent } from '../../../cluster/topology/topology.ts';

/** A member that needs longer for a connection or a response counts as silent. */
const TIMEOUT_MS = 250;

/**
 * Returns the members that run, unless they say that they are not ready. After a restart of the
 * whole cluster they listen for peers, but wait for this node. Silence on the HTTP port proves
 * nothing, because a firewall may close that port to other nodes.
 */
export async function listServingMembers(
  members: readonly ClusterMember[],
  names: PeerNames,
): Promise<ClusterMember[]> {
  const running = await filterListening(members.filter(isPresent), names);
  const isUnready = await Promise.all(running.map((each) => saysNotReady(each, names)));
  return running.filter((_, index) => !isUnready[index]);
}

/** Returns the members whose peer port is open. A greeting would announce this node. */
export async function filterListening(
  members: readonly ClusterMember[],
  names: PeerNames,
): Promise<ClusterMember[]> {
  const isListening = await Promise.all(
    members.map(({ peerAddress }) => {
      return probe(peerAddress, names, (socket, finish) => {
        socket.once('connect', () => finish(true));
      });
    }),
  );
  return members.filter((_, index) => isListening[index]);
}

function saysNotReady({ httpAddress }: ClusterMember, names: PeerNames): Promise<boolean> {
  return probe(httpAddress, names, (socket, finish) => {
    socket.once('data', (response) => finish(/^HTTP\S+ 503/.test(response.toString())));
    socket.write('HEAD /readyz HTTP/1.0\r\n\r\n');
  });
}

/** Connects, and resolves with the result of `examine`, or with false after a failure. */
function probe(
  address: Address,
  { lookup }: PeerNames,
  examine: (socket: Socket, finish: (result: boolean) => void) => void,
): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ ...splitAddress(address), lookup });
    const finish = (result: boolean) => {
      clearTimeout(timer);
      socket.destroy();
      resolve(result);
    };
    const timer = setTimeout(finish, TIMEOUT_MS, false);
    socket.on('error', () => finish(false));
    examine(socket, finish);
  });
}
