// The scripting state of a server: known scripts, their compiled forms, function libraries, and the
// threads for slow scripts.

import type { Clock, Log } from '../../../host/host.ts';
import { BudgetExceeded, InlineBudget } from './inline-budget.ts';
import { Libraries } from './libraries.ts';
import { type Script, ScriptCache } from './script-cache.ts';
import { CompiledScripts } from './script-engine.ts';
import { SlowScripts } from './slow-scripts.ts';

export class Scripts {
  readonly known = new ScriptCache();
  readonly compiled = new CompiledScripts();
  readonly libraries: Libraries;
  readonly slow: SlowScripts;
  readonly log: Log;

  constructor(clock: Clock, log: Log) {
    this.libraries = new Libraries(this.compiled, clock, log);
    this.slow = new SlowScripts(clock);
    this.log = log;
  }

  /**
   * Returns the syntax error of a script, or undefined if it is valid or too long to check on the
   * main thread.
   */
  findSyntaxError(script: Script): string | undefined {
    if (script.isSlow) return undefined;
    try {
      // Only work is counted, so that the load of the machine does not change the reply.
      const program = this.compiled.compile(script, new InlineBudget(undefined));
      return typeof program === 'string' ? program : undefined;
    } catch (thrown) {
      if (!(thrown instanceof BudgetExceeded)) throw thrown;
      script.isSlow = true;
      return undefined;
    }
  }

  forgetAll(): void {
    this.known.clear();
    this.compiled.clear();
  }

  close(): void {
    this.slow.close();
  }
}
