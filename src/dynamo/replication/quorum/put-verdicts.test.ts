import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../../../../sim/world/sim-host.ts';
import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import { ACCEPTED, decidePut } from '../register/put-rules.ts';
import { type OverdueVerdicts, PutVerdicts } from './put-verdicts.ts';

const QUICK = 1;
const SLOW = 2;
const ACCEPTANCE = { context: EMPTY_VECTOR, verdict: ACCEPTED };

/** Returns a put whose wait for the slow peer has run out, and a way to begin further puts. */
async function outwaitSlowPeer() {
  const world = new SimWorld(1);
  const overdue: OverdueVerdicts = [];
  const beginOutranked = () => {
    const put = new PutVerdicts([QUICK, SLOW], overdue);
    put.add(QUICK, EMPTY_VECTOR, { context: EMPTY_VECTOR, verdict: 7 });
    return put;
  };
  const first = beginOutranked();
  const decisions: string[] = [];
  first.watch(world.node('n1').boot().clock, () => decisions.push(decidePut(first)));
  await world.runFor(1_000);
  equal(decisions.at(-2), 'wait');
  equal(decisions.at(-1), 'repeat');
  return { first, beginOutranked };
}

test('no put waits for a peer that owes an overdue verdict', async () => {
  const { beginOutranked, first } = await outwaitSlowPeer();
  equal(decidePut(beginOutranked()), 'repeat');
  first.add(SLOW, EMPTY_VECTOR, ACCEPTANCE);
  equal(decidePut(beginOutranked()), 'wait');
});

test('puts wait again for a peer that is slow only for one request', async () => {
  const { beginOutranked } = await outwaitSlowPeer();
  beginOutranked().add(SLOW, EMPTY_VECTOR, ACCEPTANCE);
  equal(decidePut(beginOutranked()), 'wait');
});
