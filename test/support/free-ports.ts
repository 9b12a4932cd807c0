// Ports for the nodes that a test starts. Each test process has a hundred of its own, and listens
// on the last of them for as long as it runs, so that no other one takes the same hundred.

import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { firstTakenPort } from '../../src/cli/dev/dev-layout.ts';
import { HTTP_OFFSET, PEER_OFFSET } from '../../src/config/member-list.ts';

/** Ports for which freePorts() was asked: perhaps nobody listens on them yet. */
const given = new Set<number>();
let ownHundred: Promise<number> | undefined;

/**
 * Finds consecutive free ports for `nodes` nodes, with their HTTP and peer ports, and returns the
 * first.
 */
export async function freePorts(nodes: number): Promise<number> {
  ownHundred ??= takeHundred();
  const start = await ownHundred;
  for (let attempt = 0; attempt < 1_000; attempt++) {
    const first = start + randomInt(100 - nodes);
    const ports = Array.from({ length: nodes }, (_, i) => first + i);
    if (ports.some((port) => given.has(port))) continue;
    for (const port of ports) given.add(port);
    const all = ports.flatMap((port) => [port, port + HTTP_OFFSET, port + PEER_OFFSET]);
    if ((await firstTakenPort(all)) === undefined) return first;
  }
  throw new Error('no free ports');
}

async function takeHundred(): Promise<number> {
  for (let attempt = 0; attempt < 1_000; attempt++) {
    // Below the ephemeral port range of the kernel. HTTP and peer ports are in the two thousands
    // that follow.
    const start = 3_000 * randomInt(4, 10) + 100 * randomInt(10);
    const guard = createServer()
      .unref()
      .listen(start + 99, '127.0.0.1');
    try {
      await once(guard, 'listening');
      return start;
    } catch {
      // Another test process has this hundred.
    }
  }
  throw new Error('no free ports');
}
