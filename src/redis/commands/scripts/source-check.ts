// Checks a script or a library before the server keeps it. Like a run, the check begins on the
// main thread, and starts again on a worker thread if it exceeds the budget.

import type { Clock, Log } from '../../../base/host/host.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { BudgetExceeded, InlineBudget } from './inline-budget.ts';
import type { Script } from './script-cache.ts';
import { type CheckResult, type CompiledScripts, checkSource } from './script-engine.ts';
import type { LogLevel, ScriptHost } from './script-host.ts';
import type { SlowScripts } from './slow-scripts.ts';

export interface CheckDependencies {
  readonly clock: Clock;
  readonly log: Log;
  readonly compiled: CompiledScripts;
  readonly slow: SlowScripts;
}

/**
 * Checks a script or library. Rejects with TransactionAborted if no thread is free, or if
 * SCRIPT KILL stops the check.
 */
export function checkScript(
  dependencies: CheckDependencies,
  script: Script,
): MaybePromise<CheckResult> {
  const host = new CheckHost(dependencies);
  try {
    if (!script.isSlow) {
      host.compile(dependencies.compiled, script);
      return checkSource(dependencies.compiled, script, host);
    }
  } catch (thrown) {
    if (!(thrown instanceof BudgetExceeded)) throw thrown;
  }
  const { sha, functionName, text, luaFrom } = script;
  const { loggedLineCount } = host;
  return dependencies.slow.check({ sha, functionName, text, luaFrom, loggedLineCount }, host);
}

/** The top-level code of a library can write to the log, and has no API for commands. */
class CheckHost extends InlineBudget implements ScriptHost {
  loggedLineCount = 0;
  readonly #dependencies: CheckDependencies;

  constructor(dependencies: CheckDependencies) {
    super(dependencies.clock);
    this.#dependencies = dependencies;
  }

  call(): never {
    throw new Error('a library cannot call commands while it is loaded');
  }

  isAllowed(): undefined {
    return undefined;
  }

  log(level: LogLevel, text: string): void {
    this.loggedLineCount++;
    this.#dependencies.log[level]('script-says', { text });
  }

  seconds(): number {
    return this.#dependencies.clock.monotonicMs() / 1_000;
  }
}
