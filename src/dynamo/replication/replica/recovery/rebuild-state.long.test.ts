import { deepEqual, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import {
  createSlotQueries,
  testContext,
} from '../../../../../test/support/replication/test-context.ts';
import { hasCode } from '../../../../base/errors.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../../base/ids.ts';
import { SlotSet } from '../../../../base/slot-set.ts';
import type { Engine } from '../../../../parts/storage/engine.ts';
import type { Change, EngineKey, Put } from '../../../../parts/storage/engine-key.ts';
import type { ClusterView } from '../../../protocol/cluster-view.ts';
import { DEFAULT_KEYSPACE } from '../../../protocol/keyspace.ts';
import { RebuildState, readRebuilt, rebuiltPut } from './rebuild-state.ts';

const LAST = (SLOT_COUNT - 1) as Slot;
const { number } = DEFAULT_KEYSPACE;
/** Node 0 is a primary of even slots, with node 1, and from slot 100 on with node 2 as well. */
const primaries = (_: unknown, slot: Slot) => {
  if (slot % 2 === 1) return [1, 2];
  return slot < 100 ? [1, 0] : [2, 0, 1];
};
type Replicas = ClusterView['replicas'];

const VIEW = {
  epoch: 2,
  self: 0,
  isPresent: () => true,
  isUnreachable: () => false,
  ...createSlotQueries(primaries),
  keyspace: () => DEFAULT_KEYSPACE,
  memberCount: 4,
} as unknown as ClusterView;

const REQUEST_MS = 3_000;

/**
 * A fake engine that stores the rebuild record, and a factory that loads a RebuildState from it as
 * at process start.
 */
class Disk {
  value: Buffer | undefined;
  /** Whether the engine currently rejects writes. */
  isBusy = false;
  nowMs = 0;
  isNewCluster = false;
  replicas: Replicas = primaries;

  async rebuildState(): Promise<RebuildState> {
    const write = ([change]: readonly Change[]) => {
      if (this.isBusy) throw new Error('not now');
      this.value = change?.kind === 'put' ? change.value : undefined;
      return { sequence: 1, durable: Promise.resolve() };
    };
    const get = () => (this.value === undefined ? undefined : { value: this.value, sequence: 1 });
    const engine = { write, get, identity: { incarnationBefore: 1 } } as unknown as Engine;
    const clock = { monotonicMs: () => this.nowMs };
    const replicas: Replicas = (keyspace, slot) => this.replicas(keyspace, slot);
    const startedTogether = () => this.isNewCluster;
    const view = { ...VIEW, startedTogether, ...createSlotQueries(replicas) };
    const rebuildState = new RebuildState(
      testContext({ engine, clock, view, requestMs: REQUEST_MS }),
    );
    await rebuildState.load();
    this.nowMs += REQUEST_MS;
    return rebuildState;
  }
}

type Step = readonly ['level', 1 | 2, number, number, number[]] | readonly ['begin', number[]];

const slots = fc.oneof(fc.nat(LAST), fc.constantFrom(0, 98, 100, LAST - 1));
const some = fc.array(slots, { maxLength: 4 });
const ranges = fc.oneof(fc.constant([0, LAST] as const), fc.tuple(slots, slots));
const steps = fc.array(
  fc.oneof(
    fc
      .tuple(fc.constantFrom(1 as const, 2 as const), ranges, some)
      .map(([member, [from, to], except]): Step => ['level', member, from, to, except]),
    some.map((slots): Step => ['begin', slots]),
  ),
  { maxLength: 10 },
);

test('a slot is complete once it has been in sync with every other primary', async () => {
  const check = fc.property(steps, async (steps) => {
    const disk = new Disk();
    const rebuildState = await disk.rebuildState();
    const waiting = new Map<Slot, Set<number>>();
    const expect = (slot: Slot) => {
      if (slot % 2 === 0) waiting.set(slot, new Set(slot < 100 ? [1] : [1, 2]));
    };
    for (let slot = 0; slot < SLOT_COUNT; slot++) expect(slot as Slot);
    for (const step of steps) {
      if (step[0] === 'begin') {
        rebuildState.begin(DEFAULT_KEYSPACE, step[1] as Slot[]);
        for (const slot of step[1]) expect(slot as Slot);
        disk.nowMs += REQUEST_MS;
        continue;
      }
      const [, member, fromSlot, toSlot, except] = step;
      const range = { fromSlot: fromSlot as Slot, toSlot: toSlot as Slot, fromMs: disk.nowMs };
      let news = 0;
      for (const [slot, members] of waiting) {
        if (slot < fromSlot || slot > toSlot || except.includes(slot)) continue;
        if (members.delete(member)) news += 1;
        if (members.size === 0) waiting.delete(slot);
      }
      const comparison = { except: new Set(except as Slot[]), ...range };
      equal(rebuildState.noteInSync(DEFAULT_KEYSPACE, member, comparison), news);
    }
    equal(rebuildState.slotsWaiting, waiting.size);
    const members = [1, 2];
    const isWaited = (member: number) => [...waiting.values()].some((each) => each.has(member));
    deepEqual(
      members.map((member) => rebuildState.needsMember(member)),
      members.map(isWaited),
    );
    // After a restart, an incomplete slot must get in sync with all other primaries again.
    const later = await disk.rebuildState();
    for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
      const at = { keyspace: number, slot };
      equal(rebuildState.isRebuilding(at), waiting.has(slot));
      equal(later.isRebuilding(at), waiting.has(slot));
    }
  });
  await fc.assert(check, { numRuns: 30 });
});

test('a newly added database is complete in an old directory, not in a new one', async () => {
  const database = { ...DEFAULT_KEYSPACE, number: 2 as KeyspaceNumber, name: '2' };
  const view = { ...VIEW, keyspace: () => database, startedTogether: () => false };
  const kept = new Map<string, Buffer>();
  const slotsWaitingIn = async (run: 'first' | 'later') => {
    const engine = {
      identity: { incarnationBefore: run === 'first' ? 0 : 7 },
      write: (changes: readonly Put[]) => {
        for (const { key, value } of changes) kept.set(key.toString('hex'), value);
        return { sequence: 1, durable: Promise.resolve() };
      },
      get: ({ key }: EngineKey) => {
        const value = kept.get(key.toString('hex'));
        return value && { value, sequence: 1 };
      },
    } as unknown as Engine;
    const clock = { monotonicMs: () => 0 };
    const rebuildState = new RebuildState(
      testContext({ engine, clock, view: { ...view, keyspaces: [database] } }),
    );
    await rebuildState.load();
    return rebuildState.slotsWaiting;
  };
  equal(await slotsWaitingIn('later'), 0);
  kept.clear();
  equal(await slotsWaitingIn('first'), SLOT_COUNT / 2);
  equal(await slotsWaitingIn('later'), SLOT_COUNT / 2, 'no slot was in sync during the first run');
});

test('after a replica change, gained slots are rebuilt and other rebuilds continue', async () => {
  // The old topology is either from the previous epoch or from a much older epoch.
  const check = fc.property(steps, fc.nat(4), fc.nat(1), async (steps, shift, epoch) => {
    const disk = new Disk();
    const rebuildState = await disk.rebuildState();
    const waiting = Array.from({ length: SLOT_COUNT }, (_, slot) => {
      return new Set(slot % 2 === 1 ? [] : slot < 100 ? [1] : [1, 2]);
    });
    for (const step of steps) {
      if (step[0] === 'begin') continue;
      const [, member, ...ends] = step;
      const [fromSlot, toSlot] = ends as unknown as [Slot, Slot];
      const comparison = { except: new Set<Slot>(), fromSlot, toSlot, fromMs: disk.nowMs };
      rebuildState.noteInSync(DEFAULT_KEYSPACE, member, comparison);
      for (let slot = fromSlot; slot <= toSlot; slot++) waiting[slot]?.delete(member);
    }
    const later: Replicas = (_, slot) =>
      [
        [3, 0],
        [2, 1],
        [2, 0, 3, 1],
      ][(slot + shift) % 3] as number[];
    disk.replicas = later;
    rebuildState.follow({ epoch, keyspaces: [DEFAULT_KEYSPACE], ...createSlotQueries(primaries) });
    disk.nowMs += REQUEST_MS;
    const awaited = waiting.map((missing, at) => {
      const [was, is] = [primaries(0, at as Slot), later(DEFAULT_KEYSPACE, at as Slot)];
      if (!is.includes(0)) return [];
      const isRestarted = !was.includes(0) || (epoch === 0 && missing.size > 0);
      return is.filter((member) => member !== 0 && (isRestarted || missing.has(member)));
    });
    equal(rebuildState.slotsWaiting, awaited.filter((members) => members.length > 0).length);
    for (const member of [1, 2, 3]) {
      const comparison = { except: new Set<Slot>(), fromMs: disk.nowMs };
      const expected = awaited.filter((members) => members.includes(member)).length;
      equal(rebuildState.noteInSync(DEFAULT_KEYSPACE, member, comparison), expected);
    }
    equal(rebuildState.slotsWaiting, 0);
  });
  await fc.assert(check, { numRuns: 30 });
});

test('slots whose record could not be written are compared again', async () => {
  const disk = new Disk();
  const rebuildState = await disk.rebuildState();
  const comparison = { except: new Set<Slot>(), fromMs: disk.nowMs };
  rebuildState.noteInSync(DEFAULT_KEYSPACE, 1, comparison);
  disk.isBusy = true;
  throws(() => rebuildState.noteInSync(DEFAULT_KEYSPACE, 2, comparison), /not now/);
  equal(rebuildState.slotsWaiting, 8_142);
  equal((await disk.rebuildState()).slotsWaiting, 8_142);
  disk.isBusy = false;
  equal(rebuildState.noteInSync(DEFAULT_KEYSPACE, 2, comparison), 8_142);
  equal(rebuildState.slotsWaiting, 0);
  equal((await disk.rebuildState()).slotsWaiting, 0);
});

test('a comparison does not count if it began before the last old request ended', async () => {
  const disk = new Disk();
  const rebuildState = await disk.rebuildState();
  const except = new Set<Slot>();
  const isFilledBy = (fromMs: number) => {
    for (const member of [1, 2])
      rebuildState.noteInSync(DEFAULT_KEYSPACE, member, { except, fromMs });
    return rebuildState.slotsWaiting === 0;
  };
  equal(isFilledBy(disk.nowMs - 1), false);
  equal(isFilledBy(disk.nowMs), true);
  rebuildState.begin(DEFAULT_KEYSPACE, [0 as Slot]);
  equal(isFilledBy(disk.nowMs), false, 'the comparison may have seen the dropped data');
  equal(rebuildState.needsMember(1), false, 'a comparison would not count yet');
  disk.nowMs += REQUEST_MS;
  equal(rebuildState.needsMember(1), true);
  equal(isFilledBy(disk.nowMs), true);
});

test('a comparison of gained slots counts if it began after the topology had settled', async () => {
  const disk = new Disk();
  const rebuildState = await disk.rebuildState();
  disk.replicas = () => [0, 1];
  rebuildState.follow({ epoch: 1, keyspaces: [DEFAULT_KEYSPACE], ...createSlotQueries(primaries) });
  const countSynced = (fromMs: number) =>
    rebuildState.noteInSync(DEFAULT_KEYSPACE, 1, { except: new Set(), fromMs });
  disk.nowMs += 10;
  equal(countSynced(disk.nowMs), 0);
  rebuildState.settle();
  equal(countSynced(disk.nowMs - 1), 0);
  equal(countSynced(disk.nowMs), SLOT_COUNT);
});

const KEYSPACE = 1 as KeyspaceNumber;

test('complete slots are stored in their documented format', () => {
  const full = SlotSet.of([1, 16_383] as Slot[]);
  const { key, value } = rebuiltPut(KEYSPACE, full, true);
  equal(key.toString('hex'), '0301');
  equal(value.toString('hex'), `02${'00'.repeat(2_046)}80`);
  deepEqual([...readRebuilt(value)], [1, 16_383]);
});

test('a record of the wrong length throws BAD_BYTES', () => {
  throws(
    () => readRebuilt(Buffer.alloc(2_047)),
    (error) => hasCode(error, 'BAD_BYTES'),
  );
});

test('a new cluster is complete after one comparison, but a later loss needs a delay', async () => {
  const disk = new Disk();
  disk.isNewCluster = true;
  const rebuildState = await disk.rebuildState();
  const except = new Set<Slot>();
  for (const member of [1, 2])
    rebuildState.noteInSync(DEFAULT_KEYSPACE, member, { except, fromMs: 0 });
  equal(rebuildState.slotsWaiting, 0);
  rebuildState.begin(DEFAULT_KEYSPACE, [0 as Slot]);
  for (const member of [1, 2]) {
    rebuildState.noteInSync(DEFAULT_KEYSPACE, member, { except, fromMs: disk.nowMs });
  }
  equal(rebuildState.slotsWaiting, 1);
});
