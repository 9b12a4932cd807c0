// A TCP relay in front of a node's peer port, with which a test cuts all links to that node without
// special rights. The node binds 127.0.0.1 and advertises 127.0.0.2, where the relay listens. Nodes
// send only on connections that they have opened, so the cut is one-way: the node still reaches the
// others, but hears nothing. Connections stay open, as when a cable breaks.

import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import type { TestContext } from 'node:test';
import type { NodeSite, RunningNode } from './cluster-fixture.ts';

/** The site of a node that is to get a relay. The second loopback address needs Linux. */
export const RELAYED_SITE: NodeSite = {
  ...{ host: '127.0.0.1', peerHost: '127.0.0.2', peerBindHost: '127.0.0.1' },
  launcher: [],
};

export class PeerRelay {
  readonly #sockets = new Set<Socket>();
  #isCut = false;

  /** Opens the relay of a node at RELAYED_SITE, until the end of the test. */
  static async open(owner: TestContext, { peerPort, site }: RunningNode): Promise<PeerRelay> {
    const relay = new PeerRelay();
    const server = createServer({ noDelay: true }, (inbound) => {
      const outbound = connect({ host: site.peerBindHost, port: peerPort, noDelay: true });
      relay.#forward(inbound, outbound);
      relay.#forward(outbound, inbound);
    });
    owner.after(() => {
      server.close();
      for (const socket of relay.#sockets) socket.destroy();
    });
    await once(server.listen(peerPort, site.peerHost), 'listening');
    return relay;
  }

  cut(): void {
    this.#isCut = true;
    for (const socket of this.#sockets) socket.pause();
  }

  /** Ends the cut. The bytes that were held back are delivered late. */
  heal(): void {
    this.#isCut = false;
    for (const socket of this.#sockets) socket.resume();
  }

  #forward(from: Socket, to: Socket): void {
    this.#sockets.add(from);
    from.on('data', (bytes) => to.write(bytes));
    // A close follows every error.
    from.on('error', () => undefined);
    from.on('close', () => {
      this.#sockets.delete(from);
      to.destroy();
    });
    if (this.#isCut) from.pause();
  }
}
