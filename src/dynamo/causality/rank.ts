// The place of a version among all versions of its key (origin.ts), in a form that can travel
// without the version. Subscribers get the messages of a key in this order (services/pubsub/).

import { newestOriginIn } from './counter.ts';
import { type Dot, nodeNumberOf } from './dot.ts';
import type { HybridTime } from './hybrid-clock.ts';
import { latestOf, type ObjectVersion } from './siblings.ts';
import type { Sibling } from './stored-object.ts';

export interface Rank {
  readonly originTime: HybridTime;
  readonly originNode: number;
  readonly time: HybridTime;
  /** Whether the version was only observed. An observation follows the write of its version. */
  readonly isRead: boolean;
}

export function compareRanks(a: Rank, b: Rank): number {
  return (
    a.originTime - b.originTime ||
    a.originNode - b.originNode ||
    a.time - b.time ||
    Number(a.isRead) - Number(b.isRead)
  );
}

/** Returns the rank of the latest sibling. A key without siblings precedes all writes. */
export function rankOf(object: ObjectVersion, access: 'read' | 'write'): Rank {
  const latest = latestOf(object);
  const isRead = access === 'read';
  if (latest === undefined) return { originTime: 0, originNode: 0, time: 0, isRead };
  const origin = newestOriginIn(latest as Sibling);
  return { originTime: origin.time, originNode: origin.node, time: latest.time, isRead };
}

export function rankOfBlindWrite({ actor }: Dot, time: HybridTime): Rank {
  return { originTime: time, originNode: nodeNumberOf(actor), time, isRead: false };
}
