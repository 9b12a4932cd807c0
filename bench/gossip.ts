// Cost and quality of gossip in clusters of 10 to 1,000 nodes, on networks that lose 0 %, 5 % or
// 20 % of all messages. Runs the pure code of membership on virtual time, so the figures are
// exact and the same on every machine.
//
//   npm run bench -- gossip [--preset wan] [--to 100]
//
//   rounds      intervals until all nodes have received a new heartbeat: median of ten heartbeats
//   half, all   seconds after a node stops until half of the others, or all of them, mark it as
//               down; no connection breaks, because that would be detected immediately
//   false       live nodes that are marked as down, per observing node and hour
//   sent        bytes of messages that a node sends per second

import { parseArgs } from 'node:util';
import { GOSSIP_PRESETS, type GossipPreset } from '../src/dynamo/membership/gossip-preset.ts';
import { createSeededRng } from '../src/dynamo/ring/quota.ts';
import { GossipNet } from '../test/support/replication/test-gossip-net.ts';
import { median } from './median.ts';

const HELP = `npm run bench -- gossip
  --preset lan       or loopback, wan
  --to 1000          the maximum number of nodes`;

const SIZES = [10, 30, 100, 300, 1_000];
const LOSS_RATES = [0, 0.05, 0.2];

/** Node-seconds in which false positives are counted: 1.4 node-hours. */
const QUIET_NODE_SECONDS = 5_000;
const MS_MAX = 120_000;
/** Number of nodes whose heartbeats are tracked. */
const TRACKED_NODES = 10;

interface Figures {
  readonly nodes: number;
  readonly lossRate: number;
  /** The measured values, in the order of COLUMNS. */
  readonly values: readonly number[];
}

const COLUMNS = [
  { title: 'rounds', digits: 1 },
  { title: 'half, s', digits: 2 },
  { title: 'all, s', digits: 2 },
  { title: 'false', digits: 2 },
  { title: 'sent, B/s', digits: 0 },
];

export async function run(print: (line: string) => void, args: readonly string[] = []) {
  const { values } = parseArgs({
    args: [...args],
    options: {
      preset: { type: 'string', default: 'lan' },
      to: { type: 'string', default: String(SIZES.at(-1)) },
      help: { type: 'boolean', default: false },
    },
  });
  const preset = Object.entries(GOSSIP_PRESETS).find(([name]) => name === values.preset)?.[1];
  if (values.help || preset === undefined) return print(HELP);
  const titles = COLUMNS.map(({ title }) => title);
  print(row('nodes', 'lost', titles));
  for (const nodes of SIZES.filter((size) => size <= Number(values.to))) {
    for (const lossRate of LOSS_RATES) print(formatRow(measure(preset, nodes, lossRate)));
  }
}

function measure(preset: GossipPreset, nodes: number, lossRate: number): Figures {
  const net = new GossipNet({
    nodes,
    preset,
    rng: createSeededRng(nodes),
    lossRate,
    delayMsMax: 3,
  });
  net.run(20 * preset.intervalMs);
  const rounds = spreadRounds(net, preset);
  const seconds = QUIET_NODE_SECONDS / nodes;
  const before = { downs: countDowns(net), bytes: countBytes(net) };
  net.run(seconds * 1_000);
  const falseDowns = countDowns(net) - before.downs;
  const sent = (countBytes(net) - before.bytes) / seconds / nodes;
  const [half, allSeconds] = detectionSeconds(net);
  const values = [rounds, half, allSeconds, (falseDowns / nodes / seconds) * 3_600, sent];
  return { nodes, lossRate, values };
}

/**
 * Returns the median number of rounds until the next heartbeat of each of ten nodes has reached all
 * nodes.
 */
function spreadRounds(net: GossipNet, { intervalMs }: GossipPreset): number {
  const tracked = net.nodes.slice(0, TRACKED_NODES).map((node, member) => {
    return { member, version: (node?.heartbeat(member).version ?? 0) + 1, fromMs: 0, toMs: 0 };
  });
  const versionAt = (node: GossipNet['nodes'][number], member: number) => {
    return node?.heartbeat(member).version ?? 0;
  };
  net.until(() => {
    for (const each of tracked) {
      const { member, version, fromMs, toMs } = each;
      if (fromMs === 0 && versionAt(net.nodes[member], member) >= version) each.fromMs = net.nowMs;
      if (fromMs === 0 || toMs > 0) continue;
      if (net.nodes.every((node) => versionAt(node, member) >= version)) each.toMs = net.nowMs;
    }
    return tracked.every(({ toMs }) => toMs > 0);
  }, MS_MAX);
  return median(tracked.map(({ fromMs, toMs }) => (toMs - fromMs) / intervalMs));
}

/** Stops a tenth of the nodes at once, at most ten, and returns the median detection times. */
function detectionSeconds(net: GossipNet): readonly [half: number, all: number] {
  const count = Math.min(TRACKED_NODES, net.nodes.length / 10);
  const silent = Array.from({ length: count }, (_, member) => ({ member, half: 0, all: 0 }));
  for (const { member } of silent) net.silence(member);
  const observers = net.nodes.filter((node) => node !== undefined);
  const fromMs = net.nowMs;
  net.until(() => {
    for (const each of silent) {
      if (each.all > 0) continue;
      let downs = 0;
      for (const node of observers) if (node.detector.state(each.member) === 'down') downs += 1;
      const seconds = (net.nowMs - fromMs) / 1_000;
      if (each.half === 0 && downs * 2 >= observers.length) each.half = seconds;
      if (downs === observers.length) each.all = seconds;
    }
    return silent.every(({ all }) => all > 0);
  }, MS_MAX);
  return [median(silent.map(({ half }) => half)), median(silent.map(({ all }) => all))];
}

function countDowns(net: GossipNet): number {
  return net.nodes.reduce((sum, node) => sum + (node?.detector.downs ?? 0), 0);
}

function countBytes(net: GossipNet): number {
  return net.bytes.reduce((sum, bytes) => sum + bytes, 0);
}

function formatRow({ nodes, lossRate, values }: Figures): string {
  const cells = values.map((value, index) => value.toFixed(COLUMNS[index]?.digits));
  return row(nodes.toLocaleString('en'), `${100 * lossRate} %`, cells);
}

function row(nodes: string, lost: string, cells: readonly string[]): string {
  return [nodes, lost, ...cells].map((cell) => cell.padStart(11)).join('');
}
