// Runs `kvorum import --follow` as a process, and collects what it prints.

import { equal } from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { FollowStatus } from '../../../src/tools/admin/import/follow/synchronization.ts';
import { PROGRAM, runKvorum } from '../cluster-fixture.ts';
import { until } from '../until.ts';

export class ImporterProcess {
  readonly child: ChildProcess;
  /** Resolves with the exit code. */
  readonly closed: Promise<number | null>;
  status: FollowStatus | undefined;
  stderr = '';
  readonly #args: readonly string[];

  /** `args` name the source and the cluster, and `flags` are for the importer alone. */
  constructor(args: readonly string[], ...flags: readonly string[]) {
    this.#args = args;
    const words = [PROGRAM, 'import', ...args, '--follow', '--json', ...flags];
    const child = spawn(process.execPath, words, { stdio: ['ignore', 'pipe', 'pipe'] });
    const kill = () => child.kill('SIGKILL');
    process.once('exit', kill);
    this.child = child;
    this.closed = once(child, 'close').then(([code]) => {
      process.off('exit', kill);
      return code;
    });
    createInterface(child.stdout).on('line', (line) => {
      this.status = JSON.parse(line);
    });
    child.stderr.on('data', (chunk) => {
      this.stderr += chunk;
    });
  }

  async untilPhase(phase: FollowStatus['phase'], msMax?: number): Promise<void> {
    const isReached = () => {
      equal(this.child.exitCode, null, this.stderr);
      return this.status?.phase === phase;
    };
    await until(`the importer is ${phase}`, isReached, { msMax });
  }

  /** Runs `--cutover`, which must succeed and end the importer. */
  async cutOver(...flags: readonly string[]): Promise<void> {
    const { code, stderr } = await runKvorum(['import', ...this.#args, '--cutover', ...flags]);
    equal(code, 0, `${stderr}${this.stderr}`);
    equal(await this.closed, 0, this.stderr);
  }

  async kill(): Promise<void> {
    this.child.kill('SIGKILL');
    await this.closed;
  }
}

/** The flags of a source that neither delays its snapshot nor waits for a replica when it stops. */
export const PROMPT_SOURCE = ['--repl-diskless-sync-delay', '0', '--shutdown-timeout', '0'];
