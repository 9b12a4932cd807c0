// One simulated server: a disk and a hardware clock that survive crashes, and the current process
// run of its node. A test boots the machine, starts a node on the returned host, and crashes the
// machine.

import { assert } from '../../src/base/assert.ts';
import type { Host, Log, LogFields } from '../../src/base/host/host.ts';
import { runJob as compaction } from '../../src/cluster/node/expiry/filtered-compaction.ts';
import { runJob as flush } from '../../src/cluster/node/expiry/filtered-flush.ts';
import { runJob as load } from '../../src/cluster/node/expiry/filtered-load.ts';
import { runJob as transfer } from '../../src/cluster/node/expiry/filtered-transfer.ts';
import { runJob as merge } from '../../src/dynamo/merge/merge-job.ts';
import { runJob as scrub } from '../../src/parts/storage/scrub/scrub-job.ts';
import { watchLog } from '../../test/support/internal-errors/internal-errors.ts';
import type { PausedInput } from './paused-input.ts';
import { SimClock, SimQuartz } from './sim-clock.ts';
import { SimDirectory } from './sim-directory.ts';
import { SimDisk } from './sim-disk.ts';
import type { SimEvents } from './sim-events.ts';
import { type JobBodies, SimJobs } from './sim-jobs.ts';
import type { SimNetwork } from './sim-network.ts';
import { SimProcess } from './sim-process.ts';
import { SimProcessor } from './sim-processor.ts';
import type { SimRandom } from './sim-random.ts';

export interface MachineDependencies {
  readonly events: SimEvents;
  readonly network: SimNetwork;
  readonly random: SimRandom;
  readonly log: (line: LogLine) => void;
}

export interface LogLine {
  readonly atMs: number;
  readonly node: string;
  readonly level: 'info' | 'warn' | 'error';
  readonly event: string;
  readonly fields: LogFields;
}

/** The background jobs of a node. The real host uses `FILTERED_JOBS`. */
const JOB_BODIES: JobBodies = {
  flush,
  scrub,
  compaction,
  send: transfer,
  receive: transfer,
  load,
  build: load,
};

/**
 * Only the built-in merge functions are available, because user modules would be loaded from the
 * real file system.
 */
const USER_MODULE_BODIES: JobBodies = { merge };

export class SimMachine {
  readonly name: string;
  /** The machine's disk, which survives crashes. Tests inject disk faults here. */
  readonly directory: SimDirectory;
  /** The machine's hardware clock, which survives crashes. Tests set skew, drift and jumps here. */
  readonly quartz: SimQuartz;
  /** Tests make computation take time here. */
  readonly processor: SimProcessor;
  readonly #dependencies: MachineDependencies;
  #process: SimProcess | undefined;
  #bootCount = 0;

  constructor(name: string, dependencies: MachineDependencies) {
    this.name = name;
    this.#dependencies = dependencies;
    this.directory = new SimDirectory(dependencies.random.fork('disk'));
    this.quartz = new SimQuartz(dependencies.events);
    this.processor = new SimProcessor(dependencies.events);
  }

  get isUp(): boolean {
    return this.#process !== undefined;
  }

  get isPaused(): boolean {
    return this.#process?.isPaused ?? false;
  }

  /**
   * Starts a new process run on the machine. The returned host works until `crash()`; the next
   * `boot()` returns a new host.
   */
  boot(bodies = JOB_BODIES): Host {
    assert(this.#process === undefined, `${this.name} is down before it boots`);
    const { events, network, random } = this.#dependencies;
    const life = new SimProcess(this.name, events);
    this.#process = life;
    this.#bootCount += 1;
    events.note(`${this.name} boots`);
    const clock = new SimClock(this.quartz, life, this.processor);
    const disk = new SimDisk(this.directory, life);
    return {
      clock,
      disk,
      jobs: new SimJobs(disk, clock, bodies),
      guests: new SimJobs(disk, clock, USER_MODULE_BODIES),
      network: network.seenBy(life),
      random: random.fork(`life ${this.#bootCount}`),
      log: watchLog(this.name, this.#logOf(life)),
    };
  }

  /**
   * Ends the current process run: none of its callbacks run and none of its promises settle
   * afterwards. Unsynced bytes are kept, lost or corrupted. Does nothing if the machine is down.
   */
  crash(): void {
    const life = this.#process;
    if (life === undefined) return;
    this.#dependencies.events.note(`${this.name} crashes`);
    if (life.pausedInput !== undefined) this.quartz.wake();
    this.#process = undefined;
    life.end();
    this.directory.crash();
    this.#dependencies.network.crash(life);
  }

  /**
   * Pauses the node: frames, timers and disk operations wait until `resume()`, while time passes.
   */
  pause(): void {
    this.#process?.pause();
  }

  /**
   * Pauses the virtual machine until `resume()`. Both its clocks stand still, so the node cannot
   * notice the pause. What is sent to it waits in the hypervisor.
   */
  pauseVm(): void {
    if (this.#process === undefined) return;
    this.#process.pauseVm();
    this.quartz.suspend();
  }

  /** Defined while the virtual machine is paused. */
  get pausedInput(): PausedInput | undefined {
    return this.#process?.pausedInput;
  }

  resume(): void {
    if (this.pausedInput !== undefined) this.quartz.resume();
    this.#process?.resume();
  }

  /** Puts the machine to sleep: its node is paused, and its monotonic clock stands still. */
  suspend(): void {
    this.pause();
    this.quartz.suspend();
  }

  /** Ends a suspension. The wall clock has counted it, so it jumps against the monotonic clock. */
  wake(): void {
    this.quartz.wake();
    this.resume();
  }

  /** Replaces the disk with an empty disk. The machine must be down. */
  wipeDisk(): void {
    assert(this.#process === undefined, `${this.name} is down when its disk is replaced`);
    this.#dependencies.events.note(`${this.name} gets a new disk`);
    this.directory.wipe();
  }

  #logOf(life: SimProcess): Log {
    const write = (level: LogLine['level'], event: string, fields: LogFields = {}) => {
      if (!life.isAlive) return;
      this.#dependencies.log({ atMs: life.nowMs, node: this.name, level, event, fields });
    };
    return {
      info: (event, fields) => write('info', event, fields),
      warn: (event, fields) => write('warn', event, fields),
      error: (event, fields) => write('error', event, fields),
      debug: () => undefined,
    };
  }
}

export function printLogLine({ atMs, event, fields, level, node }: LogLine): void {
  console.log(
    `${atMs.toFixed(1).padStart(10)} ${node} ${level} ${event} ${JSON.stringify(fields)}`,
  );
}
