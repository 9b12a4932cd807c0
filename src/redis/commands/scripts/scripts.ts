// The scripting state of a node: known scripts, their compiled forms, function libraries, and the
// threads for slow scripts.

import type { Clock, Log } from '../../../base/host/host.ts';
import { Libraries } from './libraries.ts';
import { ScriptCache } from './script-cache.ts';
import { CompiledScripts } from './script-engine.ts';
import { SlowScripts } from './slow-scripts.ts';

export class Scripts {
  readonly known = new ScriptCache();
  /**
   * The scripts that clients have sent inside MULTI, which only their leader adds to `known`. They
   * serve only to predict the channels of later calls.
   */
  readonly queued = new ScriptCache();
  readonly compiled = new CompiledScripts();
  readonly libraries: Libraries;
  readonly slow: SlowScripts;
  readonly clock: Clock;
  readonly log: Log;
  /** Adds the script with this SHA-1 to `known`, if any node of the cluster has it. */
  readonly learn: (sha: string) => Promise<void>;

  /** Without `learn`, the node has no cluster to ask. */
  constructor(clock: Clock, log: Log, learn: Scripts['learn'] = () => Promise.resolve()) {
    this.learn = learn;
    this.slow = new SlowScripts(clock);
    this.clock = clock;
    this.log = log;
    this.libraries = new Libraries(this);
  }

  forgetAll(): void {
    this.known.clear();
    this.queued.clear();
    this.compiled.clear();
  }

  close(): void {
    this.slow.close();
  }
}
