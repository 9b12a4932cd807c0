// Canaries for the oracles that check fast-path reads and puts without a context. Each canary is a
// history that violates a rule.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Dot } from '../../src/dynamo/causality/dot.ts';
import type { HybridTime } from '../../src/dynamo/causality/hybrid-clock.ts';
import { EMPTY_OBJECT } from '../../src/dynamo/causality/siblings.ts';
import type { StoredObject } from '../../src/dynamo/causality/stored-object.ts';
import type { WriteOutcome } from '../../src/dynamo/protocol/request.ts';
import { LATEST, SIBLINGS } from '../cluster/cluster.ts';
import { SimWorld } from '../world/sim-host.ts';
import { History } from './history.ts';
import { judge } from './oracles.ts';
import { ReadWitness, type ReadWitnessDependencies } from './read-witness.ts';

const KEY = 'k';

function dotOf(counter: number): Dot {
  return { actor: (2 ** 32 + 1) as Dot['actor'], counter };
}

/**
 * Returns a history of acknowledged puts without a context, one every 10 ms, each taking 5 ms. The
 * first is stored on n1 and n2, the second on n2 and n3. For `forgetful`, see History.forgetful().
 */
function historyOfPuts(
  keyspace: typeof LATEST,
  values: readonly string[],
  forgetful: Readonly<Record<string, number>> = {},
): History {
  const history = new History();
  history.forgetful = () => new Map(Object.entries(forgetful));
  for (const [index, value] of values.entries()) {
    const startMs = 10 * index;
    const put = history.begin({ keyspace, key: KEY, value, seen: undefined, startMs });
    const dot = dotOf(index + 1);
    const nodes = [`n${index + 1}`, `n${index + 2}`];
    const receipt = { nodes, fallbacks: [] as readonly string[] };
    history.recordOutcome(
      put,
      { kind: 'ok', dot, receipt } as unknown as WriteOutcome,
      startMs + 5,
    );
  }
  return history;
}

function readAt(startMs: number, value: string | undefined, history: History): readonly string[] {
  const random = new SimWorld(1).random;
  const parts = { history, random, areClocksRight: true } as Partial<ReadWitnessDependencies>;
  const witness = new ReadWitness(parts as ReadWitnessDependencies);
  witness.checkValue({ keyspace: LATEST, key: KEY, startMs }, value);
  return history.violations;
}

test('a fast-path read may return the last put or race with one in flight', () => {
  assert.deepEqual(readAt(100, 'b', historyOfPuts(LATEST, ['a', 'b'])), []);
  assert.deepEqual(readAt(12, 'a', historyOfPuts(LATEST, ['a', 'b'])), []);
});

test('canary: a fast-path read returns a replaced, missing or never-written value', () => {
  assert.match(
    readAt(100, 'a', historyOfPuts(LATEST, ['a', 'b'])).join(),
    /^stale: .* = a comes after b/,
  );
  assert.match(
    readAt(100, undefined, historyOfPuts(LATEST, ['a'])).join(),
    /^stale: .* nothing after a/,
  );
  assert.match(readAt(100, 'x', historyOfPuts(LATEST, ['a'])).join(), /^phantom: .* = x/);
});

test('canary: a fast-path read returns a flushed value', () => {
  const history = historyOfPuts(LATEST, ['a']);
  history.flushes.push({ keyspace: LATEST, startMs: 20, lastMs: 30, isDone: true });
  assert.match(readAt(100, 'a', history).join(), /^came back: .* = a, which was flushed/);
});

/**
 * Returns the oracles' findings for a final state in which the only disk holds the puts with the
 * given indexes.
 */
function findingsFor(history: History, indexes: readonly number[]): readonly string[] {
  const siblings = indexes.map((index) => ({
    dot: dotOf(index + 1),
    time: (index + 1) as HybridTime,
    expiresAt: 0,
    isTombstone: false,
    value: Buffer.from(history.writes[index]?.value as string),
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

test('canary: a put without a context is lost, or does not replace the previous value', () => {
  assert.deepEqual(findingsFor(historyOfPuts(SIBLINGS, ['a', 'b']), [1]), []);
  assert.match(findingsFor(historyOfPuts(SIBLINGS, ['a', 'b']), [0]).join(), /^lost: 1\/k = b/);
  assert.match(
    findingsFor(historyOfPuts(SIBLINGS, ['a', 'b']), [0, 1]).join(),
    /^came back: 1\/k = a/,
  );
});

test('a put may miss an earlier put only if all their common replicas lost it', () => {
  const both = (forgetful: Readonly<Record<string, number>>) => {
    return findingsFor(historyOfPuts(SIBLINGS, ['a', 'b'], forgetful), [0, 1]).join();
  };
  assert.equal(both({ n2: 7 }), '');
  assert.match(both({ n2: 3 }), /^came back: 1\/k = a/, 'n2 lost its disk before it had a');
  assert.match(both({ n1: 7, n3: 7 }), /^came back: 1\/k = a/, 'n2 remembers a');
  const inOrder = historyOfPuts(LATEST, ['a', 'b'], { n2: 7 });
  assert.match(readAt(100, 'a', inOrder).join(), /^stale: /, 'synchronized clocks order the puts');
});
