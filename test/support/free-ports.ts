// Allocates ports for the nodes that a test starts. They are reserved in the same way as by
// `kvorum/testing`, so that no other process uses them.

import { reservePorts } from '../../src/tools/cli/dev/port-reservation.ts';

/**
 * Finds consecutive free ports for `nodes` nodes, with their other ports, and returns the first.
 * Each call gets blocks of its own, which stay reserved until the process ends.
 */
export function freePorts(nodes: number): Promise<number> {
  return reservePorts(nodes);
}
