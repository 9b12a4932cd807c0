// Gives each node a CPU quota in a cgroup of its own, as a CPU limit in Kubernetes does. So more
// nodes bring more capacity even on one machine. It needs Linux, and the right to create cgroups.

import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf } from '../../src/base/errors.ts';
import { UsageError } from '../usage-error.ts';

const PERIOD_US = 100_000;
const EXIT_MS_MAX = 10_000;
const ROOT = '/sys/fs/cgroup';
const IS_VERSION_1 = existsSync(join(ROOT, 'cpu/cpu.cfs_quota_us'));
const PARENT = IS_VERSION_1 ? join(ROOT, 'cpu') : ROOT;

export class CpuQuotas {
  readonly #groups: readonly string[];
  #usedCount = 0;

  /** Creates `count` groups, each with a `share` of one core, until this process exits. */
  constructor(count: number, share: number) {
    const quotaUs = Math.round(share * PERIOD_US);
    // The weight lets a node reach its quota beside the load generator.
    const settings = IS_VERSION_1
      ? {
          'cpu.cfs_period_us': `${PERIOD_US}`,
          'cpu.cfs_quota_us': `${quotaUs}`,
          'cpu.shares': '4096',
        }
      : { 'cpu.max': `${quotaUs} ${PERIOD_US}`, 'cpu.weight': '400' };
    this.#groups = Array.from({ length: count }, (_, index) => {
      return join(PARENT, `kvorum-bench-${process.pid}-${index}`);
    });
    process.once('exit', () => this.#remove());
    try {
      for (const group of this.#groups) {
        mkdirSync(group);
        for (const [name, text] of Object.entries(settings)) writeFileSync(join(group, name), text);
      }
    } catch (error) {
      throw new UsageError(`CPU quotas need Linux and root: ${messageOf(error)}`);
    }
  }

  /** Moves a process into the next group. A group is used again after all others. */
  limit({ pid }: { readonly pid: number | undefined }): void {
    const group = this.#groups[this.#usedCount++ % this.#groups.length] as string;
    writeFileSync(join(group, 'cgroup.procs'), `${pid}`);
  }

  /** Only an empty group can be removed, and a killed node needs a moment to end. */
  #remove(): void {
    const endMs = performance.now() + EXIT_MS_MAX;
    for (const group of this.#groups.filter((each) => existsSync(each))) {
      const isEmpty = () => readFileSync(join(group, 'cgroup.procs'), 'utf8') === '';
      while (!isEmpty() && performance.now() < endMs);
      rmdirSync(group);
    }
  }
}
