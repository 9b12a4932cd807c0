// Runs a child process in place of this one: it shares the terminal and gets the signals of this
// process. Its end is reported as `{ code, signal }`.

import { spawn } from 'node:child_process';
import { constants } from 'node:os';

const FORWARDED = ['SIGINT', 'SIGTERM', 'SIGHUP'];

/**
 * Starts `command` and resolves when it has ended; rejects when it cannot be started.
 * `options` are those of spawn; the default is to inherit standard input, output and error.
 * `onStart(child)` is called at once, for callers that read its output.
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

/** Ends this process with the exit code or signal of the child. */
export function endAs({ code, signal }) {
  if (signal === null) process.exit(code);
  process.kill(process.pid, signal);
  // Process 1 of a container survives that signal.
  process.exit(128 + constants.signals[signal]);
}

function forward(child, signal) {
  // Ctrl-C reaches every process in the terminal's foreground group anyway. Sent again, it would
  // look like an impatient second Ctrl-C.
  if (signal === 'SIGINT' && process.stdin.isTTY) return;
  child.kill(signal);
}
