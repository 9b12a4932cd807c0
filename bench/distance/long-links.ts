// TCP relays that delay and count the traffic between data centers, in the same way for every
// system. They neither limit the bandwidth nor lose packets.

import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { RELAYED_SITE } from '../../test/support/network/peer-relay.ts';

/** A server binds this host. */
const SERVER_HOST = RELAYED_SITE.host;
/** A server advertises this host to its peers, with the same port. */
export const RELAY_HOST = RELAYED_SITE.peerHost;

export class LongLinks {
  /** The TCP payload that has passed between any two data centers, in both directions. */
  crossedBytes = 0;
  readonly #dataCenters: readonly string[];
  readonly #oneWayMs: number;
  readonly #listeners: Server[] = [];
  readonly #sockets = new Set<Socket>();

  /** `dataCenters` has the data center of each server. */
  constructor(dataCenters: readonly string[], roundTripMs: number) {
    this.#dataCenters = dataCenters;
    this.#oneWayMs = roundTripMs / 2;
  }

  /**
   * Opens a relay in front of the peer port of each server. Kvorum and etcd name the address of the
   * caller in the first bytes of a connection. Only the health checks of etcd do not, and so they
   * are neither delayed nor counted.
   */
  async connectServers(peerPorts: readonly number[]): Promise<void> {
    for (const [index, port] of peerPorts.entries()) {
      const isFarCaller = (greeting: Buffer) => {
        return peerPorts.some((callerPort, caller) => {
          const isFar = this.#dataCenters[caller] !== this.#dataCenters[index];
          return isFar && greeting.includes(`${RELAY_HOST}:${callerPort}`);
        });
      };
      await this.#listen({ host: RELAY_HOST, port }, port, isFarCaller);
    }
  }

  /** Returns a port through which a client or a replica in another data center reaches `port`. */
  openFarPort(port: number): Promise<number> {
    return this.#listen({ host: SERVER_HOST, port: 0 }, port, () => true);
  }

  close(): void {
    for (const listener of this.#listeners) listener.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  async #listen(
    address: { readonly host: string; readonly port: number },
    targetPort: number,
    isFarCaller: (greeting: Buffer) => boolean,
  ): Promise<number> {
    const listener = createServer({ noDelay: true }, (inbound) => {
      this.#track(inbound).once('data', (greeting: Buffer) => {
        const isFar = isFarCaller(greeting);
        const outbound = connect({ host: SERVER_HOST, port: targetPort, noDelay: true });
        this.#forward(this.#track(outbound), inbound, isFar);
        this.#forward(inbound, outbound, isFar);
        inbound.unshift(greeting);
      });
    });
    this.#listeners.push(listener);
    await once(listener.listen(address), 'listening');
    return (listener.address() as AddressInfo).port;
  }

  #track(socket: Socket): Socket {
    this.#sockets.add(socket);
    // A close follows every error.
    return socket.on('error', () => undefined).on('close', () => this.#sockets.delete(socket));
  }

  #forward(from: Socket, to: Socket, isFar: boolean): void {
    // Timers of the same duration fire in the order of their creation.
    const deliver = (step: () => void) => (isFar ? setTimeout(step, this.#oneWayMs) : step());
    from.on('data', (bytes: Buffer) => {
      if (isFar) this.crossedBytes += bytes.length;
      deliver(() => to.write(bytes));
    });
    from.on('close', () => deliver(() => to.destroySoon()));
  }
}
