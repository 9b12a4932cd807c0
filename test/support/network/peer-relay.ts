// A TCP relay in front of a node's peer port, with which a test cuts links to that node without
// special rights. The node binds 127.0.0.1 and advertises 127.0.0.2, where the relay listens. Nodes
// send only on connections that they have opened, so the cut is one-way: the node still reaches the
// others, but hears nothing. Connections stay open, as when a cable breaks.

import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { joinAddress } from '../../../src/base/ids.ts';
import type { NodeSite, RunningNode } from '../cluster-fixture.ts';

/** The site of a node that is to get a relay. The second loopback address needs Linux. */
export const RELAYED_SITE: NodeSite = {
  ...{ host: '127.0.0.1', peerHost: '127.0.0.2', peerBindHost: '127.0.0.1' },
  launcher: [],
};

interface Connection {
  readonly sockets: readonly Socket[];
  /** The first bytes from the node that opened the connection. They contain its address. */
  preamble: Buffer | undefined;
}

export class PeerRelay {
  readonly #connections = new Set<Connection>();
  #isCut: (connection: Connection) => boolean = () => false;

  /** Opens the relay of a node at RELAYED_SITE, until the end of its owner, such as a test. */
  static async open(
    owner: { after(close: () => void): void },
    { peerPort, site }: Pick<RunningNode, 'peerPort' | 'site'>,
  ): Promise<PeerRelay> {
    const relay = new PeerRelay();
    const server = createServer({ noDelay: true }, (inbound) => {
      relay.#join(inbound, connect({ host: site.peerBindHost, port: peerPort, noDelay: true }));
    });
    owner.after(() => {
      server.close();
      for (const { sockets } of relay.#connections) for (const socket of sockets) socket.destroy();
    });
    await once(server.listen(peerPort, site.peerHost), 'listening');
    return relay;
  }

  /** Cuts the links from all nodes, or only the link from `caller`, which must not use TLS. */
  cut(caller?: RunningNode): void {
    const address = caller && joinAddress(caller.site.peerHost, caller.peerPort);
    this.#isCut = ({ preamble }) => address === undefined || preamble?.includes(address) === true;
    for (const connection of this.#connections) this.#pauseIfCut(connection);
  }

  /** Ends the cut. The bytes that were held back are delivered late. */
  heal(): void {
    this.#isCut = () => false;
    for (const { sockets } of this.#connections) for (const socket of sockets) socket.resume();
  }

  #join(inbound: Socket, outbound: Socket): void {
    const connection: Connection = { sockets: [inbound, outbound], preamble: undefined };
    this.#connections.add(connection);
    forward(inbound, outbound);
    forward(outbound, inbound);
    inbound.once('data', (bytes: Buffer) => {
      connection.preamble = bytes;
      this.#pauseIfCut(connection);
    });
    inbound.on('close', () => this.#connections.delete(connection));
    this.#pauseIfCut(connection);
  }

  #pauseIfCut(connection: Connection): void {
    if (this.#isCut(connection)) for (const socket of connection.sockets) socket.pause();
  }
}

function forward(from: Socket, to: Socket): void {
  from.on('data', (bytes) => to.write(bytes));
  // A close follows every error.
  from.on('error', () => undefined);
  from.on('close', () => to.destroy());
}
