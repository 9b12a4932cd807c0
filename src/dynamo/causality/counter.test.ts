// Several nodes increment, overwrite and delete one key, and exchange their copies in any order.
// After each step, the value must match an oracle that knows every write.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants } from '../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import { ByteReader } from '../../base/bytes.ts';
import { hasCode } from '../../base/errors.ts';
import type { Effect } from '../../base/write-effect.ts';
import { counterAfter, withClosedContext } from './counter.ts';
import { actorOf } from './dot.ts';
import { decodeObject, encodeObject, readVersion } from './object-format.ts';
import { isReplacedBy, PlainObject } from './plain-object.ts';
import { EMPTY_OBJECT, keepLatest, liveSiblings, mergeObjects, writeSibling } from './siblings.ts';
import type { Sibling, StoredObject } from './stored-object.ts';

const NODES = 3;

type Step =
  | { readonly kind: 'add'; readonly at: number; readonly by: bigint }
  | { readonly kind: 'set'; readonly at: number; readonly text: string | undefined }
  | { readonly kind: 'merge'; readonly at: number; readonly from: number }
  | { readonly kind: 'crash'; readonly at: number };

const at = fc.nat(NODES - 1);
const adds = fc.record({ kind: fc.constant('add' as const), at, by: fc.bigInt(-9n, 99n) });
const merges = fc.record({ kind: fc.constant('merge' as const), at, from: at });
const crashes = fc.record({ kind: fc.constant('crash' as const), at });
const text = fc.constantFrom('0', '500', '-7', undefined);
const sets = fc.record({ kind: fc.constant('set' as const), at, text });
const counting = fc.array(fc.oneof(adds, merges, crashes), { maxLength: 40 });
const everything = fc.array(fc.oneof(adds, adds, merges, merges, sets, crashes), { maxLength: 40 });

interface Written {
  readonly by?: bigint;
  readonly set?: { readonly time: number; readonly text: string | undefined };
  /** The writes that the writing node had already seen. */
  readonly seen: ReadonlySet<number>;
}

const here = new PlainObject();
const there = new PlainObject();

/**
 * Model nodes, each with its copy of the key and the set of writes that it has seen according to
 * the oracle.
 */
class Nodes {
  readonly copies: StoredObject[] = Array(NODES).fill(EMPTY_OBJECT);
  readonly known: ReadonlySet<number>[] = Array(NODES).fill(new Set<number>());
  readonly writes: Written[] = [];
  readonly #incarnations: number[] = Array(NODES).fill(1);
  #time = 0;

  run(step: Step): void {
    if (step.kind === 'merge') this.merge(step.at, step.from);
    else if (step.kind === 'crash') this.#incarnations[step.at]! += 1;
    else if (step.kind === 'add') this.#write(step.at, step.by, '');
    else this.#write(step.at, 'replace', step.text);
  }

  merge(to: number, from: number): void {
    const [ours, theirs] = [this.copies[to]!, this.copies[from]!];
    const merged = keepLatest(mergeObjects(ours, theirs));
    assert.deepEqual(keepLatest(mergeObjects(theirs, ours)), merged, 'commutative');
    assert.equal(mergeObjects(merged, theirs), merged, 'idempotent');
    const [before, after] = [encodeObject(ours), encodeObject(theirs)];
    const areRead = here.read(before, 0, before.length) && there.read(after, 0, after.length);
    if (areRead && isReplacedBy(here, there)) assert.deepEqual(encodeObject(merged), after);
    this.copies[to] = merged;
    this.known[to] = this.known[to]!.union(this.known[from]!);
  }

  #write(node: number, effect: Effect, text: string | undefined): void {
    const known = this.copies[node]!;
    const before = known.siblings[0];
    const live = liveSiblings(known, 1)[0];
    const dot = { actor: actorOf(node + 1, this.#incarnations[node]!), counter: ++this.#time };
    const time = this.#time;
    const sum = typeof effect === 'bigint' && String(BigInt(String(live?.value ?? '0')) + effect);
    const value = Buffer.from(sum === false ? (text ?? '') : sum);
    const isTombstone = sum === false && text === undefined;
    const write = { dot, time, expiresAt: 0, isTombstone, value };
    const sibling: Sibling = { ...write, counter: counterAfter(before, write, effect) };
    const written = keepLatest(writeSibling(known, known.context, sibling));
    this.copies[node] = decodeObject(encodeObject(written));
    assert.deepEqual(encodeObject(this.copies[node]!), encodeObject(written));
    const seen = this.known[node]!;
    const what = typeof effect === 'bigint' ? { by: effect } : { set: { time, text } };
    this.writes.push({ ...what, seen });
    this.known[node] = new Set([...seen, this.writes.length - 1]);
  }

  visibleValue(node: number): string | undefined {
    return liveSiblings(this.copies[node]!, 1)[0]?.value.toString();
  }

  /** Returns the expected value: the latest base plus the increments that no base had seen. */
  expected(node: number): string | undefined {
    const known = [...this.known[node]!].map((id) => ({ id, ...this.writes[id]! }));
    const bases = known.filter(({ set }) => set !== undefined);
    const last = bases.reduce((time, { set }) => Math.max(time, set!.time), 0);
    const base = bases.find(({ set }) => set!.time === last)?.set?.text;
    const left = known.filter(({ id, by }) => {
      return by !== undefined && !bases.some(({ seen }) => seen.has(id));
    });
    if (base === undefined && left.length === 0) return undefined;
    return String(left.reduce((sum, { by }) => sum + by!, BigInt(base ?? '0')));
  }

  syncAll(): void {
    for (const to of [0, 1, 2, 0, 1]) for (const from of [0, 1, 2]) this.merge(to, from);
  }
}

function runSteps(steps: readonly Step[], check: (nodes: Nodes) => void): Nodes {
  const nodes = new Nodes();
  for (const step of steps) {
    nodes.run(step);
    check(nodes);
  }
  nodes.syncAll();
  for (const copy of nodes.copies) assert.deepEqual(copy, nodes.copies[0]);
  return nodes;
}

test('every increment on any node is counted exactly once', async () => {
  await fc.assert(
    fc.property(counting, (steps) => {
      const nodes = runSteps(steps, () => undefined);
      const sums = steps.flatMap((step) => (step.kind === 'add' ? [step.by] : []));
      const expected = sums.length === 0 ? undefined : String(sums.reduce((a, b) => a + b));
      assert.equal(nodes.visibleValue(0), expected);
    }),
    casesOf(500),
  );
});

test('SET and DEL discard only the increments that their writer had seen', async () => {
  await fc.assert(
    fc.property(everything, (steps) => {
      runSteps(steps, (nodes) => {
        for (const node of nodes.copies.keys()) {
          assert.equal(nodes.visibleValue(node), nodes.expected(node), `on node ${node}`);
        }
      });
    }),
    casesOf(500),
  );
});

test('merging is associative', async () => {
  await fc.assert(
    fc.property(everything, (steps) => {
      const nodes = new Nodes();
      for (const step of steps) nodes.run(step);
      const [a, b, c] = nodes.copies as [StoredObject, StoredObject, StoredObject];
      const merge = (x: StoredObject, y: StoredObject) => keepLatest(mergeObjects(x, y));
      assert.deepEqual(merge(merge(a, b), c), merge(a, merge(b, c)));
    }),
    casesOf(500),
  );
});

test('replicas in sync fold the contributions of earlier incarnations into the base', async () => {
  await fc.assert(
    fc.property(counting, counting, (before, after) => {
      const nodes = runSteps(before, () => undefined);
      const [object] = nodes.copies as [StoredObject];
      const short = withClosedContext(object, [1, 2, 3]);
      assert.deepEqual(mergeObjects(object, short), short);
      for (const node of nodes.copies.keys()) nodes.copies[node] = short;
      for (const step of after) nodes.run(step);
      nodes.syncAll();
      assert.equal(nodes.visibleValue(0), nodes.expected(0));
    }),
    casesOf(300),
  );
});

test('increments count once even if only one node has closed its context', async () => {
  const add = (at: number, by: bigint): Step => ({ kind: 'add', at, by });
  const closing: Step[] = [add(2, -1n), { kind: 'crash', at: 2 }, add(2, 5n)];
  await fc.assert(
    fc.property(everything, at, everything, (before, closer, after) => {
      const nodes = runSteps([{ kind: 'set', at: 0, text: '50' }, ...before], () => undefined);
      const [object] = nodes.copies as [StoredObject];
      nodes.copies[closer] = withClosedContext(object, [1, 2, 3]);
      for (const step of after) nodes.run(step);
      nodes.syncAll();
      assert.equal(nodes.visibleValue(0), nodes.expected(0));
      for (const copy of nodes.copies) assert.deepEqual(copy, nodes.copies[0]);
    }),
    { ...casesOf(500), examples: [[closing, 0, [add(1, 2n)]]] },
  );
});

/** Applies a write with an optional expiry to one node's copy and returns the new object. */
function written(
  known: StoredObject,
  node: number,
  write: { time: number; effect: Effect; text: string; expiresAt?: number; expired?: number },
): StoredObject {
  const { time, effect, text, expiresAt = 0, expired } = write;
  const dot = { actor: actorOf(node, 1), counter: time };
  const plain = { dot, time, expiresAt, isTombstone: false, value: Buffer.from(text) };
  const sibling = { ...plain, counter: counterAfter(known.siblings[0], plain, effect, expired) };
  return keepLatest(writeSibling(known, known.context, sibling));
}

test("a merge keeps one side's expiry and the other side's increments", () => {
  const both = written(EMPTY_OBJECT, 1, { time: 1, effect: 7n, text: '7' });
  const expiring = written(both, 1, { time: 2, effect: 'expire', text: '7', expiresAt: 50 });
  const counted = written(both, 2, { time: 3, effect: 5n, text: '12' });
  const [sibling] = keepLatest(mergeObjects(expiring, counted)).siblings;
  assert.equal(String(sibling?.value), '12');
  assert.equal(sibling?.expiresAt, 50);
});

test('an expired counter restarts at 0 on both sides', () => {
  const old = written(EMPTY_OBJECT, 1, { time: 1, effect: 57n, text: '57', expiresAt: 50 });
  const one = written(old, 1, { time: 60, effect: 1n, text: '1', expired: 50, expiresAt: 90 });
  const other = written(old, 2, { time: 61, effect: 2n, text: '2', expired: 50, expiresAt: 91 });
  const [sibling] = keepLatest(mergeObjects(one, other)).siblings;
  assert.equal(String(sibling?.value), '3');
  assert.equal(sibling?.expiresAt, 91);
});

test('the fast path reads the sum, and a three-node counter needs under 100 bytes', () => {
  const nodes = new Nodes();
  for (const at of [0, 1, 2, 0]) nodes.run({ kind: 'add', at, by: 1_000_000n });
  nodes.syncAll();
  const [object] = nodes.copies as [StoredObject];
  const bytes = encodeObject(object);
  const plain = new PlainObject();
  assert.ok(plain.read(bytes, 0, bytes.length));
  const { valueFrom, valueLength } = plain;
  assert.equal(bytes.toString('latin1', valueFrom, valueFrom + valueLength), '4000000');
  const siblings = object.siblings.map((each) => ({ ...each, counter: undefined }));
  assert.ok(bytes.length - encodeObject({ ...object, siblings }).length < 100);
  assert.deepEqual(readVersion(new ByteReader(bytes)).context, object.context);
});

test('corrupt counters are rejected or decode safely', async () => {
  const nodes = new Nodes();
  for (const at of [0, 1, 2]) nodes.run({ kind: 'add', at, by: -5n });
  nodes.syncAll();
  await fc.assert(
    fc.property(mutants([encodeObject(nodes.copies[0]!)]), (bytes) => {
      try {
        decodeObject(bytes);
      } catch (error) {
        assert.ok(hasCode(error, 'BAD_BYTES'));
      }
    }),
    casesOf(1_000),
  );
});
