// Follows a migration on disks of a finite size, while a client reads, writes, overwrites and
// deletes:
//
// - If the data fits the new layout with the reserve of moves, the migration ends, writes succeed,
//   and once they have stopped, each disk holds at most 1.2 times its live data.
// - If it does not fit, the migration pauses, a condition says so, and no write is refused.
// - In either case all reads succeed, nothing is lost, and a write fails only with MISCONF.
//
// The oracle counts the live data itself, from the acknowledged values and the new layout. It
// knows only bounds for their size on disk, between which a migration may end or pause.

import { assert } from '../../src/base/assert.ts';
import { PlacedTopology } from '../../src/cluster/topology/placed-topology.ts';
import { finalPlacement } from '../../src/cluster/topology/steps.ts';
import type { Placement } from '../../src/cluster/topology/topology.ts';
import { moveReserveBytes, urgentReserveBytes } from '../../src/dynamo/protocol/move-reserve.ts';
import { type DiskScenario, RESERVE_BYTES } from '../scenarios/test-disk-scenario.ts';
import { replicasOf } from './topology-history.ts';

const USED_FACTOR_MAX = 1.2;
/** A bound for the size of a value on disk, with its key, its version and the indexes. */
const OVERHEAD_FACTOR = 1.1;
const MOVE_MS_MAX = 60_000;
const PAUSED_MS = 10_000;
/** A node takes up to three windows of ten seconds to notice that it is idle, and to flush. */
const FREEING_MS_MAX = 45_000;
const REQUEST_INTERVAL_MS = 1_000;
/** The client's own writes must not fill the disks. */
const PROBE_BYTES = 100;
const READS_PER_INTERVAL = 4;
const CHANGES_PER_INTERVAL = 3;

export interface MoveReport {
  readonly fits: boolean;
  /** Whether the client's writes succeeded at some moment of the migration, on all nodes. */
  readonly hadRoomMeanwhile: boolean;
  readonly violations: readonly string[];
}

/** Call this when a migration has been planned. Resolves when it has ended, or stays paused. */
export async function watchMove(scenario: DiskScenario): Promise<MoveReport> {
  const { cluster, errors, world } = scenario;
  const fits = fitsNewLayout(scenario, OVERHEAD_FACTOR);
  const mayFit = fitsNewLayout(scenario, 1);
  const hasRoom = () => cluster.running().every((node) => node.metrics().engine.state === 'open');
  const hadRoom = hasRoom();
  const violations = new Set<string>();
  let hadRoomMeanwhile = false;
  let refusals = 0;
  let runningMs = world.nowMs;
  const endMs = world.nowMs + MOVE_MS_MAX;
  while (scenario.isMoving && world.nowMs < Math.min(endMs, runningMs + PAUSED_MS)) {
    const keys = [...scenario.values.keys(), ...scenario.deleted];
    const sample = Array.from({ length: READS_PER_INTERVAL }, () => world.random.pick(keys));
    if ((await scenario.findWrongKeys(sample)).length > 0) violations.add('a read has failed');
    if (await scenario.write(PROBE_BYTES)) hadRoomMeanwhile ||= scenario.isMoving && hasRoom();
    else refusals += 1;
    if (!(await scenario.change(CHANGES_PER_INTERVAL))) refusals += 1;
    if (scenario.listPausedNodes().length === 0) runningMs = world.nowMs;
    await world.runFor(REQUEST_INTERVAL_MS);
  }
  if (hadRoom && refusals > 0) violations.add('writes were refused during the move');
  const isPaused = scenario.isMoving && scenario.listPausedNodes().length > 0;
  if (!mayFit && !isPaused) violations.add('the move does not fit, but is not paused');
  if (fits && scenario.isMoving) violations.add('the move fits, but has not ended');
  if (scenario.isMoving && !isPaused) violations.add('the move neither ends nor pauses');
  if (!scenario.isMoving) for (const each of await checkAfterMove(scenario)) violations.add(each);
  for (const error of errors) if (error !== 'MISCONF') violations.add(`a write got ${error}`);
  const [lost] = await scenario.findWrongKeys();
  if (lost !== undefined) violations.add(`${lost} is lost`);
  return { fits, hadRoomMeanwhile, violations: [...violations] };
}

function fitsNewLayout(scenario: DiskScenario, overheadFactor: number): boolean {
  const { cluster } = scenario;
  const { topology } = cluster;
  assert(scenario.isMoving, 'a migration has been planned');
  const place = (placement: Placement) => {
    return new PlacedTopology({ ...topology, keyspaces: topology.local, placement });
  };
  const { moving, ...earlier } = topology.placement;
  const initial = place(earlier);
  const final = place(finalPlacement(topology));
  return cluster.names.every((name) => {
    const { capacityBytes, foreignBytes } = cluster.machineOf(name).directory;
    const bytes = scenario.countLiveBytes(name, (key) => replicasOf(final, key));
    const isShrinking = bytes < scenario.countLiveBytes(name, (key) => replicasOf(initial, key));
    const reserveOf = isShrinking ? urgentReserveBytes : moveReserveBytes;
    const dataBytes = bytes * overheadFactor;
    return dataBytes + reserveOf(RESERVE_BYTES, dataBytes) <= capacityBytes - foreignBytes;
  });
}

/** Checks that the nodes free what they do not hold, and that writes succeed. */
export async function checkAfterMove(scenario: DiskScenario): Promise<string[]> {
  const { cluster, world } = scenario;
  const listExcess = () => {
    return cluster.names.flatMap((name) => {
      const used = cluster.machineOf(name).directory.usedBytes();
      const live = scenario.countLiveBytes(name);
      // A node without data still has its log, its manifest and its identity.
      const isFreed = used <= Math.max(USED_FACTOR_MAX * live, RESERVE_BYTES);
      const isDown = cluster.node(name) === undefined;
      return isFreed || isDown ? [] : `${name} uses ${used} bytes for ${live} live bytes`;
    });
  };
  const endMs = world.nowMs + FREEING_MS_MAX;
  while (listExcess().length > 0 && world.nowMs < endMs) await world.runFor(REQUEST_INTERVAL_MS);
  const violations = listExcess();
  await world.runFor(REQUEST_INTERVAL_MS);
  if (!(await scenario.write(PROBE_BYTES))) violations.push('writes are refused after the move');
  return violations;
}
