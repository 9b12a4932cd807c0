// Starts and stops machines by a program of the operator:
//
//   PROGRAM 5            there should be 5 nodes: start what is missing
//   PROGRAM 4 n5         n5 has left in order: its machine may stop
//
// No shell is involved, so names stay text. The program may be called again with the same words.

import { type ChildProcess, spawn } from 'node:child_process';
import { messageOf } from '../base/errors.ts';
import type { MachineTarget } from '../node/control/machines.ts';
import { lastOf, type MachineProvider, scalingFailed } from './machine-driver.ts';

/** Some tools return only when the machine runs. */
const COMMAND_MS_MAX = 10 * 60_000;
/** Time to clean up after SIGTERM. */
const KILL_AFTER_MS = 5_000;
/** The end of what the program prints, for the error. */
const OUTPUT_MAX = 500;

export interface CommandOptions {
  readonly program: string;
  /** That of this process. The program gets it without the settings of this node. */
  readonly environment: NodeJS.ProcessEnv;
  readonly timeoutMs?: number;
}

export function commandProvider(options: CommandOptions): MachineProvider {
  return {
    title: `command ${options.program}`,
    leaverAmong: lastOf,
    provide: (target, signal) => runProgram(options, target, signal),
  };
}

async function runProgram(
  { program, environment, timeoutMs = COMMAND_MS_MAX }: CommandOptions,
  target: MachineTarget,
  signal: AbortSignal,
): Promise<void> {
  const child = spawn(program, [String(target.nodes), ...target.gone], {
    env: { ...withoutSettings(environment), ...variablesOf(target) },
    stdio: ['ignore', 'pipe', 'pipe'],
    // A process group of its own, so that whatever it starts ends with it.
    detached: true,
  });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text: string) => {
      output = (output + text).slice(-OUTPUT_MAX);
    });
  }
  const late = AbortSignal.timeout(timeoutMs);
  const foreign = Promise.withResolvers<'foreign'>();
  const stop = () => {
    if (!endGroup(child)) foreign.resolve('foreign');
  };
  const ends = [signal, late];
  for (const each of ends) each.addEventListener('abort', stop);
  if (signal.aborted) stop();
  try {
    const ending = await Promise.race([endingOf(child), foreign.promise]);
    if (ending === 0) return;
    const isForeign = ending === 'foreign' ? ', and belongs to another user' : '';
    const how = late.aborted
      ? `did not end within ${timeoutMs / 1_000} s${isForeign}`
      : `ended with ${ending}`;
    const last = output.trim().split('\n').at(-1);
    const said = last ? `: ${last}` : '';
    throw scalingFailed(`${program} ${how}${said}`, 'Run it by hand to see what it lacks.');
  } finally {
    for (const each of ends) each.removeEventListener('abort', stop);
    // What the program left running may keep these open.
    child.stdout.destroy();
    child.stderr.destroy();
    child.unref();
  }
}

/** Exit code or signal. Rejects with SCALING_FAILED if the program cannot be started. */
function endingOf(child: ChildProcess): Promise<number | string> {
  return new Promise((resolve, reject) => {
    child.once('error', (error) => {
      const fix = 'Set scale-command to an executable file alone; arguments belong into a script.';
      reject(scalingFailed(`cannot start the scale-command: ${messageOf(error)}`, fix, error));
    });
    // "close" comes after the last output, but not while a process in the background has the pipe.
    child.once('exit', (code, by) => {
      const end = () => resolve(code ?? by ?? 'an unknown signal');
      child.once('close', end);
      setTimeout(end, 100);
    });
  });
}

/** Returns false if this process may not end it: `sudo` makes it that of another user. */
function endGroup({ pid }: ChildProcess): boolean {
  if (pid === undefined) return true;
  setTimeout(() => signalGroup(pid, 'SIGKILL'), KILL_AFTER_MS).unref();
  return signalGroup(pid, 'SIGTERM');
}

function signalGroup(pid: number, signal: NodeJS.Signals): boolean {
  try {
    process.kill(-pid, signal);
    return true;
  } catch (error) {
    // All of them have ended.
    return (error as NodeJS.ErrnoException).code === 'ESRCH';
  }
}

/** A `kvorum start` in the program would otherwise take the name and the data of this node. */
function withoutSettings(environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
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
