// The background jobs of one process run of a simulated node. Each job runs its real code in this
// process, on the simulated disk and in virtual time, and ends when the node's process ends.
// Requests and results are cloned as they are between threads, so that tests detect values that
// cannot be cloned.

import { KvorumError } from '../../src/base/errors.ts';
import type { Clock, Disk, Job, JobBody, Jobs } from '../../src/base/host/host.ts';
import { JobPacer } from '../../src/base/host/job-pacer.ts';

export type JobBodies = Readonly<Record<string, JobBody>>;

export class SimJobs implements Jobs {
  readonly #disk: Disk;
  readonly #clock: Clock;
  readonly #bodies: JobBodies;
  /**
   * Maps a job name to a promise that resolves when the most recently started job with that name
   * has finished.
   */
  readonly #queueTails = new Map<string, Promise<unknown>>();
  readonly #activeJobs = new Set<{ pacer: JobPacer; reject(error: KvorumError): void }>();
  #isClosed = false;

  constructor(disk: Disk, clock: Clock, bodies: JobBodies) {
    this.#disk = disk;
    this.#clock = clock;
    this.#bodies = bodies;
  }

  start(name: string, request: unknown): Job {
    const body = this.#bodies[name] as JobBody;
    const copy = structuredClone(request);
    const pacer = new JobPacer(this.#clock);
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const aborted = Promise.withResolvers<void>();
    let isAborted = false;
    if (this.#isClosed) reject(closed());
    const job = { pacer, reject };
    this.#activeJobs.add(job);
    const run = async () => {
      if (!this.#isClosed && !isAborted) {
        const answered = body(this.#disk, copy, pacer).then(
          (response) => resolve(structuredClone(response)),
          reject,
        );
        // An aborted job may never finish, so the next job does not wait for it.
        await Promise.race([answered, aborted.promise]);
      }
      this.#activeJobs.delete(job);
    };
    const queueTail = this.#queueTails.get(name) ?? Promise.resolve();
    this.#queueTails.set(name, queueTail.then(run));
    return {
      done: promise,
      setPace: (bytesPerSecond) => pacer.setPace(bytesPerSecond),
      cancel: () => pacer.cancel(),
      abort: () => {
        isAborted = true;
        aborted.resolve();
        reject(new KvorumError('JOB_FAILED', `the job "${name}" was ended`, 'Start it again.'));
      },
    };
  }

  /** Cancels all jobs and waits for them, because a promise cannot be stopped like a thread. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const { pacer, reject } of this.#activeJobs) {
      reject(closed());
      pacer.cancel();
    }
    await Promise.all(this.#queueTails.values());
  }
}

function closed(): KvorumError {
  return new KvorumError(
    'CLOSED',
    'the background jobs of this node are closed',
    'Start it again.',
  );
}
