import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { ClusterTime, GAIN_RATE, isClockOff } from './cluster-time.ts';

const HOUR_MS = 3_600_000;
const TRUE_MS = 1_700_000_000_000;
const ROUND_MS = 250;

/** A node in a cluster. `off` holds the error of each clock, beginning with the node's own. */
class Observer {
  nowMs = 5_000;
  readonly off: number[];
  readonly time: ClusterTime;
  /** The other machines that are up, and the delay of their answers. */
  senders: number[];
  delayMs = 1;

  constructor(...off: number[]) {
    this.off = off;
    this.senders = [...off.keys()].slice(1);
    this.time = new ClusterTime({
      monotonicMs: () => this.nowMs,
      wallMs: () => this.#clockOf(0),
      wallUs: () => this.#clockOf(0) * 1_000,
    });
    this.time.setMachines(new Set(this.senders.map(String)));
  }

  /** Returns a node of a running cluster whose clocks are right. */
  static synchronized(size: number): Observer {
    return new Observer(...Array<number>(size).fill(0)).gossip();
  }

  hearOnly(...senders: number[]): this {
    this.senders = senders;
    return this;
  }

  /** Runs rounds of gossip with members that tell no cluster time. */
  gossip(durationMs = ROUND_MS): this {
    for (let ms = 0; ms < durationMs; ms += ROUND_MS) {
      for (const sender of this.senders) {
        this.hear(sender);
      }
      this.time.setLiveMachines(new Set(this.senders.map(String)));
      this.time.synchronizeByClocks();
      this.time.wallMs();
      this.nowMs += ROUND_MS;
    }
    return this;
  }

  /** Takes the answer to an exchange, whose question has arrived at once. */
  hear(sender: number, clusterMs = 0): void {
    this.time.recordAnswer(String(sender), { askedMs: this.nowMs - this.delayMs, clusterMs });
    this.time.recordReading(String(sender), this.#clockOf(sender) - this.delayMs);
  }

  get trueMs(): number {
    return TRUE_MS + this.nowMs;
  }

  /** How far cluster time is ahead of the true time. */
  get aheadMs(): number {
    return this.time.wallMs() - this.trueMs;
  }

  get aheadSeconds(): number {
    return Math.round(this.aheadMs / 1_000) + 0;
  }

  #clockOf(machine: number): number {
    return this.trueMs + (this.off[machine] as number);
  }
}

test('if the clocks agree, cluster time is the own clock', () => {
  const node = Observer.synchronized(3);
  node.delayMs = 40;
  equal(node.gossip(60_000).aheadMs, 0);
});

test('no step of a minority of the clocks moves cluster time', () => {
  const minorities = { 2: [[0], [1]], 3: [[0], [2]], 4: [[0], [3]], 5: [[0, 1]], 6: [[4, 5]] };
  for (const [size, choices] of Object.entries(minorities)) {
    for (const wrong of choices) {
      for (const stepMs of [-HOUR_MS, -8_000, -2_500, 200, 2_500, 8_000, HOUR_MS]) {
        const node = Observer.synchronized(Number(size));
        for (const machine of wrong) node.off[machine] = stepMs;
        for (let second = 0; second < 40; second++) {
          ok(Math.abs(node.aheadMs) <= 2, `${node.off}: ${node.aheadMs} ms`);
          node.gossip(1_000);
        }
      }
    }
  }
});

test('cluster time approaches clocks that are a little ahead slowly', () => {
  const node = Observer.synchronized(3);
  node.off.fill(2_500);
  equal(node.aheadSeconds, 0);
  ok(Math.abs(node.gossip(100_000).aheadMs - GAIN_RATE * 100_000) <= 2, `${node.aheadMs}`);
  ok(Math.abs(node.time.lastingDistanceMs()! + 2_400) <= 2);
  equal(node.gossip(HOUR_MS).aheadMs, 2_500);
  equal(node.time.lastingDistanceMs(), undefined);
});

test('cluster time waits for clocks that step back, and never goes back itself', () => {
  for (const size of [1, 2, 3]) {
    const node = Observer.synchronized(size);
    node.off.fill(-30_000);
    for (let round = 0; round < 1_000; round++) {
      const beforeMs = node.time.wallMs();
      ok(node.gossip().time.wallMs() > beforeMs);
    }
    equal(node.aheadMs, -30_000);
  }
});

test('clients see clocks that step far back, until cluster time has met them', () => {
  for (const size of [1, 2, 3]) {
    const node = Observer.synchronized(size);
    node.time.wallUs();
    node.off.fill(-30_000);
    node.gossip(size === 1 ? 0 : 3_000);
    ok(node.time.leadMs() > 29_000);
    for (let round = 0; round < 1_000; round++) {
      const shownMs = node.gossip().time.wallUs() / 1_000;
      ok(Math.abs(shownMs + 30_000 - node.trueMs) <= 2, `${size} clocks, round ${round}`);
    }
    equal(node.time.leadMs(), 0);
    node.off.fill(-35_000);
    equal(node.gossip(3_000).time.leadMs(), 0, 'a small step is not shown');
  }
});

test('clients do not see a minority of clocks that steps back, also in turns', () => {
  const node = Observer.synchronized(3);
  node.off[1] = -HOUR_MS;
  equal(node.gossip(5_000).time.leadMs(), 0);
  node.off.splice(0, 2, -HOUR_MS, 0);
  equal(node.time.leadMs(), 0);
  equal(node.gossip(5_000).time.leadMs(), 0);
});

test('a majority that is far ahead is followed as soon as its clocks are read again', () => {
  for (const off of [
    [HOUR_MS, HOUR_MS, HOUR_MS],
    [0, HOUR_MS, HOUR_MS],
    [HOUR_MS, HOUR_MS, 0],
    [HOUR_MS, HOUR_MS],
  ]) {
    const node = Observer.synchronized(off.length);
    node.off.splice(0, off.length, ...off);
    equal(node.gossip(3 * ROUND_MS).aheadSeconds, 3_600, off.join());
    equal(node.time.isInDoubt, false);
  }
});

test('an answer from before a jump of the own clock does not end the doubt', () => {
  const node = Observer.synchronized(3);
  node.off[0] = HOUR_MS;
  equal(node.time.isInDoubt, true);
  for (const sender of [1, 2]) node.hear(sender);
  equal(node.time.isInDoubt, true);
  node.nowMs += 5;
  node.hear(1);
  equal(node.time.isInDoubt, true, 'the third clock decides');
  node.hear(2);
  deepEqual([node.time.isInDoubt, node.aheadMs], [false, 0]);
});

test('a node follows the time in a frame, unless that is far ahead of the clocks', () => {
  const node = Observer.synchronized(3);
  node.time.observe(node.trueMs + 2_900);
  equal(node.aheadMs, 2_900);
  node.time.observe(node.trueMs + HOUR_MS);
  equal(node.aheadMs, 2_900);
});

test('a node steps back only to a member that is as far behind as the clocks', () => {
  const node = Observer.synchronized(3);
  node.off.fill(-HOUR_MS);
  node.gossip(4_000).hear(1, node.time.wallMs());
  ok(node.aheadMs > -1_000);
  node.hear(2, node.trueMs - HOUR_MS);
  equal(node.aheadSeconds, -3_600);
});

test('a single machine follows its clock forward at once', () => {
  const node = Observer.synchronized(1);
  node.off[0] = 2_500;
  equal(node.aheadMs, 2_500);
});

test('a single machine keeps its time when a machine with a wrong clock joins', () => {
  const node = Observer.synchronized(1);
  node.off.push(-HOUR_MS);
  node.time.setMachines(new Set(['1']));
  equal(node.hearOnly(1).gossip(10_000).aheadMs, 0);
});

test('a starting node adopts the time of a running node, whatever its own clock shows', () => {
  for (const ownMs of [-HOUR_MS, 90, HOUR_MS]) {
    const node = new Observer(ownMs, 0, 0);
    node.time.recordReading('1', node.trueMs);
    deepEqual([node.time.isSynchronized, node.time.erasableMs()], [false, 0]);
    node.time.observe(node.trueMs);
    deepEqual([node.time.isSynchronized, node.aheadMs], [true, 0]);
  }
});

test('a starting cluster takes the time of its majority, or else the earlier clock', () => {
  const cases: [off: number[], aheadSeconds: number][] = [
    [[0, 0, HOUR_MS], 0],
    [[HOUR_MS, 0, 0], 0],
    [[-HOUR_MS, 0, 0], 0],
    [[2_500, 0, 0], 0],
    [[HOUR_MS, 0], 0],
    [[0, -HOUR_MS], -3_600],
    [[HOUR_MS, HOUR_MS, 0, 0], 0],
    [[HOUR_MS, 0, 60_000, -60_000, 0], 0],
  ];
  for (const [off, seconds] of cases) {
    const node = new Observer(...off).gossip(4_000);
    deepEqual([node.time.isSynchronized, node.aheadSeconds], [true, seconds], off.join());
  }
});

test('a starting cluster waits for a third clock if the first two disagree', () => {
  const node = new Observer(0, -2_500, 0).hearOnly(1).gossip(2_000);
  equal(node.time.isSynchronized, false);
  equal(node.hearOnly(1, 2).gossip().aheadMs, 0);
});

test('expired data is not erased before a majority of clocks is known', () => {
  const node = new Observer(HOUR_MS, 0, 0, 0, 0);
  equal(node.hearOnly(1).gossip(10_000).time.erasableMs(), 0);
  equal(node.hearOnly(1, 2).gossip(4_000).time.erasableMs(), node.time.wallMs());
  equal(node.aheadSeconds, 0);
});

test('a minority of clocks never puts the time of the majority ahead', () => {
  const aheadSeconds = ({ time, trueMs }: Observer) => {
    return Math.round((time.majorityMs() - trueMs) / 1_000) + 0;
  };
  equal(aheadSeconds(new Observer(HOUR_MS, 0, 0).hearOnly(1).gossip()), 0);
  equal(aheadSeconds(new Observer(0, -HOUR_MS, 0).gossip()), 0);
  // Two of three known clocks are ahead, and so is their median.
  equal(aheadSeconds(new Observer(HOUR_MS, HOUR_MS, 0, 0, 0).hearOnly(1, 2).gossip()), 0);
  equal(new Observer(HOUR_MS, 0, 0).time.majorityMs(), 0);
  const alone = Observer.synchronized(3);
  alone.nowMs += HOUR_MS;
  equal(aheadSeconds(alone), 0, 'the clocks of silent members continue to count');
});

test('cluster time survives a jump of the local clock while no peer is reachable', () => {
  const node = Observer.synchronized(3).hearOnly();
  for (const ownMs of [HOUR_MS, -HOUR_MS]) {
    node.off[0] = ownMs;
    equal(node.gossip(HOUR_MS).aheadSeconds, 0);
  }
});

test('the clocks of machines that have left do not count', () => {
  const node = Observer.synchronized(5);
  node.time.setMachines(new Set(['1']));
  node.off.fill(HOUR_MS);
  equal(node.hearOnly(1).gossip(4_000).aheadSeconds, 3_600);
});

test('a corrected clock does not form a majority with the next wrong clock', () => {
  for (const wrongMs of [5_000, HOUR_MS, -HOUR_MS]) {
    const node = Observer.synchronized(3);
    node.off[1] = wrongMs;
    node.gossip(5_000);
    node.off.splice(0, 2, wrongMs, 0);
    equal(node.aheadSeconds, 0);
    equal(node.gossip(30_000).aheadSeconds, 0);
  }
});

test('the clock of a stopped machine does not form a majority for a step', () => {
  for (const [stoppedMs, stepMs] of [
    [HOUR_MS, 10_000],
    [-HOUR_MS, -10_000],
  ] as const) {
    const node = new Observer(0, 0, stoppedMs).gossip().hearOnly(1).gossip(120_000);
    node.off[1] = stepMs;
    equal(node.gossip(30_000).aheadSeconds, 0);
  }
});

test('late answers do not make a clock seem wrong, and do not slow cluster time', () => {
  const node = Observer.synchronized(3);
  node.nowMs += 10_000;
  node.delayMs = 8_000;
  equal(node.gossip(30_000).aheadMs, 0);
  equal(node.time.aheadMs('1'), 0);
});

test('delayed digests are not mistaken for a clock that was set back', () => {
  const node = Observer.synchronized(3);
  for (let round = 0; round < 100; round++) {
    for (const sender of ['1', '2']) node.time.recordReading(sender, node.trueMs - 60_000);
    node.nowMs += ROUND_MS;
    equal(node.aheadMs, 0);
  }
});

test('a corrected clock is recognized with its next answer', () => {
  const node = new Observer(0, 0, 5_000).gossip();
  equal(isClockOff(node.time.aheadMs('2')), true);
  node.off[2] = 0;
  equal(isClockOff(node.gossip().time.aheadMs('2')), false);
});

test('the microseconds lie within the millisecond of cluster time, and never repeat', () => {
  const node = Observer.synchronized(3);
  for (const ownMs of [0, HOUR_MS, -HOUR_MS]) {
    node.off[0] = ownMs;
    const { time } = node.gossip();
    const firstUs = time.wallUs();
    equal(Math.floor(firstUs / 1_000), time.wallMs());
    equal(time.wallUs(), firstUs + 1);
  }
});
