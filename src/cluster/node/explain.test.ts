import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { actorOf } from '../../dynamo/causality/dot.ts';
import type { ObjectVersion } from '../../dynamo/causality/siblings.ts';
import type { SiblingFacts } from '../../dynamo/causality/stored-object.ts';
import { verdicts } from './explain.ts';

const A = actorOf(1, 1);
const B = actorOf(2, 1);
const NOW = 100;

function facts(actor: typeof A, counter: number, more: Partial<SiblingFacts> = {}): SiblingFacts {
  return { dot: { actor, counter }, time: counter, expiresAt: 0, isTombstone: false, ...more };
}

function version(context: [typeof A, number][], ...siblings: SiblingFacts[]): ObjectVersion {
  return { context: context.map(([actor, counter]) => ({ actor, counter })), siblings };
}

function formatVerdicts(versions: ObjectVersion[], rule: 'latest' | 'siblings'): string[] {
  return verdicts(versions, rule, NOW).map(({ sibling: { dot }, fate }) => {
    return `${dot.actor === A ? 'a' : 'b'}${dot.counter} ${fate}`;
  });
}

test('a read returns all concurrent writes, or only the newest under `latest`', () => {
  const one = version([[A, 1]], facts(A, 1));
  const two = version([[B, 2]], facts(B, 2));
  deepEqual(formatVerdicts([one, two], 'siblings'), ['a1 answered', 'b2 answered']);
  deepEqual(formatVerdicts([one, two], 'latest'), ['a1 older', 'b2 answered']);
});

test('a write that one replica knows as replaced is replaced everywhere', () => {
  const stale = version([[A, 1]], facts(A, 1));
  const fresh = version([[A, 1], [B, 1]], facts(B, 1)); // biome-ignore format: a drawing
  for (const rule of ['latest', 'siblings'] as const) {
    deepEqual(formatVerdicts([stale, fresh], rule), ['a1 replaced', 'b1 answered']);
  }
});

test('tombstones and expired values are reported without a live value', () => {
  const deleted = version([[A, 3]], facts(A, 3, { isTombstone: true }));
  deepEqual(formatVerdicts([deleted], 'latest'), ['a3 deleted']);
  const expired = version([[A, 3]], facts(A, 3, { expiresAt: NOW }));
  deepEqual(formatVerdicts([expired], 'latest'), ['a3 expired']);
  deepEqual(formatVerdicts([], 'latest'), []);
});
