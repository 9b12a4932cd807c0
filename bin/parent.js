// Terminates a process when its parent exits.
//
// A child process must exit with its parent, however the parent ended. Process 1 of a container is
// a special case, because the kernel ignores every signal for which that process has no handler.

/**
 * Interval between checks of the parent, long enough to have negligible cost. A node that is
 * restarted within this interval waits for the lock on its data directory.
 */
const POLL_MS = 200;

/** Sends SIGTERM to this process as soon as its parent has exited. */
function endWithParent() {
  const parent = process.ppid;
  const timer = setInterval(() => {
    if (process.ppid === parent) return;
    clearInterval(timer);
    process.kill(process.pid, 'SIGTERM');
  }, POLL_MS);
  timer.unref();
}

/**
 * Terminates this process with its parent if npm started it, because npm runs it through a shell,
 * and SIGTERM stops only npm and that shell. A process that a script started in the background
 * keeps running.
 */
export function endWithNpm() {
  const script = process.env.npm_lifecycle_script ?? '';
  const isOurs = /^'?kvorum\b|^node scripts\/start\.js\b/.test(script);
  if (isOurs && !/[^&]&(?!&)/.test(script)) endWithParent();
}

/**
 * If this is process 1 of a container, exits on SIGTERM and SIGINT until the program installs its
 * own handlers.
 */
export function handleSignalsAsInit() {
  if (process.pid !== 1) return;
  const { convertProcessSignalToExitCode } = process.getBuiltinModule('node:util');
  for (const signal of ['SIGTERM', 'SIGINT']) {
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) process.exit(convertProcessSignalToExitCode(signal));
    });
  }
}
