import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../../../../sim/world/sim-host.ts';
import { Side } from '../../../../test/support/replication/test-sides.ts';
import { OWNER } from '../../../../test/support/storage/test-engine.ts';
import { ALL_SLOTS } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { Engine } from '../../../parts/storage/engine.ts';
import { openEngine } from '../../../parts/storage/open-engine.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { DEFAULT_KEYSPACE } from '../../protocol/keyspace.ts';
import { Handover } from './handover.ts';

const KEYSPACE = DEFAULT_KEYSPACE;
const NOTHING = { kind: 'watermarks', rebuilding: [], watermarks: [], whole: [] } as const;

test('handover restarts when a member returns, even if another member is down', async () => {
  const world = new SimWorld(1);
  const host = world.node('n1').boot();
  const side = new Side(0, await world.settle(openEngine(host, OWNER)), host.clock);
  // All slots move from member 1 to member 0, which is this node.
  let away: MemberIndex = 2;
  const view = {
    ...side.context.view,
    ...{ memberCount: 4, isUnreachable: (member: MemberIndex) => member === away },
    ...{ primaries: () => [1], isFilling: () => true },
    otherSide: () => ({ keyspace: KEYSPACE, primaries: [0] }),
  };
  const handOver = new Handover({ ...side.context, view });
  const compared = { member: 1, keyspace: KEYSPACE, ...ALL_SLOTS };
  equal(handOver.needsMemberIn(KEYSPACE, 1), true);
  await world.settle(handOver.end(compared, NOTHING, new Set()));
  handOver.follow();
  equal(handOver.needsMemberIn(KEYSPACE, 1), false);
  away = 3;
  handOver.follow();
  equal(handOver.needsMemberIn(KEYSPACE, 1), true);
});

test('a full primary that keeps a slot is excused if all that leave are replaced', async () => {
  const world = new SimWorld(1);
  const host = world.node('n1').boot();
  const side = new Side(0, await world.settle(openEngine(host, OWNER)), host.clock);
  const rebuild = Object.assign(side.context.rebuild, { slotsIn: () => SlotSet.NONE });
  const isExcused = (
    old: number[],
    next: number[],
    { state = 'disk-full', r = KEYSPACE.r } = {},
  ) => {
    const view = {
      ...side.context.view,
      memberCount: 5,
      primaries: () => old,
      isFilling: () => true,
      dataCenterOf: (member: MemberIndex) => (member === 4 ? 'west' : 'east'),
      otherSide: () => ({ keyspace: { ...KEYSPACE, r }, primaries: next }),
    };
    const engine = { state } as Engine;
    const handOver = new Handover({ ...side.context, engine, rebuild, view });
    return SlotSet.ofBits(handOver.handedOver()).size > 0;
  };
  equal(isExcused([0, 1, 2], [0, 1, 3]), true);
  equal(isExcused([0, 1, 2], [0, 1, 3], { state: 'open' }), false);
  equal(isExcused([0, 1, 2], [0, 1, 3], { r: 1 }), false);
  equal(isExcused([0, 1, 2], [0, 1, 4]), false);
  equal(isExcused([0, 1, 2], [0, 1]), false);
  equal(isExcused([1, 2, 3], [0, 1, 2]), false);
});

test('slot 0 of an unpartitioned keyspace is handed over only with all others', async () => {
  const world = new SimWorld(1);
  const host = world.node('n1').boot();
  const side = new Side(0, await world.settle(openEngine(host, OWNER)), host.clock);
  const view = {
    ...side.context.view,
    ...{ primaries: () => [1], isFilling: () => true, movesAsOne: () => true },
    otherSide: () => ({ keyspace: KEYSPACE, primaries: [0] }),
  };
  const rebuild = Object.assign(side.context.rebuild, { slotsIn: () => SlotSet.NONE });
  const handOver = new Handover({ ...side.context, view, rebuild });
  const compared = { member: 1, keyspace: KEYSPACE, ...ALL_SLOTS };
  const isFirstReady = () => SlotSet.ofBits(handOver.handedOver()).has(ALL_SLOTS.fromSlot);
  await world.settle(handOver.end(compared, NOTHING, new Set([ALL_SLOTS.toSlot])));
  equal(isFirstReady(), false);
  await world.settle(handOver.end(compared, NOTHING, new Set()));
  equal(isFirstReady(), true);
});
