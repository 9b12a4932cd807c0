// Runs the merge functions of user modules on the user-module thread, one merge at a time and
// within a time limit. A merge that exceeds the limit may be in an endless loop, so its thread is
// terminated and the next merge gets a new thread. The limit counts from the start of the merge,
// after the module is loaded, so a function is not charged for other merges or for the disk.

import { asBuffer } from '../../base/bytes.ts';
import { hasCode, messageOf } from '../../base/errors.ts';
import type { Clock, Jobs } from '../../base/host/host.ts';
import { SerialQueue } from '../../base/serial-queue.ts';
import type { LawVerdict } from './law-verdict.ts';
import type { MergeInput } from './merge-function.ts';
import type { MergeJobRequest, MergeJobResponse } from './merge-messages.ts';

export type MergeOutcome = { readonly kind: 'merged'; readonly value: Buffer } | NotMerged;

export interface NotMerged {
  /**
   * `failed`: the module or its thread failed. `late`: the merge was terminated at its time limit.
   * `unbegun`: it was not started, because earlier merges took too long.
   */
  readonly kind: 'failed' | 'late' | 'unbegun';
  readonly why: string;
}

/**
 * Time limit for starting a thread and importing the module with its dependencies, which takes a
 * fraction of it on any machine.
 */
const LOAD_TIMEOUT_MS = 10_000;
/**
 * Time limit for checking the laws, which takes some ten thousand merges. A function that needs
 * longer is too slow for reads.
 */
const LAW_CHECK_MS = 5_000;
/** Maximum time that a merge waits to start. After it the read returns the siblings instead. */
const QUEUE_WAIT_MS_MAX = 1_000;

export class UserModuleRunner {
  readonly #jobs: Jobs;
  readonly #clock: Clock;
  /** Modules that are loaded on the current thread. */
  readonly #loaded = new Set<string>();
  /** Serializes the requests to the thread. */
  readonly #requests = new SerialQueue();

  constructor({ guests, clock }: { readonly guests: Jobs; readonly clock: Clock }) {
    this.#jobs = guests;
    this.#clock = clock;
  }

  /**
   * Merges the inputs. `module` is the URL of a module or the name of a built-in function. Never
   * rejects.
   */
  merge(module: string, inputs: readonly MergeInput[], limitMs: number): Promise<MergeOutcome> {
    const queuedMs = this.#clock.monotonicMs();
    return this.#requests.run(async () => {
      if (this.#clock.monotonicMs() - queuedMs > QUEUE_WAIT_MS_MAX) {
        return { kind: 'unbegun', why: 'other merges took too long' };
      }
      const response = await this.#loadAndRun({ kind: 'merge', module, inputs }, limitMs);
      return response.kind === 'merged'
        ? { ...response, value: asBuffer(response.value) }
        : response;
    });
  }

  /**
   * Checks the laws on `recorded` values, or on generated ones if there are none. Never rejects.
   */
  checkLaws(module: string, recorded: readonly Uint8Array[]): Promise<LawVerdict | NotMerged> {
    return this.#requests.run(async () => {
      const response = await this.#loadAndRun({ kind: 'try', module, recorded }, LAW_CHECK_MS);
      return response.kind === 'tried' ? response.verdict : response;
    });
  }

  async #loadAndRun<Kind extends 'merge' | 'try'>(
    request: MergeJobRequest & { readonly kind: Kind },
    limitMs: number,
  ): Promise<ResponseByKind[Kind] | NotMerged> {
    const { module } = request;
    if (!this.#loaded.has(module)) {
      const loaded = await this.#runWithLimit({ kind: 'load', module }, LOAD_TIMEOUT_MS);
      if (loaded.kind !== 'loaded') return loaded as NotMerged;
      this.#loaded.add(module);
    }
    return (await this.#runWithLimit(request, limitMs)) as ResponseByKind[Kind] | NotMerged;
  }

  async #runWithLimit(
    request: MergeJobRequest,
    limitMs: number,
  ): Promise<MergeJobResponse | NotMerged> {
    let isLate = false;
    const job = this.#jobs.start('merge', request);
    // The abort is deferred to the end of the event-loop tick, because a response that arrived
    // while this thread was busy is still in time.
    const abort = () => {
      isLate = true;
      job.abort();
    };
    const timer = this.#clock.after(limitMs, () => this.#clock.atTickEnd(abort));
    try {
      return (await job.done) as MergeJobResponse;
    } catch (error) {
      if (hasCode(error, 'BAD_MERGE')) return { kind: 'failed', why: error.message };
      // The thread has exited, so its loaded modules are gone.
      this.#loaded.clear();
      if (isLate) return { kind: 'late', why: `it did not finish within ${limitMs} ms` };
      return { kind: 'failed', why: messageOf(error) };
    } finally {
      timer.cancel();
    }
  }
}

interface ResponseByKind {
  readonly merge: MergeJobResponse & { readonly kind: 'merged' };
  readonly try: MergeJobResponse & { readonly kind: 'tried' };
}

/**
 * The background job for user modules. The composition root passes this URL to the user-module
 * thread, which imports it.
 */
export const MERGE_JOBS: Readonly<Record<string, string>> = {
  merge: new URL('./merge-job.ts', import.meta.url).href,
};
