// Puts the cluster time of a node ahead, which no step of its clock does.

import { mock } from 'node:test';
import type { Node } from '../../src/cluster/node/node.ts';
import { ClusterTime } from '../../src/cluster/node/time/cluster-time.ts';

/** Acts like a frame from a member that is ahead, such as a node of 0.4.0 with a fast clock. */
export function advanceClusterTime(node: Node | undefined, ms: number): void {
  const spy = mock.method(ClusterTime.prototype, 'wallMs');
  const nowMs = node!.wallMs();
  const time = spy.mock.calls[0]!.this as ClusterTime;
  spy.mock.restore();
  time.observe(nowMs + ms);
}
