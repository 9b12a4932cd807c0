// Canaries of the rules for plain reads and for puts without a context: histories that break them.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Dot } from '../../src/causality/dot.ts';
import type { HybridTime } from '../../src/causality/hybrid-clock.ts';
import { EMPTY_OBJECT } from '../../src/causality/siblings.ts';
import type { StoredObject } from '../../src/causality/stored-object.ts';
import type { WriteOutcome } from '../../src/node/store.ts';
import { LATEST, SIBLINGS } from '../cluster/cluster.ts';
import { SimWorld } from '../world/sim-host.ts';
import { History } from './history.ts';
import { judge } from './oracles.ts';
import { ReadWitness, type ReadWitnessParts } from './read-witness.ts';

const KEY = 'k';

function dotOf(counter: number): Dot {
  return { actor: (2 ** 32 + 1) as Dot['actor'], counter };
}

/**
 * Acknowledged puts without a context, one every 10 ms. Each takes 5 ms. The first is on n1 and n2,
 * the second on n2 and n3. `forgetful`: see History.forgetful().
 */
function written(
  keyspace: typeof LATEST,
  values: readonly string[],
  forgetful: Readonly<Record<string, number>> = {},
): History {
  const history = new History();
  history.forgetful = () => new Map(Object.entries(forgetful));
  for (const [place, value] of values.entries()) {
    const startMs = 10 * place;
    const put = history.begin({ keyspace, key: KEY, value, seen: undefined, startMs });
    const dot = dotOf(place + 1);
    const nodes = [`n${place + 1}`, `n${place + 2}`];
    const receipt = { nodes, fallbacks: [] as readonly string[] };
    history.conclude(put, { kind: 'ok', dot, receipt } as unknown as WriteOutcome, startMs + 5);
  }
  return history;
}

function readAt(startMs: number, value: string | undefined, history: History): readonly string[] {
  const random = new SimWorld(1).random;
  const parts = { history, random, areClocksRight: true } as Partial<ReadWitnessParts>;
  const witness = new ReadWitness(parts as ReadWitnessParts);
  witness.checkValue({ keyspace: LATEST, key: KEY, startMs }, value);
  return history.violations;
}

test('a plain read may show the last put, or one that was under way', () => {
  assert.deepEqual(readAt(100, 'b', written(LATEST, ['a', 'b'])), []);
  assert.deepEqual(readAt(12, 'a', written(LATEST, ['a', 'b'])), []);
});

test('canary: a plain read shows what was replaced, or nothing, or what nobody wrote', () => {
  assert.match(
    readAt(100, 'a', written(LATEST, ['a', 'b'])).join(),
    /^stale: .* = a comes after b/,
  );
  assert.match(readAt(100, undefined, written(LATEST, ['a'])).join(), /^stale: .* nothing after a/);
  assert.match(readAt(100, 'x', written(LATEST, ['a'])).join(), /^phantom: .* = x/);
});

test('canary: a plain read shows what was flushed', () => {
  const history = written(LATEST, ['a']);
  history.flushes.push({ keyspace: LATEST, startMs: 20, lastMs: 30, isDone: true });
  assert.match(readAt(100, 'a', history).join(), /^came back: .* = a, which was flushed/);
});

/** What the oracles say if these puts, by their places, are on the only disk in the end. */
function judged(history: History, places: readonly number[]): readonly string[] {
  const siblings = places.map((place) => ({
    dot: dotOf(place + 1),
    time: (place + 1) as HybridTime,
    expiresAt: 0,
    isTombstone: false,
    value: Buffer.from(history.writes[place]?.value as string),
  }));
  const object: StoredObject = { context: [dotOf(history.writes.length)], siblings };
  const objects = new Map([[`${SIBLINGS}/${KEY}`, object]]);
  const image = {
    objects,
    absent: () => EMPTY_OBJECT,
    counts: new Map(),
    hinted: new Set<string>(),
  };
  const disks = new Map([['n1', image]]);
  const evidence = { history, disks, holders: () => ['n1'], areDisksIntact: true };
  const findings = judge({ ...evidence, areClocksRight: true });
  return findings.filter((finding) => /^(lost|came back)/.test(finding));
}

test('canary: a put without a context is lost, or does not replace what was there', () => {
  assert.deepEqual(judged(written(SIBLINGS, ['a', 'b']), [1]), []);
  assert.match(judged(written(SIBLINGS, ['a', 'b']), [0]).join(), /^lost: 1\/k = b/);
  assert.match(judged(written(SIBLINGS, ['a', 'b']), [0, 1]).join(), /^came back: 1\/k = a/);
});

test('a put may miss what all nodes that counted for both have forgotten, and nothing else', () => {
  const both = (forgetful: Readonly<Record<string, number>>) => {
    return judged(written(SIBLINGS, ['a', 'b'], forgetful), [0, 1]).join();
  };
  assert.equal(both({ n2: 7 }), '');
  assert.match(both({ n2: 3 }), /^came back: 1\/k = a/, 'n2 lost its disk before it had a');
  assert.match(both({ n1: 7, n3: 7 }), /^came back: 1\/k = a/, 'n2 remembers a');
  const inOrder = written(LATEST, ['a', 'b'], { n2: 7 });
  assert.match(readAt(100, 'a', inOrder).join(), /^stale: /, 'right clocks put them in order');
});
