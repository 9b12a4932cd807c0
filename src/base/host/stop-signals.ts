// Handles the signals that ask a process to stop, and ignores duplicates of them.
//
//   SIGTERM, SIGINT   stop gracefully; a second signal at least a second later: stop at once
//   SIGHUP            the same if the process has a terminal, which is then closed; otherwise
//                     ignored: nohup wants that, but Node.js resets what nohup has set up

import { isatty } from 'node:tty';

export interface StopHandler {
  /** Called once, on the first signal, to stop gracefully. */
  onStop(signal: NodeJS.Signals): void;
  /** Called on a repeated signal, to stop immediately. */
  onSecond(signal: NodeJS.Signals): void;
}

/**
 * Signals within this time after the first one are duplicates. Ctrl-C reaches every foreground
 * process of a terminal, and npm also forwards the signals that it receives to its children.
 */
const DUPLICATE_WINDOW_MS = 1_000;

/** Returns a function that removes the handlers; signals then have their default effect. */
export function onStopSignals({ onStop, onSecond }: StopHandler): () => void {
  // nohup replaces the terminal by files. It is checked at the start, because a closed terminal
  // cannot be recognized later.
  const hasTerminal = [0, 1, 2].some((descriptor) => isatty(descriptor));
  let firstMs: number | undefined;
  const handle = (signal: NodeJS.Signals) => {
    if (signal === 'SIGHUP' && !hasTerminal) return;
    if (firstMs === undefined) {
      firstMs = performance.now();
      onStop(signal);
    } else if (performance.now() - firstMs >= DUPLICATE_WINDOW_MS) onSecond(signal);
  };
  const signals = ['SIGTERM', 'SIGINT', 'SIGHUP'] as const;
  for (const signal of signals) process.on(signal, handle);
  return () => {
    for (const signal of signals) process.off(signal, handle);
  };
}
