// Notifies a machine provider whenever the wanted node count changes. It makes one call at a time,
// retries after a failure, and repeats the call if a machine does not join.
//
// A node that becomes controller sends the current target once. Providers must therefore be
// idempotent, and a misconfiguration appears in the log immediately rather than when the load
// rises.

import { formatErrorWithFix, hasCode, KvorumError, messageOf } from '../../base/errors.ts';
import type { Clock, Log } from '../../base/host/host.ts';
import type { Machines, MachineTarget } from '../../cluster/node/control/scaling/machines.ts';

export interface MachineProvider {
  /** A description for the log, such as `command /usr/local/bin/scale`. */
  readonly title: string;
  /**
   * Whether other tools may change the node count too. If so, the target is sent repeatedly, which
   * must be cheap when nothing changes.
   */
  readonly restores?: boolean;
  /** Picks the member that should leave next; see `Machines`. */
  chooseLeaver(members: readonly string[]): string | undefined;
  /**
   * Resolves when the provider has accepted the target, not when the machines are running. Settles
   * within a bounded time, and soon after `signal` aborts. Rejects with SCALING_FAILED.
   */
  provide(target: MachineTarget, signal: AbortSignal): Promise<void>;
}

const RETRY_MS_MIN = 5_000;
const RETRY_MS_MAX = 5 * 60_000;
/** Time after which a requested machine that has not joined is requested again. */
const REQUEST_AGAIN_MS = 10 * 60_000;
/**
 * Interval for restoring the count. It is shorter than the five seconds that deploy/kubernetes.yaml
 * gives a terminating pod.
 */
const RESTORE_INTERVAL_MS = 3_000;

interface DriverDependencies {
  readonly provider: MachineProvider;
  readonly clock: Clock;
  readonly log: Log;
}

export class MachineDriver implements Machines {
  problem: string | undefined;
  readonly #dependencies: DriverDependencies;
  #call: AbortController | undefined;
  #running: Promise<void> | undefined;
  #isClosed = false;
  /** The last target that the provider accepted, serialized. */
  #acceptedTarget = '';
  /** The earliest time at which the same target is sent again, or any target after a failure. */
  #nextMs = Number.NEGATIVE_INFINITY;
  #retryMs = RETRY_MS_MIN;

  constructor(dependencies: DriverDependencies) {
    this.#dependencies = dependencies;
  }

  chooseLeaver(members: readonly string[]): string | undefined {
    return this.#dependencies.provider.chooseLeaver(members);
  }

  reconcile(target: MachineTarget | undefined, isLatest: () => Promise<boolean>): void {
    if (target === undefined) {
      this.#call?.abort();
      this.#acceptedTarget = '';
      this.#nextMs = Number.NEGATIVE_INFINITY;
      this.problem = undefined;
      return;
    }
    if (this.#running !== undefined || this.#isClosed) return;
    const { nodes, present, gone } = target;
    const text = JSON.stringify([nodes, gone]);
    const isAccepted = text === this.#acceptedTarget;
    if (isAccepted && present.length >= nodes && !this.#dependencies.provider.restores) return;
    const isEarly = this.#dependencies.clock.monotonicMs() < this.#nextMs;
    if (isEarly && (isAccepted || this.problem !== undefined)) return;
    this.#call = new AbortController();
    const { signal } = this.#call;
    const aborted = new Promise<false>((resolve) => {
      signal.addEventListener('abort', () => resolve(false));
    });
    this.#running = Promise.race([isLatest(), aborted])
      .then((isSure) => (isSure ? this.#provide(target, text, signal) : undefined))
      .catch((error) =>
        this.#dependencies.log.warn('machines not ordered', { why: messageOf(error) }),
      )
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
    const { provider, clock, log } = this.#dependencies;
    const logFields = { by: provider.title, nodes: target.nodes, gone: target.gone.join(' ') };
    const isNewTarget = text !== this.#acceptedTarget;
    // The accepted target is cleared first, because a failed call may still have partial effects.
    this.#acceptedTarget = '';
    try {
      await provider.provide(target, signal);
      if (signal.aborted) return;
      if (isNewTarget || !provider.restores) log.info('machines ordered', logFields);
      this.problem = undefined;
      this.#acceptedTarget = text;
      this.#retryMs = RETRY_MS_MIN;
      this.#nextMs =
        clock.monotonicMs() + (provider.restores ? RESTORE_INTERVAL_MS : REQUEST_AGAIN_MS);
    } catch (error) {
      if (signal.aborted) return;
      this.problem = error instanceof KvorumError ? formatErrorWithFix(error) : messageOf(error);
      if (!hasCode(error, 'SCALING_FAILED'))
        log.error('a provider of machines has a bug', logFields);
      log.warn('machines not ordered', {
        ...logFields,
        error: this.problem,
        againMs: this.#retryMs,
      });
      this.#nextMs = clock.monotonicMs() + this.#retryMs;
      this.#retryMs = Math.min(RETRY_MS_MAX, 2 * this.#retryMs);
    }
  }
}

export function scalingFailed(message: string, fix: string, cause?: unknown): KvorumError {
  return new KvorumError('SCALING_FAILED', message, fix, cause);
}

/**
 * Picks the newest member to leave, because older members have more history and clients know their
 * addresses.
 */
export function lastOf(members: readonly string[]): string | undefined {
  return members.at(-1);
}
