import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { ArrivalWindow, FailureDetector } from './failure-detector.ts';
import { GOSSIP_PRESETS } from './gossip-preset.ts';
import { OwnPauses } from './own-pauses.ts';

const PRESET = GOSSIP_PRESETS.lan;
const { intervalMs } = PRESET;

/**
 * A detector that has received a heartbeat from one other member at every interval until `nowMs`.
 */
class Watch {
  readonly detector = new FailureDetector(3, PRESET, 0);
  nowMs = 0;

  constructor() {
    this.detector.recordHeartbeat(1, true, 0);
    this.detector.recordResponse(1, 0);
    for (let round = 0; round < 50; round++) {
      this.pass(intervalMs);
      this.detector.recordHeartbeat(1, false, this.nowMs);
    }
  }

  get state() {
    return this.detector.state(1);
  }

  /** Lets time pass while this node is running. */
  pass(ms: number): void {
    for (let left = ms; left > 0; left -= 50) {
      this.nowMs += Math.min(left, 50);
      this.detector.tick(this.nowMs);
      this.detector.expectTick(this.nowMs + 50);
    }
  }

  /** Lets time pass until the state changes, and returns how long that took. */
  while(state: string, act = () => {}): number {
    const fromMs = this.nowMs;
    while (this.state === state && this.nowMs - fromMs < 60_000) {
      this.pass(50);
      act();
    }
    return this.nowMs - fromMs;
  }
}

test('a member is not alive before direct contact or a new heartbeat', () => {
  const detector = new FailureDetector(2, PRESET, 0);
  detector.tick(0);
  deepEqual([detector.state(1), detector.isAlive(1)], ['unheard', false]);
  detector.recordHeartbeat(1, true, 100);
  equal(detector.state(1), 'unheard');
  detector.recordHeartbeat(1, false, 200);
  equal(detector.state(1), 'alive');
});

test('a silent member is suspect, then down within 2.5 s; one message clears it', () => {
  const watch = new Watch();
  const untilSuspect = watch.while('alive');
  equal(watch.state, 'suspect');
  ok(watch.detector.isAlive(1));
  const untilDown = untilSuspect + watch.while('suspect');
  equal(watch.state, 'down');
  ok(untilSuspect >= 1_400 && untilDown <= 2_500, `${untilSuspect} and ${untilDown} ms`);
  watch.detector.recordHeartbeat(1, false, watch.nowMs);
  equal(watch.state, 'alive');
});

test('a member with relayed heartbeats but no responses is down within 2.5 s', () => {
  const watch = new Watch();
  const fromMs = watch.nowMs;
  const relay = () => {
    watch.detector.recordHeartbeat(1, false, watch.nowMs);
    const sentMs = watch.nowMs - PRESET.answerMs;
    if (sentMs >= fromMs) watch.detector.recordTimeout(1, sentMs, watch.nowMs);
  };
  const ms = watch.while('alive', relay) + watch.while('suspect', relay);
  equal(watch.state, 'down');
  ok(ms <= 2_500, `${ms} ms`);
  watch.detector.recordResponse(1, watch.nowMs);
  equal(watch.state, 'alive');
});

test('after a broken connection a member is down at once, until it responds', () => {
  const watch = new Watch();
  watch.detector.recordDisconnect(1, watch.nowMs);
  equal(watch.state, 'down');
  watch.detector.recordHeartbeat(1, false, watch.nowMs);
  equal(watch.state, 'down');
  watch.detector.recordResponse(1, watch.nowMs);
  equal(watch.state, 'alive');
});

test('a member that left keeps that state until its next heartbeat', () => {
  const watch = new Watch();
  watch.detector.recordLeave(1, watch.nowMs);
  watch.detector.recordDisconnect(1, watch.nowMs);
  watch.pass(60_000);
  deepEqual([watch.state, watch.detector.phi(1, watch.nowMs)], ['left', 0]);
  watch.detector.recordHeartbeat(1, false, watch.nowMs);
  watch.detector.recordResponse(1, watch.nowMs);
  equal(watch.state, 'alive');
});

test('a node does not hold its own pause against other members', () => {
  const watch = new Watch();
  const sentMs = watch.nowMs;
  watch.nowMs += 30_000;
  for (let i = 0; i < 20; i++)
    watch.detector.recordTimeout(1, sentMs, watch.nowMs + i * intervalMs);
  watch.detector.tick(watch.nowMs);
  equal(watch.state, 'alive');
  const ms = watch.while('alive') + watch.while('suspect');
  equal(watch.state, 'down');
  ok(ms <= 2_500 + 20 * intervalMs, `${ms} ms`);
});

test('a long event-loop tick is a pause, even if it handles responses of another member', () => {
  const watch = new Watch();
  const sentMs = watch.nowMs;
  for (let response = 0; response < 300; response++) {
    watch.nowMs += 10;
    watch.detector.recordResponse(2, watch.nowMs);
  }
  watch.detector.recordTimeout(1, sentMs, watch.nowMs);
  watch.detector.tick(watch.nowMs);
  deepEqual([watch.state, watch.detector.phi(1, watch.nowMs)], ['alive', 0]);
});

test('short pauses add up, but a node that is always late still notices a dead member', () => {
  const watch = new Watch();
  const runLateTicks = (count: number) => {
    for (let tick = 0; tick < count; tick++) {
      watch.nowMs += 700;
      watch.pass(50);
    }
  };
  runLateTicks(4);
  equal(watch.state, 'alive');
  runLateTicks(46);
  equal(watch.state, 'down');
});

test('a node whose every tick is late still counts the timeouts of its requests', () => {
  const watch = new Watch();
  for (let request = 0; request < 20; request++) {
    const sentMs = watch.nowMs;
    while (watch.nowMs < sentMs + 3_000) {
      watch.nowMs += 250;
      watch.pass(50);
      watch.detector.recordHeartbeat(1, false, watch.nowMs);
    }
    watch.detector.recordTimeout(1, sentMs, watch.nowMs);
  }
  equal(watch.state, 'down');
});

test('a few stalls of this node excuse the silence of a member, but not a series of them', () => {
  const { detector, nowMs: sentMs } = new Watch();
  const stalls = new OwnPauses();
  const verdicts = [1, 2, 3, 4].map((count) => {
    const nowMs = sentMs + count * PRESET.silenceMs;
    stalls.add(nowMs);
    equal(
      detector.recordWait(1, { sentMs, stalls, isPatient: false }, nowMs),
      nowMs - sentMs,
      'the member is probed',
    );
    return detector.isSilent(1);
  });
  deepEqual(verdicts, [false, false, false, true]);
});

test('a response right after a pause does not delay failure detection', () => {
  const watch = new Watch();
  watch.nowMs += 30_000;
  watch.detector.recordResponse(1, watch.nowMs);
  const ms = watch.while('alive') + watch.while('suspect');
  ok(ms <= 2_500, `${ms} ms`);
});

test('late responses make a member slow, and fast responses clear that', () => {
  const watch = new Watch();
  for (let i = 0; i < 20; i++) watch.detector.recordResponse(1, watch.nowMs, PRESET.slowMs * 2);
  ok(watch.detector.isSlow(1));
  for (let i = 0; i < 20; i++) watch.detector.recordResponse(1, watch.nowMs, 1);
  ok(!watch.detector.isSlow(1));
});

test('timeouts make a member slow, but not down while it responds to gossip', () => {
  const watch = new Watch();
  for (let round = 0; round < 40; round++) {
    watch.pass(intervalMs);
    watch.detector.recordHeartbeat(1, false, watch.nowMs);
    watch.detector.recordTimeout(1, watch.nowMs - 3_000, watch.nowMs);
    watch.detector.recordResponse(1, watch.nowMs, 1);
  }
  deepEqual([watch.detector.isSlow(1), watch.state], [true, 'alive']);
});

test('phi is the tail of the normal distribution', () => {
  const window = new ArrivalWindow(100);
  for (let i = 0; i < 1_000; i++) window.add(i % 2 === 0 ? 900 : 1_100);
  // For mean 1,000 and deviation 100, with tail probabilities from a table of the normal
  // distribution.
  for (const [deviations, tail] of [
    [1, 0.1587],
    [2, 0.02275],
    [3, 0.00135],
    [4, 3.167e-5],
  ] as const) {
    const phi = window.phi(1_000 + deviations * 100, 0, 1);
    ok(Math.abs(phi + Math.log10(tail)) < 0.4, `${deviations} deviations: phi ${phi}`);
  }
});

test('phi grows with the silence, is finite, and forgets old intervals', async () => {
  const pauses = fc.array(fc.integer({ min: 0, max: 5_000 }), { maxLength: 200 });
  const property = fc.property(pauses, fc.nat(10_000), fc.nat(10_000), (list, silence, more) => {
    const window = new ArrivalWindow(250);
    for (const pause of list) window.add(pause);
    const phi = window.phi(silence, 100, 50);
    ok(phi >= 0 && Number.isFinite(window.phi(1e9, 0, 50)));
    ok(window.phi(silence + more, 100, 50) >= phi);
    for (let i = 0; i < 1_000; i++) window.add(250);
    ok(Math.abs(window.meanMs - 250) < 1 && window.deviationMs < 1);
  });
  await fc.assert(property);
});
