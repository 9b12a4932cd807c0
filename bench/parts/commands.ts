// The defaults and functions of the parts that measure short commands.

import type { BenchmarkRun } from '../cluster/benchmark-run.ts';
import type { Results } from '../cluster/comparison-table.ts';
import type { Trial } from '../cluster/measurement.ts';
import { LOAD_DEFAULTS } from '../cluster/options.ts';
import type { System } from '../cluster/systems.ts';
import { runClosedLoop } from '../load/closed-loop.ts';
import type { Routes } from '../load/slot-routing.ts';
import {
  SHORT_COMMANDS,
  type ShortCommand,
  type ShortCommandName,
  shortWorkload,
} from '../workloads/short-commands.ts';

const NAMES = Object.keys(SHORT_COMMANDS) as ShortCommandName[];

export const COMMAND_DEFAULTS = { keys: '10000', ...LOAD_DEFAULTS, rounds: '9', seconds: '1' };
/** The defaults of the comparisons that give each node or process the same load. */
export const PER_NODE_DEFAULTS = {
  only: 'set16,get16,incr',
  keys: COMMAND_DEFAULTS.keys,
  seconds: COMMAND_DEFAULTS.seconds,
  rounds: '5',
  'node-connections': '16',
};

interface RoutedLoad {
  readonly routes: Routes;
  readonly command: ShortCommand;
  /** The number of connections to each port. */
  readonly connections: number;
}

/** Returns a load with a closed loop for each port, which uses only the tags of that port. */
export function createRoutedTrial(
  system: System,
  { routes, command, connections }: RoutedLoad,
): Trial {
  const runLoad = async (seconds: number) => {
    const load = { connections, pipeline: command.pipeline, seconds };
    const loops = [...routes].map(([port, tags]) => {
      return runClosedLoop({ ports: [port] }, shortWorkload(command, tags), load);
    });
    return (await Promise.all(loops)).reduce((sum, each) => ({
      figures: sum.figures.plus(each.figures),
      seconds: Math.max(sum.seconds, each.seconds),
    }));
  };
  return { system, runLoad };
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
