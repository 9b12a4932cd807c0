// Allocates ports for the nodes that a test starts. Each test process reserves a block of 100 ports
// by listening on the block's last port for as long as it runs, so that no other process uses the
// same block.

import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { firstTakenPort } from '../../src/cli/dev/dev-layout.ts';
import { HTTP_OFFSET, PEER_OFFSET } from '../../src/config/member-list.ts';
import { REPLICA_OFFSET, SENTINEL_OFFSET } from '../../src/config/sentinel-config.ts';

const OFFSETS = [0, HTTP_OFFSET, PEER_OFFSET, SENTINEL_OFFSET, REPLICA_OFFSET];

/** Ports that freePorts() has already allocated, and on which nothing may be listening yet. */
const allocated = new Set<number>();
let reservedBlock: Promise<number> | undefined;

/** Finds consecutive free ports for `nodes` nodes, with their other ports. Returns the first. */
export async function freePorts(nodes: number): Promise<number> {
  reservedBlock ??= reserveBlock();
  const start = await reservedBlock;
  for (let attempt = 0; attempt < 1_000; attempt++) {
    const first = start + randomInt(100 - nodes);
    const ports = Array.from({ length: nodes }, (_, i) => first + i);
    if (ports.some((port) => allocated.has(port))) continue;
    for (const port of ports) allocated.add(port);
    const all = ports.flatMap((port) => OFFSETS.map((offset) => port + offset));
    if ((await firstTakenPort(all)) === undefined) return first;
  }
  throw new Error('no free ports');
}

async function reserveBlock(): Promise<number> {
  for (let attempt = 0; attempt < 1_000; attempt++) {
    // Stays below the kernel's ephemeral port range. The other ports of a node are in the following
    // 4,000 ports.
    const start = 12_000 + 5_000 * randomInt(4) + 100 * randomInt(10);
    const guard = createServer()
      .unref()
      .listen(start + 99, '127.0.0.1');
    try {
      await once(guard, 'listening');
      return start;
    } catch {
      // Another test process has reserved this block.
    }
  }
  throw new Error('no free ports');
}
