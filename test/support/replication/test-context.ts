// A replication context for unit tests of single components.

import type { Clock } from '../../../src/base/host/host.ts';
import { nodeClock } from '../../../src/base/host/node-clock.ts';
import { nodeRandom } from '../../../src/base/host/node-random.ts';
import { SLOT_COUNT, type Slot } from '../../../src/base/ids.ts';
import { SlotSet, type SlotSpan } from '../../../src/base/slot-set.ts';
import { Admission } from '../../../src/dynamo/admission/admission.ts';
import { BackgroundBudget } from '../../../src/dynamo/admission/background-budget.ts';
import { SlotTraffic } from '../../../src/dynamo/admission/slot-traffic.ts';
import { WriteStalls } from '../../../src/dynamo/admission/write-stalls.ts';
import type { ClusterView } from '../../../src/dynamo/protocol/cluster-view.ts';
import { DEFAULT_KEYSPACE } from '../../../src/dynamo/protocol/keyspace.ts';
import type { ReplicationContext } from '../../../src/dynamo/replication/replica/context.ts';
import { PrimarySwitch } from '../../../src/dynamo/replication/replica/primary-switch.ts';
import { TransferRoom } from '../../../src/dynamo/replication/replica/recovery/transfer-room.ts';
import { watchLog } from '../internal-errors/internal-errors.ts';

/**
 * Fields that are not in `overrides` and have no default are undefined, so the component under test
 * must not use them.
 */
export function testContext(
  overrides: {
    readonly [Name in keyof ReplicationContext]?: Partial<ReplicationContext[Name]>;
  },
): ReplicationContext {
  const clock = (overrides.clock ?? nodeClock()) as Clock;
  const counters = { admission: new Admission(clock), traffic: new SlotTraffic() };
  const machine = { clock, log: watchLog('n1'), random: nodeRandom(), ...counters };
  const budget = new BackgroundBudget(clock);
  const settings = { requestMs: 1_000, digestSeed: 7 };
  const view = overrides.view ?? {};
  if (view.keyspaces === undefined) Object.assign(view, { keyspaces: [DEFAULT_KEYSPACE] });
  const context = { ...machine, ...settings, budget, ...overrides, view } as ReplicationContext;
  return {
    ...context,
    stalls: new WriteStalls(context),
    primarySwitch: new PrimarySwitch(context),
    transferRoom: new TransferRoom(context, () => false),
  };
}

/** Builds the slot queries of a ClusterView from a function that returns the replicas of a slot. */
export function createSlotQueries(
  replicas: ClusterView['replicas'],
): Pick<ClusterView, 'replicas' | 'heldBy' | 'slotsWhere'> {
  const slotsWhere: ClusterView['slotsWhere'] = (predicate) => {
    const spans: SlotSpan[] = [];
    for (let from = 0, end = 0; from < SLOT_COUNT; from = ++end) {
      while (end < SLOT_COUNT && predicate(end as Slot)) end++;
      if (end > from) spans.push({ fromSlot: from as Slot, toSlot: (end - 1) as Slot });
    }
    return SlotSet.ofSpans(spans);
  };
  return {
    replicas,
    slotsWhere,
    heldBy: (keyspace, member) => slotsWhere((slot) => replicas(keyspace, slot).includes(member)),
  };
}
