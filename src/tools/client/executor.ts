// The seam between the typed methods of the client and the ways to run them: at once, queued in a
// transaction, or on a connection that watches keys.

import type { RespValue } from './reply-parser.ts';

export type Word = string | Buffer | number;

export interface Operation<T> {
  /** The key by which the operation is routed. */
  readonly key: Buffer | undefined;
  readonly words: readonly Word[];
  /** Whether the operation may be sent again when its outcome is unknown. */
  readonly isRepeatable: boolean;
  /** Whether the command may block for any time, so that it needs a connection to itself. */
  readonly mayBlock?: boolean;
  readonly signal?: AbortSignal | undefined;
  parse(reply: RespValue): T;
}

export interface BlockingOperation<T> extends Omit<Operation<T>, 'words'> {
  /** Returns the command that replies with null after at most this time. */
  wordsFor(waitMs: number): readonly Word[];
  readonly waitMs: number;
}

/**
 * Operations are passed as functions, so that the executor sees an invalid argument. A transaction
 * must fail as a whole then.
 */
export interface Executor {
  /** Whether replies arrive only after the caller has issued all its operations. */
  readonly isQueued: boolean;
  run<T>(build: () => Operation<T>): Promise<T>;
  /** Resolves with undefined if nothing has arrived in time. */
  wait<T>(build: () => BlockingOperation<T>): Promise<T | undefined>;
}

/** Whether a command runs code of the application. */
export function isScript(words: readonly Word[]): boolean {
  return /^(eval|fcall)/i.test(String(words[0]));
}

/** Resolves after this time, or as soon as one of the signals is aborted. */
export function pause(ms: number, ...signals: (AbortSignal | undefined)[]): Promise<void> {
  return new Promise((resolve) => {
    const finish = () => {
      clearTimeout(timer);
      for (const signal of signals) signal?.removeEventListener('abort', finish);
      resolve();
    };
    const timer = setTimeout(finish, ms);
    for (const signal of signals) signal?.addEventListener('abort', finish);
    if (signals.some((signal) => signal?.aborted)) finish();
  });
}

/** Maximum backoff after a first conflict. It doubles with each attempt, up to the upper limit. */
const BACKOFF_MS_MIN = 10;
const BACKOFF_MS_MAX = 1_000;
/** Default number of attempts of an optimistic update. */
export const ATTEMPTS_MAX = 20;

/**
 * Waits with randomized exponential backoff. Only one of several concurrent updates of a key
 * succeeds, so the backoff spreads the others out until they run one by one. Rejects with the
 * reason of the signal.
 */
export async function backOff(attempt: number, signal: AbortSignal | undefined): Promise<void> {
  const maxMs = Math.min(BACKOFF_MS_MAX, BACKOFF_MS_MIN * 2 ** (attempt - 1));
  await pause(Math.random() * maxMs, signal);
  signal?.throwIfAborted();
}
