// A TCP load balancer on a free loopback port. It passes connections to its targets in turn.

import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';

const SOCKET_OPTIONS = { allowHalfOpen: true, noDelay: true };

export interface LoadBalancer {
  readonly port: number;
  /** Stops listening. Open connections end with their client or their target. */
  close(): void;
}

export async function startLoadBalancer(targetPorts: readonly number[]): Promise<LoadBalancer> {
  let accepted = 0;
  const server = createServer(SOCKET_OPTIONS, (client) => {
    const port = targetPorts[accepted++ % targetPorts.length] as number;
    const target = connect({ host: '127.0.0.1', port, ...SOCKET_OPTIONS });
    client.pipe(target).pipe(client);
    client.on('error', () => target.destroy());
    target.on('error', () => client.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { port: (server.address() as AddressInfo).port, close: () => server.close() };
}
