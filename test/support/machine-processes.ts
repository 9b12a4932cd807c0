// Observes the processes that a node of the cluster fixture runs with the setting `processes`.

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { TopologyReport } from '../../src/cluster/node/control/members/member-changes.ts';
import type { RunningNode } from './cluster-fixture.ts';
import { until } from './until.ts';

/** Several migrations follow each other when processes join one after another. */
const SETTLED_MS_MAX = 300_000;

/** Returns the process ids of all runs of a process, from the supervisor's log. */
export function pidsOf(machine: Pick<RunningNode, 'log'>, name: string): number[] {
  const lines = machine.log.split('\n').filter((line) => line.endsWith('"process started"}'));
  return lines.flatMap((line) => {
    const { pid, process } = JSON.parse(line);
    return process === name ? pid : [];
  });
}

/** Resolves when exactly these members are left, all have slots, and no slot is migrating. */
export function untilMembersAre(machine: RunningNode, names: readonly string[]) {
  const isSettled = async () => {
    const response = await fetch(`${machine.httpUrl}/v1/topology`);
    const topology = (await response.json()) as TopologyReport;
    const present = topology.members.filter(({ state }) => state !== 'gone' && state !== 'lost');
    const settled = present.filter(({ state }) => state === 'in').map(({ name }) => name);
    const isComplete =
      present.length === names.length && names.every((name) => settled.includes(name));
    const hasLostSlots = topology.members.some(({ slots, state }) => state === 'lost' && slots > 0);
    return isComplete && !hasLostSlots && topology.moves === undefined && topology;
  };
  return until(`the members are ${names}`, isSettled, { everyMs: 200, msMax: SETTLED_MS_MAX });
}

export async function untilDirectoryRemoved(machine: RunningNode, number: number): Promise<void> {
  const path = join(machine.directory, `process-${number}`);
  await until(`${path} is removed`, () => !existsSync(path) && !existsSync(`${path}.removed`));
}
