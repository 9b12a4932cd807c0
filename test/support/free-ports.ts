// Allocates ports for the nodes that a test starts. Each test process reserves a block of 100 ports
// in the same way as `kvorum/testing`, so that no other process uses them.

import { randomInt } from 'node:crypto';
import { arePortsFree, reservePorts } from '../../src/cli/dev/port-reservation.ts';

/** Ports that freePorts() has already allocated, and on which nothing may be listening yet. */
const allocated = new Set<number>();
let reservedBlock: Promise<number> | undefined;

/** Finds consecutive free ports for `nodes` nodes, with their other ports. Returns the first. */
export async function freePorts(nodes: number): Promise<number> {
  reservedBlock ??= reservePorts(100);
  const start = await reservedBlock;
  for (let attempt = 0; attempt < 1_000; attempt++) {
    const first = start + randomInt(100 - nodes);
    const ports = Array.from({ length: nodes }, (_, i) => first + i);
    if (ports.some((port) => allocated.has(port))) continue;
    for (const port of ports) allocated.add(port);
    if (await arePortsFree(first, nodes)) return first;
  }
  throw new Error('no free ports');
}
