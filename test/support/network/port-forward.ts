// Forwards one loopback port to another address, as `kubectl port-forward` or `ssh -L` does.

import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { type Address, joinAddress, splitAddress } from '../../../src/base/ids.ts';

export interface PortForward {
  readonly address: Address;
  /** Everything that clients have sent, as Latin-1 text. */
  readonly sent: () => string;
  /** Cuts the next connection that sends this text, as soon as its reply arrives. */
  loseReplyTo(text: string): void;
  /** While frozen, nothing is passed on in either direction. */
  setFrozen(isFrozen: boolean): void;
}

/** Forwards `port`, by default a free port, to `target` until the test ends. */
export async function forwardPort(t: TestContext, target: string, port = 0): Promise<PortForward> {
  const sockets = new Set<Socket>();
  let sent = '';
  let fatalText: string | undefined;
  let isFrozen = false;
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (client) => {
    const node = connect({ ...splitAddress(target), allowHalfOpen: true, noDelay: true });
    let isDoomed = false;
    client.on('data', (chunk: Buffer) => {
      sent += chunk.toString('latin1');
      if (fatalText !== undefined && chunk.includes(fatalText)) {
        fatalText = undefined;
        isDoomed = true;
      }
      node.write(chunk);
    });
    node.on('data', (chunk: Buffer) => (isDoomed ? client.destroy() : client.write(chunk)));
    for (const [socket, other] of [
      [client, node],
      [node, client],
    ] as const) {
      sockets.add(socket);
      if (isFrozen) socket.pause();
      socket.on('end', () => other.end()).on('error', () => other.destroy());
      socket.on('close', () => {
        sockets.delete(socket);
        other.destroySoon();
      });
    }
  });
  await once(server.listen(port, '127.0.0.1'), 'listening');
  t.after(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  return {
    address: joinAddress('127.0.0.1', (server.address() as AddressInfo).port),
    sent: () => sent,
    loseReplyTo(text) {
      fatalText = text;
    },
    setFrozen(value) {
      isFrozen = value;
      for (const socket of sockets) value ? socket.pause() : socket.resume();
    },
  };
}
