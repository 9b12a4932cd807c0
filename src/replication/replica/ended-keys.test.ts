import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import fc from 'fast-check';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import type { Dot } from '../../causality/dot.ts';
import { encodeObject } from '../../causality/object-format.ts';
import { EMPTY_OBJECT } from '../../causality/siblings.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import type { ClusterView } from '../../protocol/cluster-view.ts';
import { DEFAULT_KEYSPACE } from '../../protocol/keyspace.ts';
import { slotOf } from '../../ring/slot.ts';
import type { Engine, Entry } from '../../storage/engine.ts';
import type { DeadSlot, DeadSlots } from './dead-slots.ts';
import { EndedKeys } from './ended-keys.ts';
import { testContext } from './test-context.ts';

const START_MS = 1_700_000_000_000;
const keyspace = 0 as KeyspaceNumber;
/** Some share a slot. */
const KEYS = ['{a}1', '{a}2', '{a}3', '{b}1', '{b}2', 'c'].map((key) => Buffer.from(key));

/** The copies of a node that leads all slots, and a clock that the test moves. */
class Side {
  nowMs = START_MS;
  readonly held = new Map<string, StoredObject>();
  readonly told: string[] = [];
  readonly ended: EndedKeys;
  #later: (() => void)[] = [];

  constructor() {
    const clock = {
      monotonicMs: () => this.nowMs,
      after: (_: number, run: () => void) => {
        this.#later = [run];
        return { cancel: () => undefined };
      },
    };
    const scan = async ({ fromSlot }: { fromSlot: Slot }) => {
      const keys = KEYS.filter((key) => slotOf(key) === fromSlot && this.held.has(String(key)));
      const entries = keys.map((key) => {
        return { key, value: encodeObject(this.held.get(String(key)) as StoredObject) } as Entry;
      });
      return { entries, next: undefined };
    };
    const view = {
      ...{ self: 0, keyspace: () => DEFAULT_KEYSPACE, leader: () => 0 },
      wallMs: () => this.nowMs,
    } as unknown as ClusterView;
    const slots = KEYS.map((key) => ({ keyspace, slot: slotOf(key) }) as DeadSlot);
    // Without an index, as after a start, whole slots are read.
    const dead = { all: () => slots, at: () => undefined };
    const context = testContext({ engine: { scan } as unknown as Engine, clock, view });
    this.ended = new EndedKeys(context, dead as unknown as DeadSlots);
  }

  start(): void {
    this.ended.tellTo((_, key) => this.told.push(String(key)));
  }

  put(key: Buffer, after: StoredObject): void {
    const before = this.held.get(String(key)) ?? EMPTY_OBJECT;
    if (after === EMPTY_OBJECT) this.held.delete(String(key));
    else this.held.set(String(key), after);
    this.ended.note({ keyspace, slot: slotOf(key), key }, before, after);
  }

  /** Lets it look once, while `meanwhile` happens. */
  async look(meanwhile: () => void = () => undefined): Promise<void> {
    for (const run of this.#later.splice(0)) run();
    meanwhile();
    await new Promise((resolve) => setImmediate(resolve));
  }
}

function objectOf(expiresAt: number): StoredObject {
  const dot = { actor: 1, counter: 1 } as unknown as Dot;
  const value = Buffer.from('v');
  return {
    context: [dot],
    siblings: [{ dot, time: START_MS * 2048, expiresAt, isTombstone: false, value }],
  };
}

/** Which key, for how long it lives (0: for ever, -1: it is removed), and how long it takes. */
const steps = fc.array(
  fc.tuple(fc.nat(KEYS.length - 1), fc.constantFrom(-1, 0, 1, 50, 200), fc.nat(150), fc.boolean()),
  { maxLength: 60 },
);

test('a key that expires is told once, whatever is written before, after and between', async () => {
  const check = fc.asyncProperty(steps, async (steps) => {
    const side = new Side();
    side.start();
    const expected: string[] = [];
    const ends = new Map<string, number>();
    const pass = (ms: number) => {
      side.nowMs += ms;
      for (const [key, endMs] of ends) {
        if (endMs > side.nowMs) continue;
        expected.push(key);
        ends.delete(key);
      }
    };
    for (const [index, lifeMs, tookMs, isMeanwhile] of steps) {
      const key = KEYS[index] as Buffer;
      const write = () => {
        side.put(key, lifeMs < 0 ? EMPTY_OBJECT : objectOf(lifeMs && side.nowMs + lifeMs));
        if (lifeMs > 0) ends.set(String(key), side.nowMs + lifeMs);
        else ends.delete(String(key));
      };
      if (isMeanwhile) await side.look(write);
      else write();
      pass(tookMs);
    }
    pass(1_000);
    await side.look();
    deepEqual(side.told.toSorted(), expected.toSorted());
    await side.look();
    deepEqual(side.told.length, expected.length);
  });
  await fc.assert(check, { numRuns: 300 });
});

test('keys from before the start are told when they expire, and no earlier ones', async () => {
  const side = new Side();
  for (const [place, key] of KEYS.entries()) side.put(key, objectOf(START_MS - 50 + 20 * place));
  side.start();
  side.nowMs += 35;
  await side.look();
  deepEqual(side.told, ['{b}1', '{b}2']);
  side.ended.tellTo(undefined);
  side.nowMs += 1_000;
  await side.look();
  deepEqual(side.told, ['{b}1', '{b}2']);
});

test('a key counts as published only when its slot has been read', async () => {
  const side = new Side();
  side.start();
  await side.look();
  side.put(KEYS[0] as Buffer, objectOf(START_MS + 50));
  side.nowMs += 10_000;
  deepEqual(side.ended.publishedUntilMs, START_MS + 49);
  await side.look(() => deepEqual(side.ended.publishedUntilMs, START_MS + 49));
  deepEqual([side.told, side.ended.publishedUntilMs], [['{a}1'], Number.POSITIVE_INFINITY]);
});
