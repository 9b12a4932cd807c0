// Judges a disk by its work: whether writes end, whether a periodic probe succeeds, and whether
// reads fail. Every finding ends by itself when the disk works again.
//
// The monitor looks at the commit log once a second, so a write costs nothing more. It counts the
// time that a write has taken from look to look, and only up to LOOK_GAP_MS_MAX for each. A pause
// of the process is therefore not taken for a pause of the disk.

import { type KvorumError, messageOf } from '../../../base/errors.ts';
import type { Host, Timer } from '../../../base/host/host.ts';
import { type DiskFault, faultOf, faultRefusal } from '../disk-fault.ts';
import { DiskProbe } from './disk-probe.ts';

/** What the monitor sees of the commit log. */
export interface MonitoredLog {
  /** The number of writes that have ended, whether or not they succeeded. */
  readonly writesEnded: number;
  /** The size of the write in progress; 0 if there is none. */
  readonly writingBytes: number;
  readonly currentSegmentName: string;
}

export interface DiskMonitorDependencies {
  readonly host: Pick<Host, 'clock' | 'disk' | 'log'>;
  readonly log: MonitoredLog;
  /** Called when a probe succeeds after the probes had shown a fault. */
  readonly onRepaired: () => void;
}

const LOOK_INTERVAL_MS = 1_000;
/** The longest gap between two checks when the timer (Clock.about()) fires on time. */
const LOOK_GAP_MS_MAX = 1.5 * LOOK_INTERVAL_MS;
const PROBE_INTERVAL_MS = 5_000;
/** A disk is frozen if a small write takes this long, which is longer than a request may take. */
const FROZEN_AFTER_MS = 5_000;
/** A large write gets the additional time that it takes at this rate, 1 MB per second. */
const SLOWEST_BYTES_PER_MS = 1_000;
/** Number of consecutive failed probes after which a disk fault is reported. */
const FAILED_PROBES_MIN = 2;
/** Reads are failing while FAILED_READS_MIN of them have failed within this time. */
const READ_WINDOW_MS = 10_000;
const FAILED_READS_MIN = 3;

export class DiskMonitor {
  readonly #dependencies: DiskMonitorDependencies;
  readonly #probe: DiskProbe;
  #timer: Timer | undefined;
  #lookedAtMs: number;
  #writesEnded = 0;
  /** For how long the log's write has been seen in progress; undefined if it has not been seen. */
  #writingForMs: number | undefined;
  /** The probe in progress; never rejects. */
  #probing: Promise<void> | undefined;
  /** For how long neither a step of the probe in progress nor a write of the log has ended. */
  #probingForMs = 0;
  #probeDueMs: number;
  #failedProbes = 0;
  #probeError: unknown;
  /** The times of the last FAILED_READS_MIN failed reads, oldest first. */
  #failedReadsAtMs: readonly number[] = [];
  #finding: Finding | undefined;

  constructor(parts: DiskMonitorDependencies) {
    const { clock, disk } = parts.host;
    this.#dependencies = parts;
    // Each step of a probe waits for a turn of the event loop, which takes long on a busy node.
    const onProgress = () => {
      this.#probingForMs = 0;
    };
    this.#probe = new DiskProbe(disk, () => parts.log.currentSegmentName, onProgress);
    this.#lookedAtMs = clock.monotonicMs();
    this.#probeDueMs = this.#lookedAtMs + PROBE_INTERVAL_MS;
    this.#timer = clock.about(LOOK_INTERVAL_MS, this.#look);
  }

  get fault(): DiskFault | undefined {
    return this.#finding?.fault;
  }

  /** The error for all writes while the disk cannot make them durable. */
  get refusal(): KvorumError | undefined {
    return this.#finding?.refusal;
  }

  noteFailedRead(): void {
    const nowMs = this.#dependencies.host.clock.monotonicMs();
    this.#failedReadsAtMs = [...this.#failedReadsAtMs, nowMs].slice(-FAILED_READS_MIN);
  }

  async stop(): Promise<void> {
    this.#timer?.cancel();
    await this.#probing;
    await this.#probe.close();
  }

  readonly #look = (): void => {
    const { clock } = this.#dependencies.host;
    const nowMs = clock.monotonicMs();
    this.#countWaits(Math.min(nowMs - this.#lookedAtMs, LOOK_GAP_MS_MAX));
    this.#lookedAtMs = nowMs;
    // A probe beside a write that hangs would only occupy another thread of the pool.
    const isWriteLate = (this.#writingForMs ?? 0) > 0;
    if (nowMs >= this.#probeDueMs && !isWriteLate) this.#probing ??= this.#runProbe();
    this.#judge();
    this.#timer = clock.about(LOOK_INTERVAL_MS, this.#look);
  };

  #countWaits(passedMs: number): void {
    const { writesEnded, writingBytes } = this.#dependencies.log;
    const hasWriteEnded = writesEnded !== this.#writesEnded;
    this.#writesEnded = writesEnded;
    if (writingBytes === 0) this.#writingForMs = undefined;
    else if (hasWriteEnded || this.#writingForMs === undefined) this.#writingForMs = 0;
    else this.#writingForMs += passedMs;
    if (this.#probing === undefined || hasWriteEnded) this.#probingForMs = 0;
    else this.#probingForMs += passedMs;
  }

  async #runProbe(): Promise<void> {
    const { host, onRepaired } = this.#dependencies;
    const startMs = host.clock.monotonicMs();
    try {
      await this.#probe.run();
      if (this.#failedProbes >= FAILED_PROBES_MIN) onRepaired();
      this.#failedProbes = 0;
      this.#probeDueMs = startMs + PROBE_INTERVAL_MS - LOOK_INTERVAL_MS / 2;
    } catch (error) {
      this.#failedProbes += 1;
      this.#probeError = error;
    }
    this.#probing = undefined;
    this.#probingForMs = 0;
    this.#judge();
  }

  #judge(): void {
    const before = this.#finding;
    const finding = this.#findFault();
    this.#finding = finding;
    if (finding?.fault === before?.fault) return;
    const { log } = this.#dependencies.host;
    if (finding === undefined) log.info('disk-fault-ended', { fault: before?.fault });
    else log.error('disk-fault', { fault: finding.fault, why: finding.why });
  }

  #findFault(): Finding | undefined {
    const allowedMs = FROZEN_AFTER_MS + this.#dependencies.log.writingBytes / SLOWEST_BYTES_PER_MS;
    if ((this.#writingForMs ?? 0) >= allowedMs || this.#probingForMs >= allowedMs) return FROZEN;
    if (this.#failedProbes >= FAILED_PROBES_MIN) return findingOfProbe(this.#probeError);
    const failedReadsAtMs = this.#failedReadsAtMs;
    if (failedReadsAtMs.length < FAILED_READS_MIN) return undefined;
    const areRecent = this.#lookedAtMs - (failedReadsAtMs[0] as number) < READ_WINDOW_MS;
    return areRecent ? FAILING_READS : undefined;
  }
}

interface Finding {
  readonly fault: DiskFault;
  readonly why: string;
  /** The error for all writes, if the fault prevents them. */
  readonly refusal?: KvorumError;
}

const FROZEN: Finding = {
  fault: 'frozen',
  why: `a write has not ended within ${FROZEN_AFTER_MS / 1_000} s`,
  refusal: faultRefusal('frozen'),
};
const FAILING_READS: Finding = { fault: 'failing', why: 'several reads have failed' };

function findingOfProbe(error: unknown): Finding {
  const fault = faultOf(error);
  const why = messageOf(error);
  // The log may still have the space and the descriptors that the probe lacks.
  if (fault === 'full' || fault === 'no-descriptors') return { fault, why };
  return { fault, why, refusal: faultRefusal(fault) };
}
