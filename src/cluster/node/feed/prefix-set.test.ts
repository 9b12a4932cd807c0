import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { PrefixSet } from './prefix-set.ts';

/** All texts of up to three of these characters. */
const TEXTS = [0, 1, 2].reduce(
  (texts) => ['', ...texts.flatMap((text) => ['a', 'b', '\xff'].map((each) => each + text))],
  [''],
);

test('a set covers the keys that begin with one of its prefixes, also after it is widened', () => {
  for (let stride = 2; stride < TEXTS.length; stride++) {
    const prefixes = TEXTS.filter((_, at) => at % stride === stride - 1);
    const set = new PrefixSet(prefixes);
    const covered = TEXTS.filter((key) => prefixes.some((prefix) => key.startsWith(prefix)));
    deepEqual(
      TEXTS.filter((key) => set.covers(key)),
      covered,
    );
    for (let countMax = 1; countMax <= prefixes.length; countMax++) {
      const wider = set.widen(countMax);
      ok(wider.prefixes.length <= countMax, `${wider.prefixes} are more than ${countMax}`);
      ok(covered.every((key) => wider.covers(key)));
    }
  }
});

test('widening combines the most similar prefixes first', () => {
  const set = new PrefixSet(['tenant:1:', 'tenant:2:', 'cart:', 'cart:old:']);
  deepEqual(set.prefixes, ['cart:', 'tenant:1:', 'tenant:2:']);
  deepEqual(set.widen(2).prefixes, ['cart:', 'tenant:']);
  deepEqual(set.widen(1).prefixes, ['']);
  equal(new PrefixSet([]).covers(''), false);
});
