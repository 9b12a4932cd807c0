// Cleans up after this process even if it gets SIGKILL. A shell waits for the end of a pipe, which
// the kernel closes when the process is gone, and then runs a command.

import { spawn } from 'node:child_process';
import type { Writable } from 'node:stream';

export interface Watchdog {
  /** The command also waits for the end of every child process that inherits this pipe. */
  readonly pipe: Writable | undefined;
  cancel(): void;
}

export function startWatchdog(command: readonly string[]): Watchdog {
  const shell = spawn('/bin/sh', ['-c', 'read line; "$@"', 'kvorum-watchdog', ...command], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
  });
  // A system without a shell has only the ordinary cleanup.
  shell.on('error', () => undefined).unref();
  if (shell.pid === undefined) return { pipe: undefined, cancel: () => undefined };
  return { pipe: shell.stdin, cancel: () => shell.kill('SIGKILL') };
}
