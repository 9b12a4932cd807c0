// Measures short commands with all data in memory: beside Valkey, and on six nodes beside three.

import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { type Results, ratioTable } from '../cluster/comparison-table.ts';
import { fixed } from '../cluster/markdown.ts';
import type { Measurement, Trial } from '../cluster/measurement.ts';
import { LOAD_DEFAULTS } from '../cluster/options.ts';
import {
  createKeyIds,
  prepareKeys,
  SHORT_COMMANDS,
  type ShortCommand,
  type ShortCommandName,
  shortWorkload,
  writePlainKeys,
} from '../workloads/short-commands.ts';

const NAMES = Object.keys(SHORT_COMMANDS) as ShortCommandName[];

export const COMMAND_DEFAULTS = { keys: '10000', ...LOAD_DEFAULTS, seconds: '1' };
const { connections: _, ...PER_NODE } = COMMAND_DEFAULTS;
/** The defaults of the comparisons that give each node or process the same load. */
export const PER_NODE_DEFAULTS = {
  only: 'set16,get16,incr',
  ...PER_NODE,
  'node-connections': '16',
};

export const inMemory: ClusterBenchmark = {
  name: 'in-memory',
  summary: 'short commands, compared with Valkey',
  defaults: {
    only: NAMES.join(),
    systems: '3,valkey',
    ...COMMAND_DEFAULTS,
    'warm-seconds': '40',
    valkey: 'auto',
  },
  async measure(run) {
    const results = await measureSystems(run);
    const keys = fixed(run.options.integer('keys'));
    const lines = ratioTable(`${keys} keys, ${run.loadConditions}`, results);
    const { hset, hsetex } = SHORT_COMMANDS;
    const [plain, expiring] = [hset, hsetex].map(({ label }) => results.get(label)?.[0]);
    if (plain === undefined || expiring === undefined) return lines;
    const ratio = fixed(expiring.rate / plain.rate, 2);
    return [...lines, '', `With a field expiry, Kvorum keeps ${ratio} of its \`HSET\` rate.`];
  },
};

export const nodes: ClusterBenchmark = {
  name: 'nodes',
  summary: 'six nodes compared with three',
  // Six nodes have more code paths than three, and each of them compiles on the same cores.
  defaults: { systems: '6,3', ...PER_NODE_DEFAULTS, 'warm-seconds': '30' },
  measure: async (run) => ratioTable(run.loadConditions, await measureSystems(run)),
};

async function measureSystems(run: BenchmarkRun): Promise<Results> {
  const commands = selectCommands(run);
  const ids = createKeyIds(run.options.integer('keys'));
  const systems = await run.startSystems();
  for (const system of systems) {
    await writePlainKeys(system, ids);
    for (const command of commands) await prepareKeys(system, command, ids);
  }
  return await compareCommands(run, commands, (command) => {
    return systems.map((each) =>
      run.createTrial(each, shortWorkload(command, ids), command.pipeline),
    );
  });
}

/** Returns the commands that --only names. */
export function selectCommands({ options }: BenchmarkRun, choices = NAMES): ShortCommand[] {
  return options.subset('only', choices).map((name) => SHORT_COMMANDS[name]);
}

/** Warms the systems up with all commands, and then measures each command. */
export async function compareCommands(
  run: BenchmarkRun,
  commands: readonly ShortCommand[],
  createTrials: (command: ShortCommand) => Trial[],
): Promise<Results> {
  await run.warmUp(commands.flatMap(createTrials));
  const results = new Map<string, Measurement[]>();
  for (const command of commands) {
    results.set(command.label, await run.compare(command.label, createTrials(command)));
  }
  return results;
}
