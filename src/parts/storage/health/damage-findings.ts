// Counts and logs the damage of one data directory, whatever work has found it. The count is the
// metric that the alert for damage watches.

import type { Log } from '../../../base/host/host.ts';

export interface DamageFinding {
  readonly file: string;
  readonly why: string;
  /**
   * `open`: a start, or the installation of a new file. `read`: any reader, such as a request, a
   * repair or a backup, once the scrubber has confirmed it.
   */
  readonly foundBy: 'open' | 'read' | 'scrub' | 'compaction';
}

export class DamageFindings {
  readonly #log: Log;
  readonly #files = new Set<string>();
  #count = 0;

  constructor(log: Log) {
    this.#log = log;
  }

  get count(): number {
    return this.#count;
  }

  /** Records a finding, unless the file is already known to be damaged. */
  record(finding: DamageFinding): void {
    if (this.#files.has(finding.file)) return;
    this.#files.add(finding.file);
    this.#count += 1;
    this.#log.error('damage-found', { ...finding });
  }

  /** Lets further damage of a file count, because the file has been written again. */
  noteRewritten(file: string): void {
    this.#files.delete(file);
  }
}
