// How a forwarded write is dated by its leader's clock, while NTP slews the clocks of both nodes.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { requestsIn } from '../../../cluster/led-group.ts';
import { RedisScenario } from '../../../scenarios/test-scenario.ts';

const IDLE_TIMES_MS = [0, 1_000, 2_300, 8_000, 20_000];
/** The time for which chrony slews a clock is twelve times its error. */
const CLOCK_ERROR_MS = 5_000;

/** Returns a cluster in which n1 leads, and n2 has forwarded a write to it. */
async function beginWithForwarding(delayMsMin = 0.1): Promise<RedisScenario> {
  const s = await RedisScenario.begin();
  await s.send('n1', 'INCR', 'k');
  for (const other of ['n1', 'n3']) s.world.network.setLink('n2', other, { delayMsMin });
  await s.send('n2', 'INCR', 'k');
  return s;
}

/** Runs a write on n2. Returns its requests to n1, and their dates less the time of n1's clock. */
async function forwardWrite(s: RedisScenario) {
  const kinds: string[] = [];
  const offsetsMs: number[] = [];
  s.world.network.onFrame = (from, to, frame) => {
    for (const request of from === 'n2' && to === 'n1' ? requestsIn(frame) : []) {
      if (request.kind === 'read-clock' || request.kind === 'log-execute') kinds.push(request.kind);
      if (request.kind !== 'log-execute') continue;
      offsetsMs.push(request.sentMs - s.world.node('n1').quartz.monotonicMs());
    }
  };
  equal(typeof (await s.send('n2', 'INCR', 'k')), 'number');
  s.world.network.onFrame = undefined;
  equal(offsetsMs.length, 1, 'the leader accepts the first attempt');
  return { kinds, offsetMs: offsetsMs[0] as number };
}

for (const [name, sign] of [
  ['slow', -1],
  ['fast', 1],
] as const) {
  test(`a write after idling is dated correctly while the leader's clock is ${name}`, async () => {
    const s = await beginWithForwarding();
    const first = await forwardWrite(s);
    s.world.node('n1').quartz.slew(sign * CLOCK_ERROR_MS);
    s.world.node('n2').quartz.slew(-sign * CLOCK_ERROR_MS);
    for (const idleMs of IDLE_TIMES_MS) {
      await s.world.runFor(idleMs);
      const errorMs = (await forwardWrite(s)).offsetMs - first.offsetMs;
      ok(errorMs < 5, `after ${idleMs} ms, the write seems ${errorMs} ms younger than it is`);
      ok(errorMs > -900, `after ${idleMs} ms, the write seems ${-errorMs} ms older than it is`);
    }
  });
}

test('a write to a distant leader waits for no reading of its clock after idling', async () => {
  const s = await beginWithForwarding(20);
  await s.world.runFor(10_000);
  deepEqual((await forwardWrite(s)).kinds.slice(0, 1), ['log-execute']);
});
