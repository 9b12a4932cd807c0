// Starts and stops machines by running an operator-supplied program:
//
//   PROGRAM 5            there should be 5 nodes: start the missing machines
//   PROGRAM 4 n5         n5 has left cleanly: its machine may stop
//
// No shell is involved, so node names are never interpreted. The program may be called again with
// the same arguments.

import { type ChildProcess, spawn } from 'node:child_process';
import { messageOf } from '../../base/errors.ts';
import { withoutRunnerVariables } from '../../base/host/inherited-options.ts';
import type { MachineTarget } from '../../cluster/node/control/scaling/machines.ts';
import { lastOf, type MachineProvider, scalingFailed } from './machine-driver.ts';

/**
 * Timeout for the program. It is long because some tools return only once the machine is running.
 */
const COMMAND_MS_MAX = 10 * 60_000;
/** Grace period between SIGTERM and SIGKILL. */
const KILL_AFTER_MS = 5_000;
/** Number of trailing output characters kept for the error message. */
const OUTPUT_MAX = 500;

export interface CommandOptions {
  readonly program: string;
  /** The environment of this process. The program inherits it without this node's settings. */
  readonly environment: NodeJS.ProcessEnv;
  readonly timeoutMs?: number;
}

export function commandProvider(options: CommandOptions): MachineProvider {
  return {
    title: `command ${options.program}`,
    chooseLeaver: lastOf,
    provide: (target, signal) => runProgram(options, target, signal),
  };
}

async function runProgram(
  { program, environment, timeoutMs = COMMAND_MS_MAX }: CommandOptions,
  target: MachineTarget,
  signal: AbortSignal,
): Promise<void> {
  const child = spawn(program, [String(target.nodes), ...target.gone], {
    env: { ...withoutRunnerVariables(withoutSettings(environment)), ...variablesOf(target) },
    stdio: ['ignore', 'pipe', 'pipe'],
    // The program gets its own process group, so that its children can be killed with it.
    detached: true,
  });
  // Without a process id, the program has not started, and may not even have its pipes.
  if (child.pid === undefined) await waitForExit(child);
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text: string) => {
      output = (output + text).slice(-OUTPUT_MAX);
    });
  }
  const timeout = AbortSignal.timeout(timeoutMs);
  const foreign = Promise.withResolvers<'foreign'>();
  const stop = () => {
    if (!terminateGroup(child)) foreign.resolve('foreign');
  };
  const abortSignals = [signal, timeout];
  for (const each of abortSignals) each.addEventListener('abort', stop);
  if (signal.aborted) stop();
  try {
    const exit = await Promise.race([waitForExit(child), foreign.promise]);
    if (exit === 0) return;
    const isForeign = exit === 'foreign' ? ', and belongs to another user' : '';
    const how = timeout.aborted
      ? `did not finish within ${timeoutMs / 1_000} s${isForeign}`
      : `exited with ${exit}`;
    const last = output.trim().split('\n').at(-1);
    const outputSuffix = last ? `: ${last}` : '';
    throw scalingFailed(`${program} ${how}${outputSuffix}`, 'Run it by hand to find the cause.');
  } finally {
    for (const each of abortSignals) each.removeEventListener('abort', stop);
    // Background processes of the program may keep its output pipes open.
    child.stdout.destroy();
    child.stderr.destroy();
    child.unref();
  }
}

/**
 * Resolves with the program's exit code or signal. Rejects with SCALING_FAILED if it cannot be
 * started.
 */
function waitForExit(child: ChildProcess): Promise<number | string> {
  return new Promise((resolve, reject) => {
    child.once('error', (error) => {
      const fix =
        'Set scale-command to the path of an executable only; put any arguments in a ' +
        'wrapper script.';
      reject(scalingFailed(`cannot start the scale-command: ${messageOf(error)}`, fix, error));
    });
    // "close" fires after the last output, but not while a background process holds the pipe.
    child.once('exit', (code, by) => {
      const end = () => resolve(code ?? by ?? 'an unknown signal');
      child.once('close', end);
      setTimeout(end, 100);
    });
  });
}

/**
 * Terminates the program's process group. Returns false if that is not permitted, as when `sudo`
 * runs it as another user.
 */
function terminateGroup({ pid }: ChildProcess): boolean {
  if (pid === undefined) return true;
  setTimeout(() => signalGroup(pid, 'SIGKILL'), KILL_AFTER_MS).unref();
  return signalGroup(pid, 'SIGTERM');
}

function signalGroup(pid: number, signal: NodeJS.Signals): boolean {
  try {
    process.kill(-pid, signal);
    return true;
  } catch (error) {
    // ESRCH means that all processes of the group have already exited.
    return (error as NodeJS.ErrnoException).code === 'ESRCH';
  }
}

/**
 * Removes the KVORUM_ variables. Otherwise a `kvorum start` in a child process would use the
 * name and data directory that are meant for a single node.
 */
export function withoutSettings(environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const kept = Object.entries(environment).filter(([name]) => !name.startsWith('KVORUM_'));
  return Object.fromEntries(kept);
}

function variablesOf({ nodes, present, gone }: MachineTarget): NodeJS.ProcessEnv {
  return {
    KVORUM_WANTED_NODES: String(nodes),
    KVORUM_PRESENT_NODES: present.join(' '),
    KVORUM_GONE_NODES: gone.join(' '),
  };
}
