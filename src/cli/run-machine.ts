// Runs the supervisor of a machine with several processes. To a service manager it looks like a
// single node: the same signals, the same line when it is ready, and the same exit codes. The
// processes write their log lines and errors to its standard error.

import { type ChildProcess, spawn } from 'node:child_process';
import type { NodeConfig } from '../config/node-config.ts';
import type { ProcessPlace } from '../config/process-config.ts';
import { finishRemovals } from '../daemon/processes/process-directories.ts';
import { Supervisor } from '../daemon/processes/supervisor.ts';
import { nodeClock } from '../host/node-clock.ts';
import { announce, openProcessLog, type RunOptions, untilStopped } from './server-process.ts';

/** Resolves with the exit code. `stored` has the numbers of the processes with a subdirectory. */
export async function runMachine(
  config: NodeConfig,
  stored: readonly number[],
  options: RunOptions,
): Promise<number> {
  const log = openProcessLog(config);
  const onReady = () => announce(config, options.asJson);
  const parts = { clock: nodeClock(), log, spawn: spawnProcess, onReady };
  const supervisor = new Supervisor({ config, stored, ...parts });
  void untilStopped(log, options.stopsWithParent).then(() => supervisor.stop());
  await finishRemovals(config.dataDirectory);
  // The timer of a restart does not keep this process alive, so this timer does.
  const awake = setInterval(() => undefined, 60_000);
  return await supervisor.run().finally(() => clearInterval(awake));
}

/** Runs the command of this process again, so that the child reads the same configuration. */
function spawnProcess(place: ProcessPlace): ChildProcess {
  const [, program = '', command = '', ...flags] = process.argv;
  const words = [program, command, '--supervised', JSON.stringify(place), ...flags];
  return spawn(process.execPath, [...process.execArgv, ...words], {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  });
}
