// Repeats the operations of imports and backups after a failure. The operations must be idempotent.

import { setTimeout as sleep } from 'node:timers/promises';
import { hasCode } from '../../base/errors.ts';

const INDETERMINATE_RETRIES_MAX = 5;

type Operation<Result> = (isRetry: boolean) => Promise<Result>;

/** Returns the milliseconds to wait before the next attempt, or undefined to give up. */
type RetryPolicy = (error: unknown, attempts: number) => number | undefined;

/** Rejects with the error at which the policy gives up. */
export async function retry<Result>(
  operation: Operation<Result>,
  policy: RetryPolicy,
): Promise<Result> {
  for (let attempts = 1; ; attempts++) {
    try {
      return await operation(attempts > 1);
    } catch (error) {
      const pauseMs = policy(error, attempts);
      if (pauseMs === undefined) throw error;
      if (pauseMs > 0) await sleep(pauseMs);
    }
  }
}

/** Repeats a write whose outcome is unknown. The client repeats only writes that had no effect. */
export function retryIfIndeterminate<Result>(write: Operation<Result>): Promise<Result> {
  return retry(write, (error, attempts) => {
    return hasCode(error, 'INDETERMINATE') && attempts <= INDETERMINATE_RETRIES_MAX ? 0 : undefined;
  });
}
