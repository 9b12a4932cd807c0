// Nodes with disagreeing clocks make blind and derived writes on their own copies of one key, and
// exchange the copies in any order.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants } from '../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import { hasCode } from '../../base/errors.ts';
import type { Effect } from '../../base/write-effect.ts';
import { actorOf } from './dot.ts';
import { fromMillis } from './hybrid-clock.ts';
import { decodeObject, encodeObject, hasOrigins } from './object-format.ts';
import { originOf, RACE_WINDOW_MS } from './origin.ts';
import { PlainObject } from './plain-object.ts';
import { EMPTY_OBJECT, keepLatest, liveSiblings, mergeObjects, writeSibling } from './siblings.ts';
import type { Sibling, StoredObject } from './stored-object.ts';
import { outlasts, successorOf, type WriteOrder } from './successor.ts';

const START_MS = 1_800_000_000_000;
const NEVER_EXPIRED_MS = START_MS * 2;

type Command = 'set' | 'append' | 'incr' | 'expire' | 'getdel' | 'del';

interface Step {
  readonly command: Command;
  /** The node number: 1, 2 or 3. */
  readonly node: number;
  /** The clock of the node, in milliseconds since START_MS. */
  readonly atMs: number;
  /** Whether the node does not yet know that all members can read origins. */
  readonly isUpgrading?: boolean;
}

let counter = 0;

/** Returns the copy after applying the command. SET writes 500 times the number of its node. */
function run(known: StoredObject, step: Step, purgedTime = 0): StoredObject {
  const { command, node, atMs, isUpgrading } = step;
  const [old] = liveSiblings(known, START_MS);
  const text = old?.value.toString() ?? '';
  const [wanted, effect, value]: [WriteOrder, Effect, string | undefined] = (
    {
      set: ['blind', 'replace', `${500 * node}`],
      append: ['derived', 'replace', `${text.slice(-5)}1`.replace(/^0+/, '')],
      incr: ['derived', 1n, `${BigInt(text) + 1n}`],
      expire: ['derived', 'expire', text],
      getdel: ['derived', 'replace', undefined],
      del: ['blind-delete', 'replace', undefined],
    } satisfies Record<Command, [WriteOrder, Effect, string | undefined]>
  )[command];
  if (old === undefined && (command === 'expire' || value === undefined)) return known;
  const nowMs = START_MS + atMs;
  const keptExpiry = command === 'incr' || command === 'append' ? (old?.expiresAt ?? 0) : 0;
  const write = {
    dot: { actor: actorOf(node, 1), counter: ++counter },
    time: fromMillis(nowMs),
    expiresAt: command === 'expire' ? NEVER_EXPIRED_MS + node : keptExpiry,
    isTombstone: value === undefined,
    value: Buffer.from(value ?? ''),
  };
  const order = isUpgrading && !hasOrigins(known) ? 'blind' : wanted;
  const options = { order, effect, keepsLatest: true, mayCount: true, purgedTime, nowMs };
  const sibling = successorOf(known, write, options);
  const object = writeSibling(known, known.context, sibling);
  return decodeObject(encodeObject(keepLatest(object)));
}

function merge(a: StoredObject, b: StoredObject): StoredObject {
  return decodeObject(encodeObject(keepLatest(mergeObjects(a, b))));
}

function visibleValue(object: StoredObject) {
  const [live] = liveSiblings(object, START_MS);
  return live && `${live.value}${live.expiresAt === 0 ? '' : ' expiring'}`;
}

const node = fc.integer({ min: 1, max: 3 });
const derived = fc.constantFrom<Command>('append', 'incr', 'expire', 'getdel');
const command = fc.oneof(derived, fc.constantFrom<Command>('set', 'del'));
/** Equal times are frequent, and so are times on both sides of the race window. */
const atMs = fc.constantFrom(0, 0, 1, 2, RACE_WINDOW_MS, RACE_WINDOW_MS + 1, 3 * RACE_WINDOW_MS);
const steps = fc.array(fc.oneof(fc.record({ command, node, atMs }), fc.tuple(node, node)), {
  maxLength: 25,
});

function copiesAfter(all: readonly (Step | [number, number])[]) {
  const result = [EMPTY_OBJECT, EMPTY_OBJECT, EMPTY_OBJECT];
  for (const step of all) {
    if (Array.isArray(step))
      result[step[0] - 1] = merge(result[step[0] - 1]!, result[step[1] - 1]!);
    else result[step.node - 1] = run(result[step.node - 1]!, step);
  }
  return result as [StoredObject, StoredObject, StoredObject];
}

test('copies converge regardless of merge order', async () => {
  await fc.assert(
    fc.property(steps, (all) => {
      const [a, b, c] = copiesAfter(all);
      const merged = merge(merge(a, b), c);
      deepEqual(merge(a, merge(c, b)), merged);
      deepEqual(merge(b, merge(c, a)), merged);
      equal(merged.siblings.length, merged.context.length === 0 ? 0 : 1);
    }),
    casesOf(1_500),
  );
});

test('a counter without origins does not bring back a base that was replaced', () => {
  const set = run(EMPTY_OBJECT, { command: 'set', node: 2, atMs: 0 });
  const appended = run(set, { command: 'append', node: 3, atMs: 1 });
  const counted = run(EMPTY_OBJECT, { command: 'incr', node: 1, atMs: 2, isUpgrading: true });
  equal(visibleValue(merge(merge(set, counted), appended)), '10002');
  equal(visibleValue(merge(merge(appended, counted), set)), '10002');
});

test('a SET wins over all derived writes that race with it, regardless of clocks', async () => {
  const soon = fc.nat(5_000);
  const chain = fc.array(fc.record({ command: derived, node: fc.constant(1), atMs: soon }));
  const history = fc.array(fc.record({ command, node, atMs: soon }));
  await fc.assert(
    fc.property(history, chain, soon, (before, racing, setMs) => {
      const base = before.reduce((object, step) => run(object, step), EMPTY_OBJECT);
      const set = run(base, { command: 'set', node: 2, atMs: setMs });
      const changed = racing.reduce((object, step) => run(object, step), base);
      equal(visibleValue(merge(set, changed)), '1000');
    }),
    casesOf(500),
  );
});

test('a derived write is ordered right after its source version when two SETs tie', () => {
  const [first, second] = [2, 3].map((node) =>
    run(EMPTY_OBJECT, { command: 'set', node, atMs: 0 }),
  );
  for (const command of ['append', 'incr', 'expire'] as const) {
    equal(visibleValue(merge(run(first!, { command, node: 1, atMs: 9 }), second!)), '1500');
    const onSecond = run(second!, { command, node: 1, atMs: 9 });
    equal(visibleValue(merge(onSecond, first!)), visibleValue(onSecond));
  }
});

test('a SET from the other side of a partition does not undo much later changes', () => {
  const base = run(EMPTY_OBJECT, { command: 'set', node: 1, atMs: 0 });
  const set = run(base, { command: 'set', node: 2, atMs: 1 });
  const later = { node: 1, atMs: RACE_WINDOW_MS + 2 };
  equal(visibleValue(merge(set, run(base, { command: 'append', ...later }))), '5001');
  equal(visibleValue(merge(set, run(base, { command: 'incr', ...later }))), '1001');
  equal(visibleValue(merge(set, run(base, { command: 'expire', ...later }))), '1000');
});

test('an increment overwritten by a SET does not return with the next increment', () => {
  const base = run(EMPTY_OBJECT, { command: 'set', node: 1, atMs: 0 });
  const counted = run(base, { command: 'incr', node: 1, atMs: 2 });
  const merged = merge(counted, run(base, { command: 'set', node: 2, atMs: 1 }));
  const next = run(merged, { command: 'incr', node: 1, atMs: 3 });
  const elsewhere = run(merged, { command: 'incr', node: 3, atMs: 3 });
  equal(visibleValue(merge(next, elsewhere)), '1002');
});

test('a write to an absent key follows everything that the purge watermark covers', () => {
  const late = run(EMPTY_OBJECT, { command: 'set', node: 3, atMs: 1 });
  const tombstone = run(run(EMPTY_OBJECT, { command: 'set', node: 2, atMs: 2 }), {
    ...{ command: 'getdel', node: 2, atMs: 3 },
  });
  const absent = { context: tombstone.context, siblings: [] };
  const written = run(absent, { command: 'append', node: 1, atMs: 9 }, fromMillis(START_MS + 3));
  equal(visibleValue(merge(merge(late, tombstone), written)), '1');
  equal(visibleValue(merge(merge(late, written), tombstone)), '1');
});

test('a put is not repeated because of a write that derived from it or deleted it', () => {
  const put = run(EMPTY_OBJECT, { command: 'set', node: 2, atMs: 5 });
  const origin = originOf(put.siblings[0] as Sibling);
  const mustRepeat = ({ context, siblings }: StoredObject) => {
    return outlasts(siblings[0] as Sibling, context, origin);
  };
  for (const command of ['append', 'incr', 'expire', 'getdel', 'del'] as const) {
    ok(!mustRepeat(run(put, { command, node: 1, atMs: 6 })), command);
    const ahead = run(EMPTY_OBJECT, { command: 'set', node: 3, atMs: 9 });
    ok(mustRepeat(merge(put, run(ahead, { command, node: 1, atMs: 10 }))), command);
  }
});

test('a put is repeated if a write is derived from a missed write after the report', () => {
  const missed = run(EMPTY_OBJECT, { command: 'set', node: 3, atMs: 9 });
  const put = run(EMPTY_OBJECT, { command: 'set', node: 2, atMs: 5 });
  const mustRepeatAfter = (command: Command) => {
    const { siblings } = merge(put, run(missed, { command, node: 1, atMs: 10 }));
    return outlasts(siblings[0] as Sibling, missed.context, originOf(put.siblings[0] as Sibling));
  };
  const commands = ['set', 'append', 'incr', 'expire', 'getdel', 'del'] as const;
  deepEqual(commands.filter(mustRepeatAfter), ['append', 'incr', 'expire', 'getdel']);
});

test('objects with origins take the fast path; corrupt input is rejected or harmless', async () => {
  const base = run(EMPTY_OBJECT, { command: 'set', node: 1, atMs: 0 });
  const commands = ['append', 'incr', 'expire', 'del'] as const;
  const objects = commands.map((command) => run(base, { command, node: 2, atMs: 70 }));
  const samples = objects.map(encodeObject);
  deepEqual(
    samples.map((bytes) => bytes[0]),
    [3, 4, 3, 3],
  );
  const plain = new PlainObject();
  const plainValue = (bytes: Buffer) => {
    if (!plain.read(bytes, 0, bytes.length)) return undefined;
    return bytes.subarray(plain.valueFrom, plain.valueFrom + plain.valueLength);
  };
  deepEqual(samples.map(plainValue).map(String), ['5001', '501', '500', '']);
  await fc.assert(
    fc.property(mutants(samples), (bytes) => {
      try {
        const { siblings } = decodeObject(bytes);
        const value = plainValue(bytes);
        if (value !== undefined) deepEqual(value, siblings[0]?.value);
      } catch (error) {
        ok(hasCode(error, 'BAD_BYTES'), String(error));
      }
    }),
    casesOf(1_500),
  );
});
