// Random histories of writes and merges on several replicas. After every step, each replica is
// compared with a simple oracle:
//   rule siblings: each sibling carries the set of all writes it descends from (causal histories,
//                  Schwarz and Mattern 1994), and is dropped if the set of another one contains it
//   rule latest:   a replica is a set of writes, and its value is the newest of them

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { type Actor, actorOf, type Dot } from './dot.ts';
import { closed } from './pruning.ts';
import {
  EMPTY_OBJECT,
  keepLatest,
  latestOf,
  mergeObjects,
  subsumes,
  versionOf,
  writeSibling,
} from './siblings.ts';
import type { Sibling, StoredObject } from './stored-object.ts';
import { covers, descends, EMPTY_VECTOR, type VersionVector } from './version-vector.ts';

const REPLICAS = 4;
const NUMBERS = Array.from({ length: REPLICAS }, (_, number) => number + 1);
const CLIENTS = 3;

type Step =
  | { readonly kind: 'read'; readonly client: number; readonly at: number }
  | { readonly kind: 'write'; readonly client: number; readonly at: number; readonly time: number }
  | { readonly kind: 'blind write'; readonly at: number; readonly time: number }
  | { readonly kind: 'merge'; readonly from: number; readonly at: number }
  /** A state that some replica had many steps ago arrives late. */
  | { readonly kind: 'late'; readonly age: number; readonly at: number }
  /** The replica continues as a new actor. */
  | { readonly kind: 'crash'; readonly at: number }
  /**
   * All replicas exchange their objects, then one replica closes its context over the writes that
   * all have confirmed.
   */
  | { readonly kind: 'close'; readonly at: number };

const replica = fc.nat(REPLICAS - 1);
const client = fc.nat(CLIENTS - 1);
/**
 * Timestamps come from a small range, so that clocks stall, go backwards and tie more often than
 * real clocks do.
 */
const time = fc.nat(12);

const anySteps: fc.Arbitrary<Step[]> = fc.array(
  fc.oneof(
    fc.record({ kind: fc.constant('read' as const), client, at: replica }),
    fc.record({ kind: fc.constant('write' as const), client, at: replica, time }),
    fc.record({ kind: fc.constant('blind write' as const), at: replica, time }),
    fc.record({ kind: fc.constant('merge' as const), from: replica, at: replica }),
    fc.record({ kind: fc.constant('late' as const), age: fc.nat(60), at: replica }),
    fc.record({ kind: fc.constant('crash' as const), at: replica }),
    fc.record({ kind: fc.constant('close' as const), at: replica }),
  ),
  { maxLength: 60 },
);

/** A model replica, which holds one object and issues consecutive dots for its writes. */
class Replica {
  object: StoredObject = EMPTY_OBJECT;
  #counter = 0;
  #incarnation = 1;
  readonly #number: number;

  constructor(number: number) {
    this.#number = number + 1;
  }

  get #actor() {
    return actorOf(this.#number, this.#incarnation);
  }

  crash(): void {
    this.#incarnation += 1;
    this.#counter = 0;
  }

  close(): void {
    const { context, siblings } = this.object;
    this.object = { context: closed(context, siblings, NUMBERS), siblings };
  }

  write(seen: VersionVector, time: number): void {
    const dot = { actor: this.#actor, counter: ++this.#counter };
    const value = Buffer.from(`${this.#actor}:${this.#counter}`);
    const sibling = { dot, time, expiresAt: 0, isTombstone: false, value };
    this.object = writeSibling(this.object, seen, sibling);
  }

  /** The sibling created by the last write, as stored. */
  get written(): Sibling {
    return this.object.siblings.find(
      ({ dot }) => dot.actor === this.#actor && dot.counter === this.#counter,
    )!;
  }
}

function newReplicas(): Replica[] {
  return Array.from({ length: REPLICAS }, (_, number) => new Replica(number));
}

function idOf(sibling: Sibling): string {
  return sibling.value.toString();
}

function dotOf(id: string): Dot {
  const [actor, counter] = id.split(':').map(Number) as [Actor, number];
  return { actor, counter };
}

/** Maps each sibling to all writes that it descends from, including itself. */
type Histories = ReadonlyMap<string, ReadonlySet<string>>;

function mergeHistories(a: Histories, b: Histories): Histories {
  const all = new Map([...a, ...b]);
  const isReplaced = (id: string) => [...all].some(([other, past]) => other !== id && past.has(id));
  return new Map([...all].filter(([id]) => !isReplaced(id)));
}

function writeHistory(own: Histories, seen: Histories, id: string): Histories {
  const past = new Set([id, ...[...seen.values()].flatMap((history) => [...history])]);
  return new Map([...[...own].filter(([other]) => !past.has(other)), [id, past]]);
}

/**
 * Runs the steps under the rule `siblings` and returns the affected replica's object after each
 * step. Throws if an object differs from the oracle.
 */
function runWithSiblings(steps: readonly Step[]): StoredObject[] {
  const replicas = newReplicas();
  const oracle: Histories[] = replicas.map(() => new Map());
  const clients = Array.from({ length: CLIENTS }, () => ({
    context: EMPTY_VECTOR,
    histories: new Map() as Histories,
  }));
  const states: StoredObject[] = [];
  const past: [StoredObject, Histories][] = [];
  const merge = (at: number, object: StoredObject, histories: Histories) => {
    replicas[at]!.object = mergeObjects(replicas[at]!.object, object);
    oracle[at] = mergeHistories(oracle[at]!, histories);
  };
  for (const step of steps) {
    const here = replicas[step.at]!;
    const known = oracle[step.at]!;
    if (step.kind === 'read') {
      clients[step.client] = { context: here.object.context, histories: known };
    } else if (step.kind === 'merge') {
      merge(step.at, replicas[step.from]!.object, oracle[step.from]!);
    } else if (step.kind === 'late') {
      const [object, histories] = past.at(-step.age - 1) ?? [EMPTY_OBJECT, new Map()];
      merge(step.at, object, histories);
    } else if (step.kind === 'crash') {
      here.crash();
    } else if (step.kind === 'close') {
      for (const [to, from] of exchanges()) merge(to, replicas[from]!.object, oracle[from]!);
      here.close();
    } else {
      const blind = { context: here.object.context, histories: known };
      const seen = step.kind === 'write' ? clients[step.client]! : blind;
      here.write(seen.context, step.time);
      oracle[step.at] = writeHistory(known, seen.histories, idOf(here.written));
    }
    assert.deepEqual(here.object.siblings.map(idOf).sort(), [...oracle[step.at]!.keys()].sort());
    states.push(here.object);
    past.push([here.object, oracle[step.at]!]);
  }
  return states;
}

/**
 * Returns the merges that give every replica all writes: each replica into the first, then the
 * first into each.
 */
function exchanges(): [to: number, from: number][] {
  const others = Array.from({ length: REPLICAS - 1 }, (_, i) => i + 1);
  return [
    ...others.map((from): [number, number] => [0, from]),
    ...others.map((to): [number, number] => [to, 0]),
  ];
}

interface OracleState {
  readonly writes: ReadonlySet<string>;
  readonly newest: Sibling | undefined;
}

/**
 * Like runWithSiblings(), but for the rule `latest`: the oracle models a replica as a set of writes
 * and the newest write in that set.
 */
function runWithLatest(steps: readonly Step[]): StoredObject[] {
  const replicas = newReplicas();
  const oracle: OracleState[] = replicas.map(() => ({ writes: new Set(), newest: undefined }));
  const contexts = Array<VersionVector>(CLIENTS).fill(EMPTY_VECTOR);
  const states: StoredObject[] = [];
  const past: [StoredObject, OracleState][] = [];
  const issued = new Set<string>();
  const merge = (at: number, object: StoredObject, other: OracleState) => {
    replicas[at]!.object = mergeLatest(replicas[at]!.object, object);
    const known = oracle[at]!;
    const writes = new Set([...known.writes, ...other.writes]);
    oracle[at] = { writes, newest: newerOf(known.newest, other.newest) };
  };
  for (const step of steps) {
    const here = replicas[step.at]!;
    const known = oracle[step.at]!;
    if (step.kind === 'read') {
      contexts[step.client] = here.object.context;
    } else if (step.kind === 'merge') {
      merge(step.at, replicas[step.from]!.object, oracle[step.from]!);
    } else if (step.kind === 'late') {
      const nothing: OracleState = { writes: new Set(), newest: undefined };
      merge(step.at, ...(past.at(-step.age - 1) ?? ([EMPTY_OBJECT, nothing] as const)));
    } else if (step.kind === 'crash') {
      here.crash();
    } else if (step.kind === 'close') {
      for (const [to, from] of exchanges()) merge(to, replicas[from]!.object, oracle[from]!);
      here.close();
    } else {
      const own = here.object.context;
      const requestedContext = step.kind === 'write' ? contexts[step.client]! : own;
      here.write(descends(own, requestedContext) ? requestedContext : own, step.time);
      const { written } = here;
      here.object = keepLatest(here.object);
      issued.add(idOf(written));
      const writes = new Set([...known.writes, idOf(written)]);
      oracle[step.at] = { writes, newest: newerOf(known.newest, written) };
      assert.equal(
        latestOf(here.object),
        written,
        'a write is the newest on the replica that made it',
      );
    }
    const { writes, newest } = oracle[step.at]!;
    assert.deepEqual(here.object.siblings.map(idOf), newest === undefined ? [] : [idOf(newest)]);
    for (const id of issued) {
      assert.equal(
        covers(here.object.context, dotOf(id)),
        writes.has(id),
        `the context covers ${id}`,
      );
    }
    states.push(here.object);
    past.push([here.object, oracle[step.at]!]);
  }
  return states;
}

function newerOf(a: Sibling | undefined, b: Sibling | undefined): Sibling | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  const order = a.time - b.time || a.dot.actor - b.dot.actor || a.dot.counter - b.dot.counter;
  return order >= 0 ? a : b;
}

function mergeLatest(a: StoredObject, b: StoredObject): StoredObject {
  return keepLatest(mergeObjects(a, b));
}

const RULES = [
  { name: 'siblings', run: runWithSiblings, merge: mergeObjects<Sibling> },
  { name: 'latest', run: runWithLatest, merge: mergeLatest },
] as const;

for (const { name, run, merge } of RULES) {
  test(`rule ${name}: every replica agrees with the oracle at every step`, async () => {
    await fc.assert(
      fc.property(anySteps, (steps) => {
        run(steps);
      }),
      { numRuns: 1_000 },
    );
  });

  test(`rule ${name}: merging is commutative, associative and idempotent`, async () => {
    await fc.assert(
      fc.property(anySteps, fc.nat(), fc.nat(), fc.nat(), (steps, i, j, k) => {
        const states = [EMPTY_OBJECT, ...run(steps)];
        const [a, b, c] = [i, j, k].map((n) => states[n % states.length]!) as [
          StoredObject,
          StoredObject,
          StoredObject,
        ];
        const ab = merge(a, b);
        assert.deepEqual(ab, merge(b, a));
        assert.deepEqual(merge(ab, c), merge(a, merge(b, c)));
        assert.equal(merge(ab, a), ab);
        assert.equal(merge(ab, b), ab);
        assert.equal(merge(a, a), a);
      }),
      { numRuns: 1_000 },
    );
  });

  test(`rule ${name}: subsumes agrees with what merge returns`, async () => {
    await fc.assert(
      fc.property(anySteps, fc.nat(), fc.nat(), (steps, i, j) => {
        const states = [EMPTY_OBJECT, ...run(steps)];
        const a = states[i % states.length]!;
        const b = states[j % states.length]!;
        const merged = merge(a, b);
        const changesNothing = subsumes(versionOf(a), versionOf(b));
        assert.equal(merged === a, changesNothing);
        if (!changesNothing) assert.notDeepEqual(merged, a);
        if (subsumes(b, a) && !changesNothing) assert.equal(merged, b);
      }),
      { numRuns: 1_000 },
    );
  });
}

test('a write that saw everything leaves exactly one sibling on all replicas', async () => {
  await fc.assert(
    fc.property(anySteps, (steps) => {
      const states = runWithSiblings(steps);
      const all = states.reduce(mergeObjects<Sibling>, EMPTY_OBJECT);
      const dot = { actor: actorOf(99, 1), counter: 1 };
      const value = Buffer.from('last');
      const last = { dot, time: 0, expiresAt: 0, isTombstone: false, value };
      const after = writeSibling(all, all.context, last);
      for (const state of states) assert.equal(mergeObjects(state, after), after);
      assert.deepEqual(after.siblings.map(idOf), ['last']);
      assert.ok(all.siblings.every(({ time }) => time < after.siblings[0]!.time));
    }),
  );
});

test('the oracle detects a merge that resurrects replaced siblings', async () => {
  // A canary: the tests above only mean something if random histories also expose a wrong merge.
  const broken = (a: StoredObject, b: StoredObject): StoredObject => {
    const { context } = mergeObjects(a, b);
    const dots = new Map([...a.siblings, ...b.siblings].map((s) => [idOf(s), s]));
    return { context, siblings: [...dots.values()] };
  };
  const samples = await fc.sample(anySteps, { numRuns: 200, seed: 1 });
  const caught = samples.filter((steps) => {
    const states = runWithSiblings(steps);
    const right = states.reduce(mergeObjects<Sibling>, EMPTY_OBJECT);
    const wrong = states.reduce(broken, EMPTY_OBJECT);
    return wrong.siblings.length !== right.siblings.length;
  });
  assert.ok(caught.length > 20, `${caught.length} of 200 histories`);
});
