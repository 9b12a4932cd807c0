// Ends processes together with their parents.
//
// A process that works for another one must end with it, however that one ended. The first process
// of a container is a special case: the kernel ignores every signal to it for which it has no
// handler.

import { constants } from 'node:os';

/** Long enough to cost nothing. A node that is restarted meanwhile waits for its data directory. */
const POLL_MS = 200;

/** Stops this process as by SIGTERM as soon as `parent` has ended. */
export function endWithParent(parent = process.ppid) {
  const timer = setInterval(() => {
    if (process.ppid === parent) return;
    clearInterval(timer);
    process.kill(process.pid, 'SIGTERM');
  }, POLL_MS);
  timer.unref();
}

/**
 * Does the same for a process that npm started: npm runs a shell in between, and SIGTERM ends only
 * these two. A process that a script put into the background must continue.
 */
export function endWithNpm() {
  const script = process.env.npm_lifecycle_script ?? '';
  const isOurs = /^'?kvorum\b|^node scripts\/start\.js\b/.test(script);
  if (isOurs && !/[^&]&(?!&)/.test(script)) endWithParent();
}

/**
 * As process 1 of a container: ends on SIGTERM and SIGINT until the program has handlers for them.
 */
export function hearSignalsAsFirst() {
  if (process.pid !== 1) return;
  for (const signal of ['SIGTERM', 'SIGINT']) {
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) process.exit(128 + constants.signals[signal]);
    });
  }
}
