// Runs the races of key-races.ts on real servers, which share the clock of this machine.

import { setTimeout } from 'node:timers/promises';
import { SocketTarget } from '../histories/socket-target.ts';
import { findAnomaly } from './key-history.ts';
import { KEY_RACES, type KeyRace, type RaceTarget, recordRace } from './key-races.ts';

const OPERATIONS_PER_KEY = 200;
/** So many keys are raced for at a time, so that they share batches. */
const LANES = 3;

interface RaceOptions {
  readonly count: number;
  readonly database?: number;
  readonly laneCount?: number;
  readonly races?: readonly (readonly [string, KeyRace])[];
}

/** Runs the races in turn until `count` commands are sent, and returns the anomalies. */
export async function findAnomaliesAt(
  ports: readonly number[],
  { count, database = 0, laneCount = LANES, races = Object.entries(KEY_RACES) }: RaceOptions,
): Promise<string[]> {
  const anomalies: string[] = [];
  let keyCount = 0;

  async function runLane(): Promise<void> {
    const sockets = new SocketTarget(ports, database);
    const target: RaceTarget = {
      nodeCount: ports.length,
      send: (connection, commands) => sockets.send(connection, commands),
      readClocks: () => ({ slowestMs: Date.now(), fastestMs: Date.now() }),
      pause: (ms) => setTimeout(ms),
    };
    try {
      while (keyCount * OPERATIONS_PER_KEY < count) {
        const [name, race] = races[keyCount % races.length]!;
        const key = `race:${keyCount++}`;
        const history = await recordRace(target, race, { key, count: OPERATIONS_PER_KEY });
        const anomaly = findAnomaly(history);
        if (anomaly !== undefined) anomalies.push(`${name}, ${key}: ${anomaly}`);
      }
    } finally {
      sockets.close();
    }
  }

  await Promise.all(Array.from({ length: laneCount }, runLane));
  return anomalies;
}
