import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { testContext } from '../../../../../test/support/replication/test-context.ts';
import { nodeClock } from '../../../../base/host/node-clock.ts';
import type { KeyspaceNumber, Slot } from '../../../../base/ids.ts';
import type { Engine, Entry } from '../../../../parts/storage/engine.ts';
import { actorOf } from '../../../causality/dot.ts';
import { fromMillis } from '../../../causality/hybrid-clock.ts';
import { encodeObject } from '../../../causality/object-format.ts';
import { LOG } from '../../../causality/position.ts';
import { EMPTY_OBJECT } from '../../../causality/siblings.ts';
import type { StoredObject } from '../../../causality/stored-object.ts';
import type { ClusterView } from '../../../protocol/cluster-view.ts';
import { DEFAULT_KEYSPACE } from '../../../protocol/keyspace.ts';
import { slotOf } from '../../../ring/slot.ts';
import type { DeadSlot, DeadSlots } from './dead-slots.ts';
import { ExpiryNotifier } from './expiry-notifier.ts';

const START_MS = 1_700_000_000_000;
const keyspace = 0 as KeyspaceNumber;
/** Test keys, some of which share a slot. */
const KEYS = ['{a}1', '{a}2', '{a}3', '{b}1', '{b}2', 'c'].map((key) => Buffer.from(key));

/** A fake node that leads all slots, with its local copies and a manually advanced clock. */
class FakeNode {
  nowMs = START_MS;
  readonly stored = new Map<string, StoredObject>();
  readonly reported: string[] = [];
  /** Whether the node has logged an entry for the keys, and not applied it yet. */
  isMarked = false;
  readonly ended: ExpiryNotifier;
  #later: (() => void)[] = [];

  constructor() {
    const clock = {
      ...nodeClock(),
      monotonicMs: () => this.nowMs,
      after: (_: number, run: () => void) => {
        this.#later.push(run);
        return { cancel: () => undefined };
      },
    };
    const scan = async ({ fromSlot }: { fromSlot: Slot }) => {
      const keys = KEYS.filter((key) => slotOf(key) === fromSlot && this.stored.has(String(key)));
      const entries = keys.map((key) => {
        return { key, value: encodeObject(this.stored.get(String(key)) as StoredObject) } as Entry;
      });
      return { entries, next: undefined };
    };
    const view = {
      self: 0,
      keyspace: () => DEFAULT_KEYSPACE,
      hasRelease: () => true,
      replicas: () => [0],
      rejectsWrites: () => false,
      wallMs: () => this.nowMs,
    } as unknown as ClusterView;
    const slots = KEYS.map((key) => ({ keyspace, slot: slotOf(key) }) as DeadSlot);
    // The slots have no index, as after startup, so whole slots are scanned.
    const dead = { all: () => slots, at: () => undefined };
    const context = testContext({
      engine: { scan, countOf: () => 0 } as unknown as Engine,
      clock,
      view,
    });
    this.ended = new ExpiryNotifier(context, dead as unknown as DeadSlots);
    const marks = { hasIntent: () => false, isMarked: () => this.isMarked };
    const replica = { marks, expiryMarks: { has: () => false } };
    this.ended.start(replica, { isRebuilding: () => false });
  }

  start(): void {
    this.ended.setListener(({ key }) => this.reported.push(String(key)));
  }

  put(key: Buffer, after: StoredObject): void {
    const before = this.stored.get(String(key)) ?? EMPTY_OBJECT;
    if (after === EMPTY_OBJECT) this.stored.delete(String(key));
    else this.stored.set(String(key), after);
    this.ended.note({ keyspace, slot: slotOf(key), key }, before, after);
  }

  /** Runs one expiry check, and calls `meanwhile` while the check is in progress. */
  async runCheck(meanwhile: () => void = () => undefined): Promise<void> {
    for (const run of this.#later.splice(0)) run();
    meanwhile();
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/** Returns the result of a plain write, or of a write that a leader has made at `loggedMs`. */
function objectOf(expiresAt: number, loggedMs?: number): StoredObject {
  const dot = { actor: loggedMs === undefined ? actorOf(1, 1) : LOG, counter: 1 };
  const time = fromMillis(loggedMs ?? START_MS);
  const value = Buffer.from('v');
  return {
    context: [dot],
    siblings: [{ dot, time, expiresAt, isTombstone: false, value }],
  };
}

/**
 * Each step has a key index, a TTL (0: no expiry, -1: remove the key), the time that passes
 * afterwards, and whether it runs during a check.
 */
const steps = fc.array(
  fc.tuple(fc.nat(KEYS.length - 1), fc.constantFrom(-1, 0, 1, 50, 200), fc.nat(150), fc.boolean()),
  { maxLength: 60 },
);

test('an expired key is reported once, regardless of concurrent writes', async () => {
  const check = fc.property(steps, async (steps) => {
    const node = new FakeNode();
    node.start();
    const expected: string[] = [];
    const ends = new Map<string, number>();
    const pass = (ms: number) => {
      node.nowMs += ms;
      for (const [key, endMs] of ends) {
        if (endMs > node.nowMs) continue;
        expected.push(key);
        ends.delete(key);
      }
    };
    for (const [index, ttlMs, tookMs, isMeanwhile] of steps) {
      const key = KEYS[index] as Buffer;
      const write = () => {
        node.put(key, ttlMs < 0 ? EMPTY_OBJECT : objectOf(ttlMs && node.nowMs + ttlMs));
        if (ttlMs > 0) ends.set(String(key), node.nowMs + ttlMs);
        else ends.delete(String(key));
      };
      if (isMeanwhile) await node.runCheck(write);
      else write();
      pass(tookMs);
    }
    pass(1_000);
    await node.runCheck();
    deepEqual(node.reported.toSorted(), expected.toSorted());
    await node.runCheck();
    deepEqual(node.reported.length, expected.length);
  });
  await fc.assert(check, { numRuns: 300 });
});

test('keys written before the start are reported only if they expire after it', async () => {
  const node = new FakeNode();
  for (const [index, key] of KEYS.entries()) node.put(key, objectOf(START_MS - 50 + 20 * index));
  node.start();
  node.nowMs += 35;
  await node.runCheck();
  deepEqual(node.reported, ['{b}1', '{b}2']);
  node.ended.setListener(undefined);
  node.nowMs += 1_000;
  await node.runCheck();
  deepEqual(node.reported, ['{b}1', '{b}2']);
});

test('a key counts as published only when its slot has been read', async () => {
  const node = new FakeNode();
  node.start();
  await node.runCheck();
  node.put(KEYS[0] as Buffer, objectOf(START_MS + 50));
  node.nowMs += 10_000;
  deepEqual(node.ended.publishedUntilMs, START_MS + 49);
  await node.runCheck(() => deepEqual(node.ended.publishedUntilMs, START_MS + 49));
  deepEqual([node.reported, node.ended.publishedUntilMs], [['{a}1'], Number.POSITIVE_INFINITY]);
});

const END_MS = START_MS + 50;
const LATE_ENTRIES: [what: string, object: StoredObject, reports: string[]][] = [
  ['extends the life of the key', objectOf(END_MS + 60_000, END_MS - 1), []],
  ['keeps the expiry', objectOf(END_MS, END_MS - 1), ['{a}1']],
  ['creates the key again', objectOf(0, END_MS), ['{a}1']],
];

for (const [what, object, reports] of LATE_ENTRIES) {
  test(`an expiry waits for an unapplied entry that ${what}`, async () => {
    const node = new FakeNode();
    node.start();
    node.put(KEYS[0] as Buffer, objectOf(END_MS));
    node.isMarked = true;
    node.nowMs += 1_000;
    await node.runCheck();
    deepEqual(node.reported, []);
    node.put(KEYS[0] as Buffer, object);
    node.isMarked = false;
    await node.runCheck();
    deepEqual(node.reported, reports);
  });
}

test('a copy that arrives after its expiry is reported unless that is long ago', async () => {
  const node = new FakeNode();
  node.start();
  node.put(KEYS[0] as Buffer, objectOf(START_MS + 3_600_000));
  node.nowMs += 60_000;
  await node.runCheck();
  node.put(KEYS[1] as Buffer, objectOf(START_MS + 1_000));
  node.put(KEYS[2] as Buffer, objectOf(node.nowMs - 1_000));
  await node.runCheck();
  deepEqual(node.reported, ['{a}3']);
});
