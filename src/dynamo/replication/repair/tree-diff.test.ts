import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { CHANGES_SLOTS, type DigestTable, type Engine } from '../../../parts/storage/engine.ts';
import { actorOf } from '../../causality/dot.ts';
import {
  leafOf,
  ROOT,
  ROUND_TRIPS_MAX,
  respondToDigests,
  type TreeNode,
  treeDiffOf,
} from '../../protocol/hash-tree.ts';
import { digestOf } from '../../protocol/key-digest.ts';
import { DEFAULT_KEYSPACE } from '../../protocol/keyspace.ts';
import { SharedSlots } from './shared-slots.ts';

const KNOWN = [{ actor: actorOf(1, 1), counter: 1 }];

/** One side: the slot digests of an engine, and the hash tree over all slots or every third one. */
class Side {
  readonly words = new Int32Array(2 * SLOT_COUNT);
  readonly #changes = new Float64Array(SLOT_COUNT / CHANGES_SLOTS).fill(1);
  readonly shared: SharedSlots;

  constructor(isShared: (slot: Slot) => boolean) {
    this.shared = new SharedSlots(DEFAULT_KEYSPACE, SlotSet.of([...SlotSet.ALL].filter(isShared)));
  }

  /** Changes the digest of a slot as a write would; `key` selects the new value. */
  change(slot: number, key: number): void {
    const at = { keyspace: DEFAULT_KEYSPACE.number, slot: slot as Slot };
    const { high, low } = digestOf(7, { ...at, key: Buffer.from(`${slot} ${key}`) }, KNOWN);
    this.words[2 * slot] = (this.words[2 * slot] as number) ^ high;
    this.words[2 * slot + 1] = (this.words[2 * slot + 1] as number) ^ low;
    const index = Math.floor(slot / CHANGES_SLOTS);
    this.#changes[index] = (this.#changes[index] as number) + 1;
  }

  tree(): SharedSlots {
    const table: DigestTable = { words: this.words, changes: this.#changes };
    this.shared.refresh({ digests: (_: KeyspaceNumber) => table } as unknown as Engine);
    return this.shared;
  }
}

/**
 * Returns the differing slots that `one` finds and the number of requests needed. `meanwhile` runs
 * after each response.
 */
function found(one: Side, two: Side, from: readonly TreeNode[] = [ROOT], meanwhile = () => {}) {
  const all = new Map<Slot, string>();
  let roundTrips = 0;
  for (let pending = from; pending.length > 0; roundTrips++) {
    const tree = one.tree();
    const nodes = pending.map((node) => tree.digestsOf(node));
    const response = respondToDigests(two.tree(), nodes);
    meanwhile();
    const { next, differing } = treeDiffOf(one.tree(), response);
    for (const [slot, digests] of differing) all.set(slot, digests);
    pending = next;
  }
  return { all, roundTrips };
}

function ascending(slots: Iterable<number>): number[] {
  return [...slots].sort((a, b) => a - b);
}

const third = (slot: Slot) => slot % 3 === 0;
const everything = () => true;
const slots = fc.oneof(
  fc.nat(SLOT_COUNT - 1),
  fc.constantFrom(0, 1, 63, 64, 511, 512, 8_192, SLOT_COUNT - 1),
);
const changes = fc.array(fc.tuple(slots, fc.nat(3)), { maxLength: 60 });

test('exactly the shared slots that differ are found, in two round trips', async () => {
  const sharing = fc.constantFrom(third, everything);
  const check = fc.property(sharing, changes, changes, changes, (isShared, same, mine, theirs) => {
    const [one, two] = [new Side(isShared), new Side(isShared)];
    const levels = [same, same, mine, theirs];
    // Inner nodes are computed in between, so the test notices if later changes are missed.
    for (const [round, changed] of levels.entries()) {
      const sides = round < 2 ? [one, two] : round === 2 ? [one] : [two];
      for (const side of sides) for (const each of changed) side.change(...each);
      if (round % 2 === 0) found(one, two);
    }
    const differs = (slot: Slot) => {
      const indexes = [2 * slot, 2 * slot + 1];
      return isShared(slot) && indexes.some((at) => one.words[at] !== two.words[at]);
    };
    const expected = Array.from({ length: SLOT_COUNT }, (_, slot) => slot as Slot).filter(differs);
    const { all, roundTrips } = found(one, two);
    deepEqual(ascending(all.keys()), expected);
    equal(roundTrips <= ROUND_TRIPS_MAX, true);
    // A request for leaves returns those that still differ.
    const again = found(one, two, expected.map(leafOf));
    deepEqual(again.all, all);
  });
  await fc.assert(check, { numRuns: 60 });
});

test('a persistent difference is found while other slots are being written', async () => {
  const check = fc.property(changes, changes, (differing, busy) => {
    const [one, two] = [new Side(everything), new Side(everything)];
    for (const each of differing) one.change(...each);
    const constant = new Set(differing.map(([slot]) => slot as Slot));
    for (const slot of [...constant]) if (one.words[2 * slot] === 0) constant.delete(slot);
    for (const [slot] of busy) constant.delete(slot as Slot);
    const { all } = found(one, two, [ROOT], () => {
      for (const each of busy) one.change(...each);
    });
    for (const slot of constant) equal(all.has(slot), true, `slot ${slot}`);
  });
  await fc.assert(check, { numRuns: 60 });
});

test('equal sides need one round trip, and an empty side learns of every slot', () => {
  const [one, two] = [new Side(everything), new Side(everything)];
  for (const side of [one, two]) side.change(5, 1);
  deepEqual(found(one, two), { all: new Map(), roundTrips: 1 });
  for (let slot = 0; slot < SLOT_COUNT; slot++) two.change(slot, 2);
  const { all, roundTrips } = found(one, two);
  deepEqual([all.size, roundTrips], [SLOT_COUNT, 2]);
  match(all.get(0 as Slot) ?? '', /^0{16} [0-9a-f]{16}$/);
});
