// Tells a provider of machines how many nodes are wanted, whenever that changes: one call at a
// time, again after a failure, and again if a machine does not come.
//
// A node that becomes steward tells it once what there is. So providers must take the same target
// twice, and a wrong configuration shows in the log at once, not when the load rises.

import { hasCode, KvorumError, lineOf, messageOf } from '../base/errors.ts';
import type { Clock, Log } from '../host/host.ts';
import type { Machines, MachineTarget } from '../node/control/machines.ts';

export interface MachineProvider {
  /** For the log: `command /usr/local/bin/scale`. */
  readonly title: string;
  /**
   * Whether others may change the number as well. Then the order is given again and again, and
   * costs little if it changes nothing.
   */
  readonly restores?: boolean;
  /** As in Machines. */
  leaverAmong(members: readonly string[]): string | undefined;
  /**
   * Resolves when the order was taken, not when the machines are there. Ends in limited time, and
   * soon after `signal`. Rejects with SCALING_FAILED.
   */
  provide(target: MachineTarget, signal: AbortSignal): Promise<void>;
}

const RETRY_MS_MIN = 5_000;
const RETRY_MS_MAX = 5 * 60_000;
/** After this time a machine that was ordered and has not joined is ordered again. */
const REPEAT_MS = 10 * 60_000;
/** Sooner than a pod stops that was told to: deploy/kubernetes.yaml gives it five seconds. */
const RESTORE_MS = 3_000;

interface DriverParts {
  readonly provider: MachineProvider;
  readonly clock: Clock;
  readonly log: Log;
}

export class MachineDriver implements Machines {
  problem: string | undefined;
  readonly #parts: DriverParts;
  #call: AbortController | undefined;
  #running: Promise<void> | undefined;
  #isClosed = false;
  /** The target that the provider took last, as text. */
  #taken = '';
  /** Before this time the same target is not told again, nor any after a failure. */
  #nextMs = Number.NEGATIVE_INFINITY;
  #retryMs = RETRY_MS_MIN;

  constructor(parts: DriverParts) {
    this.#parts = parts;
  }

  leaverAmong(members: readonly string[]): string | undefined {
    return this.#parts.provider.leaverAmong(members);
  }

  want(target: MachineTarget | undefined, isLatest: () => Promise<boolean>): void {
    if (target === undefined) {
      this.#call?.abort();
      this.#taken = '';
      this.#nextMs = Number.NEGATIVE_INFINITY;
      this.problem = undefined;
      return;
    }
    if (this.#running !== undefined || this.#isClosed) return;
    const { nodes, present, gone } = target;
    const text = JSON.stringify([nodes, gone]);
    const isTaken = text === this.#taken;
    if (isTaken && present.length >= nodes && !this.#parts.provider.restores) return;
    const isEarly = this.#parts.clock.monotonicMs() < this.#nextMs;
    if (isEarly && (isTaken || this.problem !== undefined)) return;
    this.#call = new AbortController();
    const { signal } = this.#call;
    const ended = new Promise<false>((resolve) => {
      signal.addEventListener('abort', () => resolve(false));
    });
    this.#running = Promise.race([isLatest(), ended])
      .then((isSure) => (isSure ? this.#provide(target, text, signal) : undefined))
      .catch((error) => this.#parts.log.warn('machines not ordered', { why: messageOf(error) }))
      .finally(() => {
        this.#running = undefined;
      });
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#call?.abort();
    await this.#running;
  }

  async #provide(target: MachineTarget, text: string, signal: AbortSignal): Promise<void> {
    const { provider, clock, log } = this.#parts;
    const told = { by: provider.title, nodes: target.nodes, gone: target.gone.join(' ') };
    const isNews = text !== this.#taken;
    // If it fails, some of it may be done nevertheless.
    this.#taken = '';
    try {
      await provider.provide(target, signal);
      if (signal.aborted) return;
      if (isNews || !provider.restores) log.info('machines ordered', told);
      this.problem = undefined;
      this.#taken = text;
      this.#retryMs = RETRY_MS_MIN;
      this.#nextMs = clock.monotonicMs() + (provider.restores ? RESTORE_MS : REPEAT_MS);
    } catch (error) {
      if (signal.aborted) return;
      this.problem = error instanceof KvorumError ? lineOf(error) : messageOf(error);
      if (!hasCode(error, 'SCALING_FAILED')) log.error('a provider of machines has a bug', told);
      log.warn('machines not ordered', { ...told, error: this.problem, againMs: this.#retryMs });
      this.#nextMs = clock.monotonicMs() + this.#retryMs;
      this.#retryMs = Math.min(RETRY_MS_MAX, 2 * this.#retryMs);
    }
  }
}

export function scalingFailed(message: string, fix: string, cause?: unknown): KvorumError {
  return new KvorumError('SCALING_FAILED', message, fix, cause);
}

/** The last one that came: those before it have more history, and clients know their addresses. */
export function lastOf(members: readonly string[]): string | undefined {
  return members.at(-1);
}
