// Runs a node as a `kvorum start` child process of `kvorum dev`, and captures its log and exit
// status.

import { type ChildProcess, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { withoutSettings } from '../../autoscale/command-provider.ts';
import { INHERIT_FILES_FLAG, passInputFiles } from '../../host/input-files.ts';

/** Number of output lines kept to show why a node exited. */
const LAST_LINES = 15;

interface NodeChildOptions {
  readonly name: string;
  /** Arguments after `kvorum start`. */
  readonly flags: readonly string[];
  readonly password: string | undefined;
  /** Receives every log line of the node unchanged. */
  readonly onLine: (line: string) => void;
}

export interface ChildExit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/**
 * A `kvorum start` child process. It has its own process group, so that Ctrl-C reaches it only
 * once, through its parent. Its IPC channel closes however the parent exits.
 */
export class NodeChild {
  readonly name: string;
  readonly flags: readonly string[];
  /** Resolves when the node reports that it is ready; otherwise it stays pending. */
  readonly ready: Promise<void>;
  readonly ended: Promise<ChildExit>;
  readonly lastLines: string[] = [];
  hasEnded = false;
  readonly #process: ChildProcess;

  constructor({ name, flags, password, onLine }: NodeChildOptions) {
    this.name = name;
    this.flags = flags;
    const program = [...process.execArgv, process.argv[1] as string, 'start', INHERIT_FILES_FLAG];
    const child = spawn(process.execPath, [...program, ...flags, '--stop-with-parent', '--json'], {
      detached: true,
      env: { ...withoutSettings(process.env), KVORUM_PASSWORD: password },
      stdio: ['pipe', 'pipe', 'pipe', 'ipc'],
    });
    passInputFiles(child);
    this.#process = child;
    this.ready = new Promise((resolve) => child.stdout?.once('data', () => resolve()));
    this.ended = new Promise((resolve) => {
      child.once('error', () => resolve({ code: null, signal: null }));
      child.once('close', (code, signal) => resolve({ code, signal }));
    });
    this.ended.then(() => {
      this.hasEnded = true;
    });
    if (child.stderr === null) return;
    createInterface({ input: child.stderr }).on('line', (line) => {
      this.lastLines.push(line);
      if (this.lastLines.length > LAST_LINES) this.lastLines.shift();
      onLine(line);
    });
  }

  /** The process id, or undefined if the process could not be started. */
  get pid(): number | undefined {
    return this.#process.pid;
  }

  signal(signal: NodeJS.Signals): void {
    if (!this.hasEnded) this.#process.kill(signal);
  }
}
