import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { testContext } from '../../../../../test/support/replication/test-context.ts';
import { nodeClock } from '../../../../base/host/node-clock.ts';
import type { Slot } from '../../../../base/ids.ts';
import { SlotSet } from '../../../../base/slot-set.ts';
import type { Engine, Entry } from '../../../../parts/storage/engine.ts';
import type { Dot } from '../../../causality/dot.ts';
import { encodeObject } from '../../../causality/object-format.ts';
import { EMPTY_OBJECT } from '../../../causality/siblings.ts';
import type { StoredObject } from '../../../causality/stored-object.ts';
import type { ClusterView } from '../../../protocol/cluster-view.ts';
import { DEFAULT_KEYSPACE } from '../../../protocol/keyspace.ts';
import { slotOf } from '../../../ring/slot.ts';
import type { DeadSlot, DeadSlots } from './dead-slots.ts';
import { ExpiringKeys } from './expiring-keys.ts';

const START_MS = 1_700_000_000_000;
const KEYS = Array.from({ length: 12 }, (_, i) => Buffer.from(`key-${i}`));
const { number: keyspace } = DEFAULT_KEYSPACE;

/** Even slots are led by this node. */
const LISTS = [
  [0, 1],
  [1, 0],
];
const VIEW = {
  self: 0,
  keyspace: () => DEFAULT_KEYSPACE,
  primaries: (_: unknown, slot: Slot) => LISTS[slot % 2],
  firstLivePrimary: (_: unknown, slot: Slot) => slot % 2,
} as unknown as ClusterView;

/** A fake node with its keys in a map and a manually advanced clock. */
class FakeNode {
  nowMs = START_MS;
  readonly stored = new Map<string, StoredObject>();
  #later: (() => void)[] = [];

  expiringKeys(): ExpiringKeys {
    const clock = {
      ...nodeClock(),
      monotonicMs: () => this.nowMs,
      after: (_: number, run: () => void) => {
        this.#later.push(run);
        return { cancel: () => undefined };
      },
    };
    const scan = ({ fromSlot }: { fromSlot: Slot }) => {
      const keys = KEYS.filter((key) => slotOf(key) === fromSlot && this.stored.has(String(key)));
      const entries = keys.map((key) => {
        return { key, value: encodeObject(this.stored.get(String(key)) as StoredObject) } as Entry;
      });
      return { entries, next: undefined };
    };
    const engine = { scan } as unknown as Engine;
    const dead = { all: () => KEYS.map((key) => ({ keyspace, slot: slotOf(key) }) as DeadSlot) };
    const view = { ...VIEW, wallMs: () => this.nowMs };
    return new ExpiringKeys(testContext({ engine, clock, view }), dead as unknown as DeadSlots);
  }

  /** Runs all pending timers. */
  async settle(): Promise<void> {
    while (this.#later.length > 0) {
      for (const run of this.#later.splice(0)) run();
      await new Promise((resolve) => setImmediate(resolve));
    }
  }

  /** Returns the number of stored keys that will expire, in the slots that this node leads. */
  countExpiring() {
    const led = KEYS.filter((key) => slotOf(key) % 2 === 0 && this.stored.has(String(key)));
    const times = led.map((key) => this.stored.get(String(key))?.siblings[0]?.expiresAt ?? 0);
    return times.filter((time) => time > this.nowMs).length;
  }

  expiredHere(): number {
    const times = [...this.stored.values()].map(({ siblings }) => siblings[0]?.expiresAt ?? 0);
    return times.filter((time) => time > 0 && time <= this.nowMs).length;
  }
}

function objectOf(expiresAt: number, writtenMs: number): StoredObject {
  const dot = { actor: 1, counter: 1 } as unknown as Dot;
  const sibling = { dot, time: writtenMs * 2048, expiresAt, isTombstone: false };
  return { context: [dot], siblings: [{ ...sibling, value: Buffer.from('v') }] };
}

/**
 * Each step has a key index, a TTL (0: no expiry, -1: remove the key), and the time that passes
 * afterwards.
 */
const steps = fc.array(
  fc.tuple(fc.nat(KEYS.length - 1), fc.constantFrom(-1, 0, 1, 400, 511), fc.nat(300)),
  { maxLength: 60 },
);

test('expiring and expired keys are counted as they are stored, also after a restart', async () => {
  const check = fc.property(steps, async (steps) => {
    const node = new FakeNode();
    const keys = node.expiringKeys();
    equal(keys.expiringIn(keyspace).keys, 0);
    await node.settle();
    for (const [index, ttlMs, tookMs] of steps) {
      const key = KEYS[index] as Buffer;
      const at = { keyspace, slot: slotOf(key), key };
      const before = node.stored.get(String(key)) ?? EMPTY_OBJECT;
      const expiresAt = ttlMs === 0 ? 0 : node.nowMs + ttlMs;
      const after = ttlMs < 0 ? EMPTY_OBJECT : objectOf(expiresAt, node.nowMs);
      if (ttlMs < 0) node.stored.delete(String(key));
      else node.stored.set(String(key), after);
      keys.note(at, before, after);
      node.nowMs += tookMs;
      equal(keys.expiredIn(keyspace, SlotSet.ALL), node.expiredHere());
      equal(keys.expiringIn(keyspace).keys, node.countExpiring());
    }
    const later = node.expiringKeys();
    later.expiringIn(keyspace);
    await node.settle();
    deepEqual(later.expiringIn(keyspace), keys.expiringIn(keyspace));
    equal(later.expiredIn(keyspace, SlotSet.ALL), node.expiredHere());
  });
  await fc.assert(check, { numRuns: 100 });
});

test('an expired key is counted once, whether it is erased or queried first', async () => {
  const node = new FakeNode();
  const keys = node.expiringKeys();
  keys.expiringIn(keyspace);
  await node.settle();
  const led = KEYS.filter((key) => slotOf(key) % 2 === 0);
  for (const key of KEYS) {
    keys.note(
      { keyspace, slot: slotOf(key), key },
      EMPTY_OBJECT,
      objectOf(START_MS + 10, START_MS),
    );
  }
  equal(keys.expired, 0);
  node.nowMs += 10;
  const key = led[0] as Buffer;
  const first = { keyspace, slot: slotOf(key), key };
  keys.note(first, objectOf(START_MS + 10, START_MS), EMPTY_OBJECT);
  equal(keys.expired, led.length);
  equal(keys.expired, led.length);
});
