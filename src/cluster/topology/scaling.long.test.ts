import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { memberOf } from '../../../test/support/replication/test-members.ts';
import { IDLE, type Load } from '../../dynamo/membership/gossip-message.ts';
import { DEFAULT_KEYSPACE, type Keyspace } from '../../dynamo/protocol/keyspace.ts';
import type { Member } from '../../dynamo/ring/ring.ts';
import { updateDiskTrend } from './disk-trend.ts';
import type { Hotspot, ScaledMember } from './load-trend.ts';
import {
  DEFAULT_SCALE_DELAYS,
  type ScaledCluster,
  type ScaleRules,
  type ScaleState,
} from './scale-state.ts';
import { decideScale, nodesNeeded, type ScaleDecision } from './scaling.ts';

const SECOND = 1_000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const TICK_MS = 10 * SECOND;
const RULES: ScaleRules = { min: 3, max: 12, ...DEFAULT_SCALE_DELAYS };
const NAMES = Array.from({ length: RULES.max }, (_, at) => `n${at + 1}`);

interface Run {
  /** The sequence of wanted node counts, without consecutive duplicates. */
  readonly counts: readonly number[];
  /** Number of reversals between growing and shrinking. */
  readonly turns: number;
  /** Time during which the nodes were above 90 % utilization. */
  readonly strainedMs: number;
}

interface Scenario {
  /** The load at a given time, in fully utilized nodes. */
  readonly load: (ms: number) => number;
  readonly hours: number;
  /** Duration of the slot migration after a change of the node count. */
  readonly moveMs: number;
  readonly seed?: number;
}

/** Simulates a cluster that follows the decisions, under a load with 5 % noise. */
function run({ load, hours, moveMs, seed = 1 }: Scenario): Run {
  const random = randomFrom(seed);
  const counts = [RULES.min];
  let nodes = RULES.min;
  let memory: ScaleState | undefined;
  let movesUntilMs = 0;
  let strainedMs = 0;
  for (let nowMs = 0; nowMs < hours * HOUR; nowMs += TICK_MS) {
    const wanted = counts.at(-1) as number;
    const isMoving = nowMs < movesUntilMs;
    if (!isMoving) nodes = wanted;
    const busy = Math.min(
      1,
      (load(nowMs) * (0.95 + 0.1 * random())) / nodes + (isMoving ? 0.1 : 0),
    );
    if (busy > 0.9) strainedMs += TICK_MS;
    const requestsPerSecond = 1_000 * Math.min(1, load(nowMs) / nodes);
    const members = membersWith(nodes, { busyPercent: Math.round(100 * busy), requestsPerSecond });
    const decision = decideScale(memory, { nowMs, members, wanted, needed: 3, isMoving }, RULES);
    memory = decision.memory;
    if (decision.wanted === wanted) continue;
    counts.push(decision.wanted);
    movesUntilMs = nowMs + moveMs;
  }
  return { counts, turns: turnsOf(counts), strainedMs };
}

function turnsOf(counts: readonly number[]): number {
  const directions = counts.slice(1).map((count, at) => Math.sign(count - (counts[at] as number)));
  return directions.filter((each, at) => at > 0 && each !== directions[at - 1]).length;
}

function membersWith(count: number, load: Partial<Load>): ScaledCluster['members'] {
  const shared = { ...IDLE, busyPercent: 0, ...load };
  return NAMES.slice(0, count).map((name) => ({ name, isAlive: true, load: shared }));
}

/** Park and Miller's generator. */
function randomFrom(seed: number): () => number {
  let state = seed;
  return () => {
    state = (state * 48_271) % 2_147_483_647;
    return state / 2_147_483_647;
  };
}

/** A load that rises for two hours and later falls for two. */
const ramp = (ms: number) => {
  const hour = ms / HOUR;
  return 1.5 + 4.5 * Math.max(0, Math.min(1, (hour - 1) / 2, (7 - hour) / 2));
};
/** A load that doubles for three hours. */
const jump = (ms: number) => (ms > HOUR && ms < 4 * HOUR ? 3.6 : 1.8);
/** A daily load cycle that starts in the morning. */
const day = (ms: number) => 3 + 2 * Math.sin((2 * Math.PI * ms) / (24 * HOUR));

test('scaling reverses only when the load does, however long migrations take', () => {
  for (const moveMs of [2 * MINUTE, 20 * MINUTE]) {
    equal(run({ load: ramp, hours: 14, moveMs }).turns, 1);
    equal(run({ load: jump, hours: 14, moveMs }).turns, 1);
    equal(run({ load: day, hours: 72, moveMs }).turns, 6);
  }
});

test('nodes are added in time for a ramp, and within minutes for a jump', () => {
  equal(run({ load: ramp, hours: 14, moveMs: 2 * MINUTE }).strainedMs, 0);
  const { counts, strainedMs } = run({ load: jump, hours: 3, moveMs: 2 * MINUTE });
  ok(strainedMs < 5 * MINUTE, `${strainedMs / SECOND} s`);
  deepEqual(counts, [3, 6]);
});

test('the size of a step does not depend on how idle the cluster was before a jump', () => {
  for (const before of [0.1, 1.8]) {
    const load = (ms: number) => (ms > HOUR ? 2.8 : before);
    deepEqual(run({ load, hours: 2, moveMs: 2 * MINUTE }).counts, [3, 6]);
  }
});

test('scaling never reverses under a constant load, even near a threshold', () => {
  for (let load = 0.5; load < 8; load += 0.05) {
    const { counts, turns } = run({ load: () => load, hours: 12, moveMs: 2 * MINUTE });
    equal(turns, 0, `${load} nodes at work: ${counts.join(', ')}`);
  }
});

interface Situation extends Partial<Omit<ScaledCluster, 'nowMs' | 'members'>> {
  readonly nodes: number;
  readonly load: Partial<Load>;
  readonly forMs: number;
  readonly rules?: Partial<ScaleRules>;
}

/**
 * Simulates a calm hour followed by this situation. Returns the first decision that changes the
 * count, or else the last one.
 */
function decisionIn({ nodes, load, forMs, rules, ...rest }: Situation): ScaleDecision {
  const cluster = { wanted: nodes, needed: 3, isMoving: false, ...rest };
  const decided = { min: 1, max: 12, ...DEFAULT_SCALE_DELAYS, ...rules };
  const calm = membersWith(nodes, { busyPercent: 60 });
  let decision = decideScale(undefined, { ...cluster, nowMs: 0, members: calm }, decided);
  for (let ms = -SECOND; ms <= forMs && decision.wanted === cluster.wanted; ms += SECOND) {
    const members = ms < 0 ? calm : membersWith(nodes, load);
    const now = { ...cluster, nowMs: HOUR + ms, members };
    decision = decideScale(decision.memory, now, decided);
  }
  return decision;
}

test('a busy cluster grows after two minutes, an idle one shrinks after thirty', () => {
  const busy = { nodes: 4, load: { busyPercent: 80 } };
  equal(decisionIn({ ...busy, forMs: 119 * SECOND }).wanted, 4);
  const more = decisionIn({ ...busy, forMs: 4 * MINUTE });
  equal(more.wanted, 6);
  match(more.why, /^event loops are busy (79|80) % of the time$/);
  const idle = { nodes: 6, load: { busyPercent: 20 } };
  equal(decisionIn({ ...idle, forMs: 29 * MINUTE }).wanted, 6);
  equal(decisionIn({ ...idle, forMs: 31 * MINUTE }).wanted, 5);
});

test('a cluster at most doubles, and respects its range and replication factors', () => {
  const full = { load: { busyPercent: 100 }, forMs: 3 * MINUTE };
  equal(decisionIn({ ...full, nodes: 1, needed: 1 }).wanted, 2);
  equal(decisionIn({ ...full, nodes: 10 }).wanted, 12);
  equal(decisionIn({ ...full, nodes: 12 }).wanted, 12);
  const idle = { load: { busyPercent: 0 }, forMs: HOUR };
  equal(decisionIn({ ...idle, nodes: 3 }).wanted, 3);
  equal(decisionIn({ ...idle, nodes: 4, rules: { min: 4 } }).wanted, 4);
  equal(decisionIn({ ...idle, nodes: 1, needed: 1, rules: { min: 3 } }).wanted, 3);
  equal(decisionIn({ ...idle, nodes: 9, rules: { max: 7 } }).wanted, 7);
});

test('rejections on all nodes speed up growth only if the nodes are busy', () => {
  const refusing = { busyPercent: 65, refusedPerSecond: 5, requestsPerSecond: 500 };
  equal(decisionIn({ nodes: 3, load: refusing, forMs: 25 * SECOND }).wanted, 3);
  const soon = decisionIn({ nodes: 3, load: refusing, forMs: 35 * SECOND });
  equal(soon.wanted, 4);
  match(soon.why, /^event loops are busy 6\d % of the time, and requests are being rejected$/);
  const idle = { busyPercent: 30, refusedPerSecond: 500 };
  equal(decisionIn({ nodes: 3, load: idle, forMs: HOUR }).wanted, 3);
});

/** Continues after a decision under a constant load, until the wanted count changes. */
function decideAfter(
  first: ScaleDecision,
  { nodes, load, forMs, rules }: Situation,
): ScaleDecision {
  const { wanted } = first;
  const cluster = { wanted, needed: 3, isMoving: false, members: membersWith(nodes, load) };
  let decision = first;
  for (let ms = SECOND; ms <= forMs && decision.wanted === wanted; ms += SECOND) {
    const nowMs = first.memory.changedMs + ms;
    decision = decideScale(decision.memory, { ...cluster, nowMs }, { ...RULES, ...rules });
  }
  return decision;
}

test('a step grows if the load rises further before its nodes have joined', () => {
  const busy = { nodes: 3, load: { busyPercent: 72 }, forMs: 10 * MINUTE };
  const first = decisionIn(busy);
  equal(first.wanted, 4);
  equal(decideAfter(first, busy).wanted, 4);
  const load = { busyPercent: 90, refusedPerSecond: 200, requestsPerSecond: 500 };
  equal(decideAfter(first, { nodes: 3, load, forMs: MINUTE }).wanted, 6);
  equal(decideAfter(first, { nodes: 4, load, forMs: MINUTE }).wanted, 4);
});

test('a step is not judged while the nodes recover from its migration', () => {
  const busy = { load: { busyPercent: 80 }, rules: { upAfterMs: 8 * SECOND } };
  const first = decisionIn({ ...busy, nodes: 3, forMs: MINUTE });
  const grown = { ...busy, nodes: first.wanted };
  match(decideAfter(first, { ...grown, forMs: 28 * SECOND }).why, /still checks its last step$/);
  match(decideAfter(first, { ...grown, forMs: 32 * SECOND }).why, /would not help$/);
});

test('a few rejections add no node', () => {
  const load = { busyPercent: 60, refusedPerSecond: 1, requestsPerSecond: 5_000 };
  const { wanted, why } = decisionIn({ nodes: 3, load, forMs: HOUR });
  equal(wanted, 3);
  match(why, /rejected, but too few of them to add a node$/);
});

test('disks full of data trigger growth, disks full of other files do not', () => {
  const ours = { busyPercent: 5, dataPercent: 80, freePercent: 15 };
  const { wanted, why } = decisionIn({ nodes: 4, load: ours, forMs: 10 * MINUTE });
  equal(wanted, 6);
  match(why, /^data uses \d\d % of the disk space$/);
  const theirs = { busyPercent: 52, dataPercent: 5, freePercent: 15 };
  equal(decisionIn({ nodes: 4, load: theirs, forMs: HOUR }).wanted, 4);
  const withoutOne = { busyPercent: 5, dataPercent: 50, freePercent: 50 };
  equal(decisionIn({ nodes: 4, load: withoutOne, forMs: HOUR }).wanted, 4, 'three would be full');
});

interface Filling {
  /** The data of the cluster at a given time, in per cent of one disk. */
  readonly dataAt: (ms: number) => number;
  readonly moveMs: number;
  readonly nodes?: number;
}

/** Simulates ten hours. Returns the wanted counts, and the highest disk usage in per cent. */
function fill({ dataAt, moveMs, nodes: initial = 3 }: Filling) {
  const counts = [initial];
  let nodes = initial;
  let memory: ScaleState | undefined;
  let movesUntilMs = 0;
  let peak = 0;
  for (let nowMs = 0; nowMs < 10 * HOUR; nowMs += TICK_MS) {
    const wanted = counts.at(-1) as number;
    const isMoving = nowMs < movesUntilMs;
    if (!isMoving) nodes = wanted;
    const dataPercent = dataAt(nowMs) / nodes;
    peak = Math.max(peak, dataPercent);
    const loads = membersWith(nodes, { dataPercent, freePercent: Math.max(0, 100 - dataPercent) });
    const members = loads.map((member) => ({ ...member, reservePercent: 10 }));
    const cluster = { nowMs, members, wanted, needed: 3, isMoving, moveMs };
    const decision = decideScale(memory, cluster, RULES);
    memory = decision.memory;
    if (decision.wanted === wanted) continue;
    counts.push(decision.wanted);
    // A machine takes two minutes to start.
    movesUntilMs = nowMs + 2 * MINUTE + moveMs;
  }
  return { counts, peak };
}

test('nodes are added so early that their move ends before the disks are full', () => {
  for (const [fillsInMs, moveMs] of [
    [10 * MINUTE, MINUTE],
    [2 * HOUR, 40 * MINUTE],
    [6 * HOUR, 2 * HOUR],
  ] as const) {
    const { counts, peak } = fill({ dataAt: (ms) => 300 * Math.min(1, ms / fillsInMs), moveMs });
    ok(peak < 90, `${peak} % with ${counts.join(', ')} nodes`);
    equal(counts[1], 5);
  }
});

test('neither a jump of the data, nor fast growth on empty disks adds a node', () => {
  deepEqual(fill({ dataAt: (ms) => (ms < HOUR ? 30 : 210), moveMs: HOUR }).counts, [3]);
  const briefly = (ms: number) => 100 * Math.min(1, ms / (5 * MINUTE));
  deepEqual(fill({ dataAt: briefly, moveMs: HOUR }).counts, [3]);
});

test('no node leaves while the growth of the data would soon need it again', () => {
  const cluster = { nodes: 4, moveMs: 2 * HOUR };
  deepEqual(fill({ ...cluster, dataAt: () => 150 }).counts, [4, 3]);
  const growing = (ms: number) => Math.min(220, 120 + (30 * ms) / HOUR);
  deepEqual(fill({ ...cluster, dataAt: growing }).counts, [4]);
});

test('machines that never joined are no longer wanted once the load is gone', () => {
  const waiting = { nodes: 4, wanted: 8, forMs: 31 * MINUTE };
  equal(decisionIn({ ...waiting, load: { busyPercent: 60 } }).wanted, 8);
  equal(decisionIn({ ...waiting, load: { busyPercent: 10 } }).wanted, 3);
});

test('a lower maximum applies after the cooldown, once all members are up', () => {
  const allowed = { ...RULES, max: 5 };
  const leftMs = (awayUntilMs: number) => {
    let memory: ScaleState | undefined;
    for (let nowMs = 0; nowMs < HOUR; nowMs += TICK_MS) {
      const [first, ...others] = membersWith(7, { busyPercent: 60 });
      const members = [{ ...(first as ScaledMember), isAlive: nowMs >= awayUntilMs }, ...others];
      const cluster = { nowMs, members, wanted: 7, needed: 3, isMoving: false };
      const decision = decideScale(memory, cluster, allowed);
      if (decision.wanted === 5) return nowMs;
      ({ memory } = decision);
    }
    return undefined;
  };
  equal(leftMs(0), 5 * MINUTE);
  equal(leftMs(20 * MINUTE), 20 * MINUTE);
});

test('no node leaves while one of the others could not take its share', () => {
  const memberWith = (name: string, load: Partial<Load>) => {
    return { name, isAlive: true, load: { ...IDLE, busyPercent: 10, freePercent: 90, ...load } };
  };
  const after = (load: Partial<Load>) => {
    const members = ['n1', 'n2', 'n3', 'n4'].map((name) => memberWith(name, {}));
    members.push(memberWith('n5', load));
    let memory: ScaleState | undefined;
    let wanted = 5;
    for (let nowMs = 0; nowMs < HOUR && wanted === 5; nowMs += TICK_MS) {
      const cluster = { nowMs, members, wanted, needed: 3, isMoving: false };
      ({ memory, wanted } = decideScale(memory, cluster, RULES));
    }
    return wanted;
  };
  equal(after({}), 4);
  equal(after({ busyPercent: 90 }), 5, 'it has hot keys');
  equal(after({ dataPercent: 70, freePercent: 20 }), 5, 'its disk is small');
});

test('time during which the controller took no samples does not count', () => {
  const after = (busyPercent: number, ...pausesMs: readonly number[]) => {
    const cluster = { members: membersWith(6, { busyPercent }), wanted: 6, needed: 3 };
    let decision = decideScale(undefined, { ...cluster, nowMs: 0, isMoving: false }, RULES);
    let nowMs = 0;
    for (const pauseMs of pausesMs) {
      nowMs += pauseMs;
      decision = decideScale(decision.memory, { ...cluster, nowMs, isMoving: false }, RULES);
    }
    return decision.wanted;
  };
  equal(after(10, SECOND, HOUR), 6);
  equal(after(95, SECOND, HOUR), 6);
});

test('nothing is decided during a migration, outage, rebuild or missing load data', () => {
  const cluster = { nowMs: 2 * HOUR, wanted: 3, needed: 3, isMoving: false };
  const members = membersWith(3, { busyPercent: 99 });
  const memory = {
    changedMs: 0,
    trend: {
      sinceMs: HOUR,
      requests: 0,
      hotShare: 0,
      members: [],
      atMs: 2 * HOUR - SECOND,
      busy: 1,
      full: 0,
      fullest: 0,
      disks: updateDiskTrend(undefined, [], { nowMs: HOUR, moveMs: 0, upAfterMs: MINUTE }),
      highSinceMs: HOUR,
      highBusy: 1,
      overload: undefined,
    },
  };
  const decide = (changed: Partial<ScaledCluster>) => {
    return decideScale(memory, { ...cluster, members, ...changed }, RULES);
  };
  const withSecond = (load: Partial<Load>, isAlive = true) => {
    const second = { name: 'n2', isAlive, load: { ...IDLE, busyPercent: 99, ...load } };
    return { members: [...members.slice(0, 1), second, ...members.slice(2)] };
  };
  equal(decide({}).wanted, 6);
  for (const [changed, why] of [
    [{ isMoving: true }, 'slots are moving'],
    [withSecond({}, false), 'n2 is down'],
    [withSecond({ isRebuilding: true }), 'n2 is being rebuilt'],
    [withSecond({ busyPercent: undefined }), 'n2 has not reported its load yet'],
  ] as const) {
    deepEqual(decide(changed), {
      wanted: 3,
      why: `it waits while ${why}`,
      isCalm: false,
      memory: { changedMs: 0 },
    });
  }
});

test('a decision without a change says why', () => {
  const reasonOf = (options: Parameters<typeof decisionIn>[0]) => {
    return decisionIn(options).why.replace(/^event loops are busy \d+ % of the time, /, '');
  };
  const busy = { load: { busyPercent: 95 }, forMs: 10 * MINUTE };
  const idle = { load: { busyPercent: 1 }, forMs: 10 * MINUTE };
  equal(reasonOf({ ...busy, nodes: 4, load: { busyPercent: 60 } }), 'which calls for no change');
  equal(reasonOf({ ...busy, nodes: 12 }), 'but the maximum of 12 nodes is reached');
  equal(reasonOf({ ...busy, nodes: 4, wanted: 8 }), 'and only 4 of 8 nodes have joined');
  equal(reasonOf({ ...idle, nodes: 5, wanted: 4 }), 'and a node has yet to leave');
  equal(
    reasonOf({ ...idle, nodes: 4, rules: { min: 4 } }),
    'but the minimum of 4 nodes is reached',
  );
  equal(reasonOf({ ...idle, nodes: 3 }), 'but the replicas need 3 nodes');
  match(reasonOf({ ...busy, nodes: 4, forMs: MINUTE }), /grows if that lasts [6-9]\d s more$/);
  match(reasonOf({ ...idle, nodes: 6 }), /^and the cluster shrinks if that lasts 2\d min more$/);
  const members = membersWith(4, busy.load);
  const cluster = { nowMs: MINUTE, members, wanted: 4, needed: 3, isMoving: false };
  match(decideScale({ changedMs: 0 }, cluster, RULES).why, /, but it waits 4 min more after /);
});

test('a controller has a five-minute cooldown after takeover and after each change', () => {
  const wantedMs: number[] = [];
  let memory: ScaleState | undefined;
  let wanted = 3;
  for (let nowMs = 0; nowMs < 20 * MINUTE; nowMs += SECOND) {
    const members = membersWith(wanted, { busyPercent: 100, requestsPerSecond: 1_000 });
    const cluster = { nowMs, members, wanted };
    const decision = decideScale(memory, { ...cluster, needed: 3, isMoving: false }, RULES);
    memory = decision.memory;
    if (decision.wanted !== wanted) wantedMs.push(nowMs);
    wanted = decision.wanted;
  }
  deepEqual(wantedMs, [5 * MINUTE, 10 * MINUTE, 15 * MINUTE]);
});

test('nodes that share a processor are judged by their requests', () => {
  const rules = { requestsMax: 500 };
  const load = { busyPercent: 10, requestsPerSecond: 450 };
  const { wanted, why } = decisionIn({ nodes: 3, load, rules, forMs: 5 * MINUTE });
  equal(wanted, 5);
  match(why, /^nodes handle \d\d % of their limit of 500 requests per second$/);
  equal(decisionIn({ nodes: 3, load, forMs: 5 * MINUTE }).wanted, 3);
});

test('a node is needed if its host is, for the copies of any keyspace', () => {
  const on = (...hosts: string[]) => {
    return hosts.map((place, index) => {
      const [host = '', dataCenter = 'dc1'] = place.split('@');
      return memberOf(index, { host, dataCenter });
    });
  };
  const needed = (members: readonly Member[], keyspace: Partial<Keyspace> = {}) => {
    const keyspaces = [DEFAULT_KEYSPACE, { ...DEFAULT_KEYSPACE, ...keyspace }];
    return nodesNeeded(members, keyspaces, members.at(-1));
  };
  equal(needed(on('a', 'b', 'c', 'd')), 3);
  equal(needed(on('a', 'b', 'c', 'a')), 3, 'its host stays');
  equal(needed(on('a', 'a', 'b', 'c')), 4, 'two hosts would be left for three copies');
  equal(needed(on('a', 'a', 'b', 'b', 'c', 'd'), { n: 4 }), 6);
  equal(needed(on('a')), 3);
  const copies = { n: 4, copies: { dc1: 2, dc2: 2 } };
  equal(needed(on('a', 'b', 'c', 'd@dc2', 'e@dc2'), copies), 5);
  equal(needed(on('a', 'd@dc2', 'e@dc2', 'b', 'c'), copies), 4);
});

test('the load of an unpartitioned keyspace adds one node, and no more', () => {
  const countsWith = (partitioned: number) => {
    const counts = [3];
    let memory: ScaleState | undefined;
    for (let nowMs = 0; nowMs < 3 * HOUR; nowMs += TICK_MS) {
      const wanted = counts.at(-1) as number;
      const busyPercent = Math.min(100, Math.round(partitioned / wanted));
      const members = membersWith(wanted, { busyPercent }).map((member, index): ScaledMember => {
        const load = { ...member.load, busyPercent: 100 };
        return index < 3 ? { ...member, holdsUnpartitioned: true, load } : member;
      });
      const cluster = { nowMs, members, wanted, needed: 3, isMoving: false };
      const decision = decideScale(memory, cluster, RULES);
      memory = decision.memory;
      if (decision.wanted !== wanted) counts.push(decision.wanted);
    }
    return counts;
  };
  deepEqual(countsWith(0), [3, 4]);
  deepEqual(countsWith(320), [3, 4, 6], 'partitioned load still adds nodes');
});

/** Runs three hours of a cluster that follows the decisions at once. */
function follow(clusterOf: (nodes: number, nowMs: number) => Partial<ScaledCluster>, from = 3) {
  const counts = [from];
  let decision: ScaleDecision | undefined;
  for (let nowMs = 0; nowMs < 3 * HOUR; nowMs += TICK_MS) {
    const wanted = counts.at(-1) as number;
    const cluster = { nowMs, members: [], wanted, needed: 3, isMoving: false };
    decision = decideScale(decision?.memory, { ...cluster, ...clusterOf(wanted, nowMs) }, RULES);
    if (decision.wanted !== wanted) counts.push(decision.wanted);
  }
  return { counts, problem: decision?.advice?.problem ?? 'none' };
}

function hotspotWith(share: number): Hotspot {
  return { keyspace: 'jobs', slot: undefined, share, nodes: ['n1', 'n2', 'n3'] };
}

test('a hotspot with most of the requests adds no nodes, unless the disks are full', () => {
  const run = (share: number, load: Partial<Load> = {}) => {
    const members = (nodes: number) => {
      const busyPercent = load.busyPercent ?? 300 / nodes;
      const refusedPerSecond = busyPercent === 100 ? 1 : 0;
      return membersWith(nodes, { busyPercent, refusedPerSecond, ...load });
    };
    return follow((nodes) => ({ members: members(nodes), hotspot: hotspotWith(share) }));
  };
  const { counts, problem } = run(0.9);
  deepEqual(counts, [3]);
  match(problem, /^more nodes will not relieve n1, n2, n3, because 90 % .* "jobs", which is not/);
  deepEqual(run(0.6), { counts: [3, 6], problem: 'none' });
  equal(run(0.9, { dataPercent: 80, freePercent: 20 }).counts[1], 4);
  equal(run(0.9, { busyPercent: 40 }).problem, 'none');
});

test('a hotspot that overloads a few nodes of a large cluster is reported', () => {
  const members = membersWith(12, { busyPercent: 40 }).map((member, index) => {
    return index < 3 ? { ...member, load: { ...member.load, busyPercent: 95 } } : member;
  });
  const run = (share: number) => {
    return follow(() => ({ members, hotspot: { ...hotspotWith(share), slot: 7 } }), 12);
  };
  match(run(0.3).problem, /30 % of the requests go to one key or hash tag, in slot 7 of/);
  const { problem } = run(0.1);
  equal(problem, 'n1 is 95 % busy, but the other nodes only 50 %', 'the load has another cause');
});

test('growth stops after a step that has not lowered the load, until the load has fallen', () => {
  const run = (busyAt: (nowMs: number) => number) => {
    return follow((nodes, nowMs) => {
      const load = { busyPercent: busyAt(nowMs), requestsPerSecond: 6_000 / nodes };
      return { members: membersWith(nodes, load) };
    });
  };
  const problem = 'growing from 3 to 6 nodes did not lower their load (95 % before, 95 % after)';
  deepEqual(
    run(() => 95),
    { counts: [3, 6], problem },
  );
  const withPause = run((nowMs) => (nowMs > HOUR && nowMs < HOUR + 10 * MINUTE ? 52 : 95));
  deepEqual(withPause.counts, [3, 6, 11], 'one more step is tried when the load returns');
});

test('a cluster grows by machines, however many processes each of them runs', () => {
  const members = membersWith(3, { busyPercent: 90 }).flatMap((member) => {
    return [member, { ...member, name: `${member.name}~2` }];
  });
  let decision: ScaleDecision | undefined;
  for (let nowMs = 0; (decision?.wanted ?? 3) === 3 && nowMs < HOUR; nowMs += TICK_MS) {
    const cluster = { nowMs, members, wanted: 3, needed: 3, isMoving: false };
    decision = decideScale(decision?.memory, cluster, RULES);
  }
  equal(decision?.wanted, 5);
});
