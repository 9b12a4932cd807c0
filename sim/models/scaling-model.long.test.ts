// Tests the decisions of the autoscaler on modelled nodes under CPU quotas: growth, the size of its
// steps, shrinking, and the loads for which more nodes are of no use.

import { deepEqual, doesNotMatch, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import {
  NODE_RATE,
  type NodeModel,
  ofOldRelease,
  runScaling,
  type ScalingScenario,
  underQuota,
  withoutQuota,
} from './scaling-model.ts';

const SEEDS = [1, 2, 3];

/** Runs a scenario, and checks that no explanation hides a rejection. */
function run(scenario: Omit<ScalingScenario, 'seed' | 'minutes'> & Partial<ScalingScenario>) {
  const result = runScaling({ seed: 1, minutes: 60, ...scenario });
  for (const why of result.reasonsUnderOverload) {
    match(why, /requests are being rejected|^it waits while/);
    doesNotMatch(why, /no change|shrinks/);
  }
  const { advice } = result.last;
  return { ...result, advice: advice && `${advice.problem}: ${advice.remedy}` };
}

/** Returns a load that jumps after ten quiet minutes. */
function jumpTo(load: number) {
  return (minute: number) => (minute < 10 ? 0.15 : load);
}

for (const node of [underQuota, ofOldRelease, withoutQuota]) {
  test(`${node.name}: one step ends an overload, and the cluster shrinks after it`, () => {
    for (const seed of SEEDS) {
      const load = (minute: number) => (minute < 14 ? jumpTo(3.9)(minute) : 0.15);
      const { counts } = run({ seed, node, load, minutes: 240 });
      const [, grown = 0] = counts;
      ok(grown >= 5, `${counts}`);
      deepEqual(counts, grown === 6 ? [3, 6, 5, 4, 3] : [3, 5, 4, 3]);
      equal(run({ seed, node, load: jumpTo(3.9), minutes: 17 }).isRejectingAtEnd, false);
    }
  });

  test(`${node.name}: a constant load is served, and never reverses the direction`, () => {
    for (const [seed, load] of [0.3, 1, 1.8, 2.5, 3.2, 4.5, 7, 10].entries()) {
      for (const nodes of [3, 8]) {
        const { counts, isRejectingAtEnd } = run({
          seed,
          node,
          nodes,
          load: () => load,
          minutes: 240,
        });
        const sorted = counts.toSorted((a, b) => a - b);
        deepEqual(counts, sorted[0] === nodes ? sorted : sorted.toReversed(), `a load of ${load}`);
        equal(isRejectingAtEnd, false, `a load of ${load}`);
      }
    }
  });
}

test('a step grows with the share of rejected requests, and at most doubles the cluster', () => {
  const firstStepFor = (load: number) => {
    return run({ node: ofOldRelease, nodes: 10, load: jumpTo(load), minutes: 12 }).counts[1];
  };
  deepEqual([11.5, 14, 40].map(firstStepFor), [15, 18, 20]);
});

test('a cluster grows again while its steps let it serve more', () => {
  const { counts, isRejectingAtEnd } = run({ load: jumpTo(11) });
  deepEqual(counts.slice(0, 3), [3, 6, 12]);
  equal(isRejectingAtEnd, false);
});

test('late timers reveal the overload of nodes that report little utilization', () => {
  const countsWith = (load: number, lateMs: number) => {
    const node: NodeModel = (share) => {
      return { ...underQuota(share), busyPercent: 30, lateMs: lateMs * Math.min(1, share) };
    };
    return run({ node, load: jumpTo(load), minutes: 25 }).counts;
  };
  deepEqual(countsWith(2.6, 96), [3, 5]);
  deepEqual(countsWith(2.6, 24), [3], 'slow commands cause such a delay');
  deepEqual(countsWith(3.9, 24), [3, 6], 'the nodes also reject requests');
});

test('nodes that are half busy at a low rate leave once an overload has shown their limit', () => {
  const node: NodeModel = (load) => {
    const figures = underQuota(load);
    return { ...figures, busyPercent: Math.max(58, figures.busyPercent ?? 0) };
  };
  const load = (minute: number) => (minute < 7 ? 3.9 : 0.15);
  deepEqual(run({ node, load, minutes: 180 }).counts, [3, 6, 5, 4, 3]);
});

for (const [busyPercent, expected] of [
  [78, [3, 6, 5, 4, 3]],
  [98, [3, 6, 5, 4, 3, 6]],
] as const) {
  test(`nodes that become ${busyPercent} % busy at a low rate end as ${expected.at(-1)}`, () => {
    let isSlowedDown = false;
    const load = (minute: number) => {
      isSlowedDown = minute >= 180;
      return minute < 7 ? 3.9 : 0.15;
    };
    const node: NodeModel = (share) => {
      return isSlowedDown ? { ...underQuota(share), busyPercent } : underQuota(share);
    };
    deepEqual(run({ node, load, minutes: 200 }).counts, expected);
  });
}

test('a low rate of costly requests removes a needed node at most once', () => {
  const costly: NodeModel = (load) => {
    return { ...withoutQuota(load), requestsPerSecond: (NODE_RATE * load) / 20 };
  };
  let isCostly = false;
  const load = (minute: number) => {
    isCostly = minute >= 7;
    return isCostly ? 3.7 : 3.9;
  };
  const node: NodeModel = (share) => (isCostly ? costly : withoutQuota)(share);
  deepEqual(run({ node, load, minutes: 26 * 60 }).counts, [3, 6, 5, 6]);
});

test('a cluster takes back a node that it needs, and keeps it until the load falls', () => {
  const node: NodeModel = (load) => ({ ...underQuota(load), busyPercent: load > 0.3 ? 90 : 25 });
  for (const seed of SEEDS) {
    const steady = run({ seed, node, nodes: 5, load: () => 1.05, minutes: 600 });
    deepEqual(steady.counts, [5, 4, 3, 4]);
    match(steady.last.why, /, but this load has overloaded 3 nodes$/);
  }
  const load = (minute: number) => (minute < 200 ? 1.05 : 0.6);
  deepEqual(run({ node, nodes: 4, load, minutes: 300 }).counts, [4, 3, 4, 3]);
});

test('a load that rises right after a shrink gets a full step', () => {
  const load = (minute: number) => (minute < 37 ? 0.15 : 3.9);
  deepEqual(run({ nodes: 4, load, minutes: 42 }).counts, [4, 3, 6]);
});

test('at its maximum, an overloaded cluster asks for more nodes or more CPU', () => {
  const { advice, counts, last } = run({ max: 4, load: jumpTo(4.8) });
  deepEqual(counts, [3, 4]);
  match(last.why, /rejected, but the maximum of 4 nodes is reached$/);
  match(advice ?? '', /^the load needs more than the maximum of 4 nodes: raise .* more CPU/);
});

test('growth stops after one step if the nodes share their processors', () => {
  for (const node of [underQuota, ofOldRelease]) {
    const skew = (load: number, _: number, count: number) => {
      const { requestsPerSecond = 0, refusedPerSecond = 0, ...rest } = node(load / 3);
      const share = 3 / count;
      const rates = { requestsPerSecond: share * requestsPerSecond };
      return { ...rest, ...rates, refusedPerSecond: share * refusedPerSecond };
    };
    const { advice, counts } = run({ skew, load: jumpTo(4.5) });
    deepEqual(counts, [3, 6]);
    match(advice ?? '', /^growing from 3 to 6 nodes did not lower their load .* share processors/);
  }
});

test('no node is added while all clients are connected to one node', () => {
  const skew = (load: number, index: number) => {
    return index === 0
      ? underQuota(load)
      : { ...underQuota(0), busyPercent: Math.min(68, 80 * load) };
  };
  const { advice, counts } = run({ skew, load: jumpTo(1.5) });
  deepEqual(counts, [3]);
  match(advice ?? '', /^more nodes will not relieve n1, because 100 % .*: connect the clients/);
});

test('no node is added for a hot key, not even before its share has been smoothed', () => {
  const hotspot = { keyspace: 'default', slot: 7, share: 0.9, nodes: ['n1', 'n2', 'n3'] };
  for (const node of [underQuota, ofOldRelease]) {
    const { advice, counts } = run({ node, load: jumpTo(3.9), cluster: () => ({ hotspot }) });
    deepEqual(counts, [3]);
    match(advice ?? '', /in slot 7 of keyspace "default": split it/);
  }
});

test('slow disks neither add nor remove nodes', () => {
  const slow = { busyPercent: 20, lateMs: 1, refusedPerSecond: NODE_RATE / 10 };
  const all = run({ nodes: 5, load: () => 1, skew: () => slow });
  const one = run({ nodes: 5, load: () => 2, skew: (_, index) => (index === 1 ? slow : {}) });
  deepEqual([all.counts, one.counts], [[5], [5]]);
  match(all.advice ?? '', /^requests are rejected by n1, n2, n3, n4, n5 at only .* slow disk/);
  match(one.advice ?? '', /^requests are rejected by n2 at only \d+ % utilization: .* slow disk/);
});

test('a busy leader adds nodes only if they bring more leaders', () => {
  const skew = (_: number, index: number, count: number) => {
    return { busyPercent: index === 0 && count === 3 ? 95 : 45 };
  };
  const scenario = { skew, load: () => 1 };
  const cluster = (count: number) => ({ lacksLeaders: count === 3 });
  deepEqual(run({ ...scenario, cluster }).counts, [3, 6]);
  const { advice, counts } = run(scenario);
  deepEqual(counts, [3]);
  match(
    advice ?? '',
    /^n1 is \d+ % busy, but the other nodes only \d+ %: .*keyspaces that it leads/,
  );
});
