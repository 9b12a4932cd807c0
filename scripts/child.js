// Runs a child process on behalf of this process: the child shares the terminal and receives this
// process's signals. Its exit status is reported as `{ code, signal }`.

import { spawn } from 'node:child_process';
import util from 'node:util';

const FORWARDED = ['SIGINT', 'SIGTERM', 'SIGHUP'];

/**
 * Starts `command` and resolves when it exits; rejects if it cannot be started. `options` are
 * passed to spawn; by default the child inherits standard input, output and error. `onStart(child)`
 * is called immediately, for callers that read the child's output.
 */
export function runChild(command, args, options = {}, onStart = () => {}) {
  return new Promise((resolve, reject) => {
    const child = spawn(command, args, { stdio: 'inherit', ...options });
    const handlers = FORWARDED.map((signal) => [signal, () => forward(child, signal)]);
    for (const [signal, handler] of handlers) process.on(signal, handler);
    const settle = () => {
      for (const [signal, handler] of handlers) process.off(signal, handler);
    };
    child.on('error', (error) => {
      settle();
      reject(error);
    });
    child.on('close', (code, signal) => {
      settle();
      resolve({ code, signal });
    });
    onStart(child);
  });
}

/** Exits this process with the exit code or signal of the child. */
export function endAs({ code, signal }) {
  if (signal === null) process.exit(code);
  process.kill(process.pid, signal);
  // Exit explicitly, because PID 1 of a container survives the signal.
  process.exit(util.convertProcessSignalToExitCode(signal));
}

function forward(child, signal) {
  // Ctrl-C already reaches every process in the terminal's foreground group. Forwarding it would
  // look like a second Ctrl-C.
  if (signal === 'SIGINT' && process.stdin.isTTY) return;
  child.kill(signal);
}
