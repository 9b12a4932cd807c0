import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import type { Slot } from '../../base/ids.ts';
import { SlotSet } from '../../base/slot-set.ts';
import type { Dot } from '../../causality/dot.ts';
import { encodeObject } from '../../causality/object-format.ts';
import { EMPTY_OBJECT } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { DEFAULT_KEYSPACE } from '../../protocol/keyspace.ts';
import { slotOf } from '../../ring/slot.ts';
import type { Engine, Entry } from '../../storage/engine.ts';
import type { DeadSlot, DeadSlots } from './dead-slots.ts';
import { ExpiringKeys } from './expiring-keys.ts';
import { testContext } from './test-context.ts';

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
  leader: (_: unknown, slot: Slot) => slot % 2,
} as unknown as ClusterView;

/** A node's keys as a map, and a clock that the test moves. */
class Side {
  nowMs = START_MS;
  readonly held = new Map<string, StoredObject>();
  #later: (() => void)[] = [];

  expiringKeys(): ExpiringKeys {
    const clock = {
      monotonicMs: () => this.nowMs,
      after: (_: number, run: () => void) => {
        this.#later.push(run);
        return { cancel: () => undefined };
      },
    };
    const scan = ({ fromSlot }: { fromSlot: Slot }) => {
      const keys = KEYS.filter((key) => slotOf(key) === fromSlot && this.held.has(String(key)));
      const entries = keys.map((key) => {
        return { key, value: encodeObject(this.held.get(String(key)) as StoredObject) } as Entry;
      });
      return { entries, next: undefined };
    };
    const engine = { scan } as unknown as Engine;
    const dead = { all: () => KEYS.map((key) => ({ keyspace, slot: slotOf(key) }) as DeadSlot) };
    const view = { ...VIEW, wallMs: () => this.nowMs };
    return new ExpiringKeys(testContext({ engine, clock, view }), dead as unknown as DeadSlots);
  }

  /** Lets what waits for the clock happen. */
  async settle(): Promise<void> {
    while (this.#later.length > 0) {
      for (const run of this.#later.splice(0)) run();
      await new Promise((resolve) => setImmediate(resolve));
    }
  }

  /** What the keys that are held say, of those in slots that this node leads. */
  figures() {
    const led = KEYS.filter((key) => slotOf(key) % 2 === 0 && this.held.has(String(key)));
    const times = led.map((key) => this.held.get(String(key))?.siblings[0]?.expiresAt ?? 0);
    return times.filter((time) => time > this.nowMs).length;
  }

  expiredHere(): number {
    const times = [...this.held.values()].map(({ siblings }) => siblings[0]?.expiresAt ?? 0);
    return times.filter((time) => time > 0 && time <= this.nowMs).length;
  }
}

function objectOf(expiresAt: number, writtenMs: number): StoredObject {
  const dot = { actor: 1, counter: 1 } as unknown as Dot;
  const sibling = { dot, time: writtenMs * 2048, expiresAt, isTombstone: false };
  return { context: [dot], siblings: [{ ...sibling, value: Buffer.from('v') }] };
}

/** Which key, for how long it lives (0: for ever, -1: it is removed), and how long it takes. */
const steps = fc.array(
  fc.tuple(fc.nat(KEYS.length - 1), fc.constantFrom(-1, 0, 1, 400, 511), fc.nat(300)),
  { maxLength: 60 },
);

test('expiring and expired keys are counted as they are stored, also after a restart', async () => {
  const check = fc.asyncProperty(steps, async (steps) => {
    const side = new Side();
    const keys = side.expiringKeys();
    equal(keys.expiringIn(keyspace).keys, 0);
    await side.settle();
    for (const [index, lifeMs, tookMs] of steps) {
      const key = KEYS[index] as Buffer;
      const at = { keyspace, slot: slotOf(key), key };
      const before = side.held.get(String(key)) ?? EMPTY_OBJECT;
      const expiresAt = lifeMs === 0 ? 0 : side.nowMs + lifeMs;
      const after = lifeMs < 0 ? EMPTY_OBJECT : objectOf(expiresAt, side.nowMs);
      if (lifeMs < 0) side.held.delete(String(key));
      else side.held.set(String(key), after);
      keys.note(at, before, after);
      side.nowMs += tookMs;
      equal(keys.expiredIn(keyspace, SlotSet.ALL), side.expiredHere());
      equal(keys.expiringIn(keyspace).keys, side.figures());
    }
    const later = side.expiringKeys();
    later.expiringIn(keyspace);
    await side.settle();
    deepEqual(later.expiringIn(keyspace), keys.expiringIn(keyspace));
    equal(later.expiredIn(keyspace, SlotSet.ALL), side.expiredHere());
  });
  await fc.assert(check, { numRuns: 100 });
});

test('an expired key is counted once, whether it is erased or queried first', async () => {
  const side = new Side();
  const keys = side.expiringKeys();
  keys.expiringIn(keyspace);
  await side.settle();
  const led = KEYS.filter((key) => slotOf(key) % 2 === 0);
  for (const key of KEYS) {
    keys.note(
      { keyspace, slot: slotOf(key), key },
      EMPTY_OBJECT,
      objectOf(START_MS + 10, START_MS),
    );
  }
  equal(keys.expired, 0);
  side.nowMs += 10;
  const key = led[0] as Buffer;
  const first = { keyspace, slot: slotOf(key), key };
  keys.note(first, objectOf(START_MS + 10, START_MS), EMPTY_OBJECT);
  equal(keys.expired, led.length);
  equal(keys.expired, led.length);
});
