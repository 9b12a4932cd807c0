// The canaries of the strict-serializability oracle: one history for each classic anomaly (Adya:
// "Weak Consistency", 1999), and random serial executions, which it must accept.

import { deepEqual, match } from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../world/sim-host.ts';
import { elementOf, findAnomalies, type Step, type Transaction } from './serial-history.ts';

const read = (key: string, result: string): Step => ({ kind: 'read', key, result });
const append = (key: string): Step => ({ kind: 'append', key });
const increment = (result: number): Step => ({ kind: 'increment', key: 'n', result });
const claim = (result: boolean): Step => ({ kind: 'claim', key: 'x', result });

/** Acknowledged transactions #1, #2, … that all overlap in time, unless they say otherwise. */
function historyOf(parts: readonly (Step[] | Partial<Transaction>)[]): Transaction[] {
  return parts.map((part, at) => ({
    ...({ id: at + 1, steps: [], outcome: 'ok', startMs: 0, endMs: 10 } as const),
    ...(Array.isArray(part) ? { steps: part } : part),
  }));
}

const LATER = { startMs: 20, endMs: 30 };
const CYCLE = /^not strictly serializable/;
const ONCE = /^not exactly once/;

const ANOMALIES: Record<
  string,
  [RegExp, Record<string, string>, ...(Step[] | Partial<Transaction>)[]]
> = {
  'a lost write': [ONCE, { x: '' }, [append('x')]],
  'a repeated write': [ONCE, { x: '1,1,' }, { steps: [append('x')], outcome: 'unknown' }],
  'a refused write': [ONCE, { x: '1,' }, { steps: [append('x')], outcome: 'refused' }],
  'a lost increment': [ONCE, { n: '1' }, [increment(1)], [increment(2)]],
  'a repeated increment': [ONCE, { n: '2' }, [increment(1)]],
  'two equal counts': [ONCE, { n: '2' }, [increment(2)], [increment(2)]],
  'two owners of a lock': [ONCE, { x: '2,' }, [claim(true)], [claim(true)]],
  'half a transaction': [
    /^torn/,
    { x: '1,', y: '' },
    { steps: [append('x'), append('y')], outcome: 'unknown' },
  ],
  'an aborted read': [/^uncommitted/, { x: '' }, [read('x', '7,')]],
  'a claim that nobody has': [/^uncommitted/, { x: '' }, [claim(false)]],
  'a dirty write': [
    CYCLE,
    { x: '1,2,', y: '2,1,' },
    [append('x'), append('y')],
    [append('x'), append('y')],
  ],
  'read skew': [
    CYCLE,
    { x: '1,', y: '1,' },
    [append('x'), append('y')],
    [read('x', '1,'), read('y', '')],
  ],
  'write skew': [
    CYCLE,
    { x: '2,', y: '1,' },
    [read('x', ''), append('y')],
    [read('y', ''), append('x')],
  ],
  'a non-repeatable read': [CYCLE, { x: '1,' }, [append('x')], [read('x', ''), read('x', '1,')]],
  'a stale read': [CYCLE, { x: '1,' }, [append('x')], { steps: [read('x', '')], ...LATER }],
  'a stale quorum read': [
    CYCLE,
    { x: '1,' },
    [append('x')],
    { steps: [read('x', '')], isWeak: true, ...LATER },
  ],
  'a count that goes back': [
    CYCLE,
    { n: '2' },
    [increment(2)],
    { steps: [increment(1)], ...LATER },
  ],
  'a causal reverse': [
    CYCLE,
    { x: '1,', y: '2,' },
    [append('x')],
    { steps: [append('y')], ...LATER },
    { steps: [read('x', ''), read('y', '2,')], endMs: 40 },
  ],
  'a reordered pipeline': [
    CYCLE,
    { x: '2,1,' },
    [append('x')],
    { steps: [append('x')], follows: [1] },
  ],
};

test('each classic anomaly is detected', () => {
  for (const [name, [oracle, finals, ...parts]] of Object.entries(ANOMALIES)) {
    const [finding] = findAnomalies(historyOf(parts), new Map(Object.entries(finals)));
    match(finding ?? 'nothing', oracle, name);
  }
});

test('serial executions are accepted, whichever replies are lost', () => {
  const random = new SimWorld(1).random.fork('histories');
  const kinds = { x: 'append', y: 'append', n: 'increment', c: 'claim' } as const;
  for (let round = 0; round < 30; round++) {
    const values = new Map(Object.keys(kinds).map((key) => [key, '']));
    const history = Array.from({ length: 30 }, (_, id): Transaction => {
      const outcome = random.pick(['ok', 'ok', 'ok', 'unknown', 'refused'] as const);
      const isApplied = outcome === 'ok' || (outcome === 'unknown' && random.chance(0.5));
      const target = isApplied ? values : new Map(values);
      const keys = random.shuffle(Object.entries(kinds)).slice(0, random.between(1, 3));
      const steps = keys.map(([key, write]) => {
        const step = execute(target, id, { key, kind: random.chance(0.6) ? write : 'read' });
        return outcome === 'ok' ? step : { key, kind: step.kind };
      });
      const [startMs, endMs] = [10 * id - random.between(0, 50), 10 * id + random.between(0, 50)];
      return { id, steps, outcome, startMs, endMs };
    });
    deepEqual(findAnomalies(random.shuffle(history), values), []);
  }
});

function execute(values: Map<string, string>, id: number, { key, kind }: Step): Step {
  const value = values.get(key) as string;
  if (kind === 'append') {
    values.set(key, value + elementOf(id));
    return { key, kind, result: (values.get(key) as string).length };
  }
  if (kind === 'claim') {
    values.set(key, value || elementOf(id));
    return { key, kind, result: value === '' };
  }
  if (key !== 'n') return read(key, value);
  if (kind === 'read') return { key, kind: 'count', result: Number(value) };
  values.set(key, String(Number(value) + 1));
  return increment(Number(value) + 1);
}
