import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { Clock } from '../host/host.ts';
import { ClusterTime, isClockOff } from './cluster-time.ts';

const HOUR_MS = 3_600_000;
const TRUE_MS = 1_700_000_000_000;

/** A node in a cluster. `off` holds the error of each clock, beginning with the node's own. */
class Observer {
  nowMs = 5_000;
  readonly off: number[];
  readonly time: ClusterTime;

  constructor(...off: number[]) {
    this.off = off;
    const clock = { monotonicMs: () => this.nowMs, wallMs: () => this.#clockOf(0) };
    this.time = new ClusterTime(clock as Clock, off.length);
  }

  /**
   * Delivers digests from these members (by default all others), delayed by `delayMs`, and advances
   * time.
   */
  receiveDigests(members = this.off.map((_, index) => index).slice(1), delayMs = 1): this {
    for (const member of members) this.time.recordReading(member, this.#clockOf(member) - delayMs);
    this.nowMs += 250;
    return this;
  }

  /** How far the time used for expiry is ahead of the true time, in whole seconds. */
  get aheadSeconds(): number {
    return Math.round((this.time.wallMs() - (TRUE_MS + this.nowMs)) / 1_000) + 0;
  }

  #clockOf(member: number): number {
    return TRUE_MS + this.nowMs + (this.off[member] as number);
  }
}

test('a minority of clocks never puts the time of the majority ahead', () => {
  const aheadSeconds = ({ nowMs, time }: Observer) => {
    return Math.round((time.majorityMs() - TRUE_MS - nowMs) / 1_000) + 0;
  };
  equal(aheadSeconds(new Observer(HOUR_MS, 0, 0).receiveDigests([1])), 0);
  equal(aheadSeconds(new Observer(0, -HOUR_MS, 0).receiveDigests()), 0);
  // Two of three known clocks are ahead, and so is their median.
  equal(aheadSeconds(new Observer(HOUR_MS, HOUR_MS, 0, 0, 0).receiveDigests([1, 2])), 0);
  equal(new Observer(HOUR_MS, 0, 0).time.majorityMs(), 0);
  const alone = new Observer(0, 0, 0).receiveDigests();
  alone.nowMs += HOUR_MS;
  equal(aheadSeconds(alone), 0, 'the clocks of silent members continue to count');
});

test('one wrong clock is outvoted, and of two clocks the earlier counts', () => {
  const cases: [off: number[], aheadSeconds: number][] = [
    [[HOUR_MS], 3_600],
    [[0, 0, HOUR_MS], 0],
    [[HOUR_MS, 0, 0], 0],
    [[-HOUR_MS, 0, 0], 0],
    [[HOUR_MS, 0], 0],
    [[0, HOUR_MS], 0],
    [[0, -HOUR_MS], -3_600],
    [[HOUR_MS, HOUR_MS, 0, 0], 0],
    [[HOUR_MS, 0, 60_000, -60_000, 0], 0],
  ];
  for (const [off, seconds] of cases) {
    equal(new Observer(...off).receiveDigests().aheadSeconds, seconds, off.join());
  }
});

test('a clock that is slightly off is used unchanged', () => {
  const node = new Observer(1_500, 0, 0).receiveDigests();
  equal(node.time.wallMs(), TRUE_MS + node.nowMs + 1_500);
});

test('cluster time survives a jump of the local clock while no peer is reachable', () => {
  const node = new Observer(0, 0, 0).receiveDigests();
  node.off[0] = HOUR_MS;
  equal(node.aheadSeconds, 0);
  node.nowMs += HOUR_MS;
  equal(node.aheadSeconds, 0);
  node.off[0] = -HOUR_MS;
  equal(node.aheadSeconds, 0);
});

test('a reading from a month ago does not overrule a clock that has drifted since', () => {
  const node = new Observer(0, 0, 0).receiveDigests();
  node.nowMs += 30 * 24 * HOUR_MS;
  node.off[0] = 120_000;
  equal(node.aheadSeconds, 120);
});

test('late digests do not make a clock seem wrong', () => {
  const node = new Observer(0, 0, 0).receiveDigests(undefined, 1);
  for (let i = 0; i < 20; i++) node.receiveDigests([1, 2], 8_000);
  equal(isClockOff(node.time.aheadMs(1)), false);
  equal(node.aheadSeconds, 0);
});

test('a corrected clock is recognized within half a minute', () => {
  const node = new Observer(0, 0, HOUR_MS).receiveDigests();
  equal(isClockOff(node.time.aheadMs(2)), true);
  node.off[2] = 0;
  for (let ms = 0; ms < 30_000; ms += 250) node.receiveDigests();
  equal(isClockOff(node.time.aheadMs(2)), false);
});

test('expired data is not erased before a majority of clocks is known', () => {
  const node = new Observer(HOUR_MS, 0, 0, 0, 0);
  equal(node.time.erasableMs(), 0);
  equal(node.receiveDigests([1]).time.erasableMs(), 0);
  equal(node.receiveDigests([1, 2]).time.erasableMs(), node.time.wallMs());
  equal(node.aheadSeconds, 0);
});

test('a corrected clock does not form a majority with the next wrong clock', () => {
  const observer = new Observer(0, HOUR_MS, 0).receiveDigests();
  observer.off[1] = 0;
  for (let round = 0; round < 3; round++) observer.receiveDigests();
  observer.off[2] = HOUR_MS;
  equal(observer.receiveDigests().aheadSeconds, 0);
});

test('delayed digests are not mistaken for a clock that was set back', () => {
  const observer = new Observer(0, 0, 0).receiveDigests();
  for (let delayMs = 60_000; delayMs > 10_000; delayMs -= 1_000) {
    equal(observer.receiveDigests(undefined, delayMs).aheadSeconds, 0);
  }
});
