// The child process that runs the cluster of a test. It keeps the test process alive only during a
// request, so a test that forgets to stop its cluster still ends.

import { type ChildProcess, spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { formatErrorWithFix, KvorumError } from '../../base/errors.ts';
import { withoutNodeOptions } from '../../base/host/inherited-options.ts';
import { createIpcCall, type IpcCall } from '../../base/host/ipc-calls.ts';
import type { ClusterRequest, DevResponse } from '../../server/api/dev.ts';
import { PACKAGE_ROOT } from '../package-root.ts';
import { findNodeExecutable } from './node-executable.ts';

const PROGRAM = join(PACKAGE_ROOT, 'bin/kvorum.js');
/** This much of the process's error output is kept to explain its end. */
const OUTPUT_LENGTH_MAX = 4_000;

export class ClusterProcess {
  readonly #child: ChildProcess;
  readonly #call: IpcCall<ClusterRequest, DevResponse>;
  #pendingCount = 0;
  #output = '';
  #isStopped = false;

  /** Another `program` gets the whole environment, with which Kvorum's tests watch their nodes. */
  constructor(program = PROGRAM) {
    // A preloaded module that starts a cluster would start clusters without end.
    const env = program === PROGRAM ? withoutNodeOptions(process.env) : process.env;
    // In its own process group, the child survives a signal to the group of the test runner.
    this.#child = spawn(findNodeExecutable(env), [program, 'dev-temporary'], {
      detached: true,
      env,
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    });
    this.#call = createIpcCall(this.#child);
    const record = (text: string) => {
      this.#output = `${this.#output}${text}`.slice(-OUTPUT_LENGTH_MAX);
    };
    this.#child.on('error', ({ message }) => record(message));
    this.#child.stderr?.setEncoding('utf8').on('data', record);
    this.#callHandles('unref');
  }

  /** Sends a request to the child. An error's message includes the fix, for test runners. */
  async request(request: ClusterRequest): Promise<DevResponse> {
    try {
      const response = await this.#send(request);
      if (response !== undefined) return response;
      const why = this.#isStopped
        ? 'the cluster has been stopped'
        : `the process of the cluster has ended: ${this.#output.trim() || 'it was killed'}`;
      throw new KvorumError('CLOSED', why, 'Start another cluster with startCluster().');
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      throw new KvorumError(error.code, formatErrorWithFix(error), error.fix);
    }
  }

  /** Resolves when the process has ended, which is its only answer to this request. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#send({ action: 'stop' });
  }

  async #send(request: ClusterRequest): Promise<DevResponse | undefined> {
    this.#pendingCount += 1;
    if (this.#pendingCount === 1) this.#callHandles('ref');
    try {
      return await this.#call(request);
    } finally {
      this.#pendingCount -= 1;
      if (this.#pendingCount === 0) this.#callHandles('unref');
    }
  }

  /**
   * Sets whether the child keeps this process alive. The calls must alternate, because Bun counts
   * them. Bun's IPC channel lacks both methods.
   */
  #callHandles(method: 'ref' | 'unref'): void {
    const child = this.#child;
    for (const handle of [child, child.channel, child.stderr as Socket | null]) {
      handle?.[method]?.();
    }
  }
}
