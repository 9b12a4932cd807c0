import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../../../../sim/world/sim-host.ts';
import { Side } from '../../../../test/support/replication/test-sides.ts';
import { OWNER } from '../../../../test/support/storage/test-engine.ts';
import type { Slot } from '../../../base/ids.ts';
import { openEngine } from '../../../parts/storage/open-engine.ts';
import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import { DEFAULT_KEYSPACE } from '../../protocol/keyspace.ts';
import type { OpenPurgeRequest, PurgeOpened } from '../../protocol/messages/purge-messages.ts';
import { PurgeMember } from './purge-member.ts';

const keyspace = DEFAULT_KEYSPACE.number;
const SLOTS = [7, 8] as Slot[];

async function startMember() {
  const world = new SimWorld(1);
  const host = world.node('n1').boot();
  const { context } = new Side(0, await world.settle(openEngine(host, OWNER)), host.clock);
  const rebuilding = new Set<Slot>();
  context.rebuild.isRebuilding = ({ slot }) => rebuilding.has(slot);
  const member = new PurgeMember(context, { appliedIn: () => 0, findOldestRunMs: () => Infinity });
  const request = { keyspace, slots: SLOTS, leader: 1, epoch: 1, watermark: EMPTY_VECTOR };
  const tryOpen = (options: Partial<OpenPurgeRequest> = {}) => {
    return world.settle(member.open({ ...request, kind: 'open-purge', ...options }));
  };
  const open = async (options?: Partial<OpenPurgeRequest>) => {
    const reply = await tryOpen(options);
    ok(reply.kind === 'purge-opened');
    return reply;
  };
  /**
   * Tries to raise the watermarks of both slots, and returns the slots that have a watermark
   * afterwards.
   */
  const raise = async ({ last, token }: PurgeOpened) => {
    const slots = SLOTS.map((slot) => ({ slot, watermark: [last] }));
    const rest = { keyspace, token, nowMs: 0, swept: [] };
    await world.settle(member.raise({ ...rest, kind: 'raise-watermarks', slots }));
    return SLOTS.filter((slot) => context.watermarks.watermarkOf({ keyspace, slot }).length > 0);
  };
  return { world, context, member, rebuilding, tryOpen, open, raise };
}

test('a slot that was dropped during a purge gets no watermark', async () => {
  const { member, open, raise } = await startMember();
  const opened = await open();
  member.leave({ keyspace, slot: 7 as Slot });
  deepEqual(await raise(opened), [8]);
});

test('a purge does not survive a topology change', async () => {
  const { member, open, raise, tryOpen } = await startMember();
  equal((await tryOpen({ epoch: 2 })).kind, 'refused');
  const opened = await open();
  member.leaveAll();
  deepEqual(await raise(opened), []);
});

test('a slot that is being rebuilt takes no part in a purge', async () => {
  const { open, raise, rebuilding } = await startMember();
  rebuilding.add(8 as Slot);
  deepEqual(await raise(await open()), [7]);
});

test('a slot is in one purge at a time, and a stalled purge loses the slot', async () => {
  const { context, open, raise, world } = await startMember();
  const stalled = await open();
  deepEqual((await open({ leader: 2 })).slots, []);
  await world.runFor(5 * context.requestMs + 1);
  const next = await open({ leader: 2 });
  deepEqual(await raise(stalled), []);
  deepEqual(await raise(next), SLOTS);
});
