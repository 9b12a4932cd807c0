// Measures short commands on six nodes beside three. Other parts share its defaults and functions.

import type { BenchmarkRun, ClusterBenchmark } from '../cluster/benchmark-run.ts';
import { type Results, ratioTable } from '../cluster/comparison-table.ts';
import type { Trial } from '../cluster/measurement.ts';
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

export const COMMAND_DEFAULTS = { keys: '10000', ...LOAD_DEFAULTS, rounds: '9', seconds: '1' };
const { connections: _, ...PER_NODE } = COMMAND_DEFAULTS;
/** The defaults of the comparisons that give each node or process the same load. */
export const PER_NODE_DEFAULTS = {
  only: 'set16,get16,incr',
  ...PER_NODE,
  rounds: '5',
  'node-connections': '16',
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

export function compareCommands(
  run: BenchmarkRun,
  commands: readonly ShortCommand[],
  createTrials: (command: ShortCommand) => Trial[],
): Promise<Results> {
  return run.compareAll(new Map(commands.map((each) => [each.label, createTrials(each)])));
}
