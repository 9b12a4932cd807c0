import { deepEqual, match } from 'node:assert/strict';
import { test } from 'node:test';
import type { Address, ClusterId, NodeId } from '../../../base/ids.ts';
import {
  type Copies,
  DEFAULT_KEYSPACE,
  type Keyspace,
  PRESETS,
  type Preset,
  SIBLINGS_KEYSPACE,
} from '../../../dynamo/protocol/keyspace.ts';
import { PlacedTopology } from '../../topology/placed-topology.ts';
import { listLayoutWarnings } from './layout-warnings.ts';

/** `nodes` maps each data center to its number of nodes. */
function place(nodes: Copies, keyspaces: readonly Keyspace[]): PlacedTopology {
  const dataCenters = Object.entries(nodes).flatMap(([name, count]) => Array(count).fill(name));
  const members = dataCenters.map((dataCenter: string, index) => {
    const name = `n${index}`;
    const address = `${name}:1` as Address;
    const addresses = { clientAddress: address, httpAddress: address, peerAddress: address };
    const id = `${index}`.repeat(40) as NodeId;
    return { id, name, host: name, rack: 'r', dataCenter, capacity: 1, ...addresses };
  });
  return new PlacedTopology({ clusterId: 'c' as ClusterId, epoch: 1, members, keyspaces });
}

function withCopies(copies: Copies, preset: Preset, keyspace = DEFAULT_KEYSPACE): Keyspace {
  const n = Object.values(copies).reduce((sum, count) => sum + count);
  return { ...keyspace, ...PRESETS[preset](n), copies };
}

/** Returns the beginning of each warning, for a layout with a copy on each node. */
function warn(copies: Copies, preset: Preset = 'local-quorum'): string[] {
  const warnings = listLayoutWarnings(place(copies, [withCopies(copies, preset)]));
  for (const warning of warnings) match(warning, /: (give|keep|be prepared|set|add) /);
  return warnings.map((warning) => warning.replace(/(?:,(?! and even)|:).*/, ''));
}

test('one data center, and three with three copies each, get no warning', () => {
  deepEqual(warn({ east: 2 }), []);
  deepEqual(warn({ east: 3, west: 3, north: 3 }), []);
  deepEqual(warn({ east: 1, west: 1, north: 1 }, 'quorum'), []);
});

test('two data centers survive the loss of the smaller at most', () => {
  const voters = 'data center east has 3 of 5 voters';
  deepEqual(warn({ east: 3, west: 3 }), [
    'the loss of east or west would stop collections',
    voters,
  ]);
  deepEqual(warn({ east: 4, west: 3 }), ['the loss of east would stop collections', voters]);
});

test('a quorum over all data centers stops plain strings too', () => {
  deepEqual(warn({ east: 3, west: 3, north: 3 }, 'each-quorum'), [
    'the loss of east or north or west would stop collections, and even GET or SET',
  ]);
});

test('data centers with one or two copies cannot spare a node by themselves', () => {
  deepEqual(warn({ east: 2, west: 2, north: 1 }), [
    'each of east and west has two copies',
    'data center north has a single copy',
  ]);
  const strict = warn({ east: 3, west: 3, north: 2 }, 'each-quorum');
  deepEqual(strict.at(-1), 'data center north has fewer than three copies');
});

test('a third data center does not help if one has the majority', () => {
  deepEqual(warn({ east: 3, west: 1, north: 1 }, 'quorum'), [
    'the loss of east would stop collections, and even GET or SET',
    'data center east has 3 of 5 voters',
  ]);
});

test('a warning names its keyspaces, and can be limited to them', () => {
  const nodes = { east: 3, west: 3, north: 3 };
  const near = withCopies({ west: 3 }, 'quorum', SIBLINGS_KEYSPACE);
  const topology = place(nodes, [withCopies(nodes, 'local-quorum'), near]);
  match(
    listLayoutWarnings(topology).join('\n'),
    /^the loss of west would lose keys in keyspace sib.*$/,
  );
  deepEqual(listLayoutWarnings(topology, ['default']), []);
});
