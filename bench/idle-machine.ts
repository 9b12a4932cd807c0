// Decides whether the machine is idle enough for figures that will be published. The load average
// shows the last minute, and a sample of the processors shows work that has only just begun.

import { cpus, loadavg } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';

/** The services of an idle machine use a few percent. */
const BUSY_SHARE_MAX = 0.15;
const LOAD_PER_PROCESSOR_MAX = 0.5;
const SAMPLE_MS = 1_000;

export interface MachineLoad {
  readonly processors: number;
  readonly loadAverage: number;
  /** The share of all processors' time that was in use during the sample. */
  readonly busyShare: number;
}

export async function measureMachineLoad(): Promise<MachineLoad> {
  const loadAverage = loadavg()[0] as number;
  const before = sumProcessorTimes();
  await sleep(SAMPLE_MS);
  const after = sumProcessorTimes();
  const busyShare = 1 - (after.idleMs - before.idleMs) / (after.totalMs - before.totalMs);
  return { processors: cpus().length, loadAverage, busyShare };
}

/** Returns why the machine counts as busy, or undefined if it is idle. */
export function explainBusyMachine(load: MachineLoad): string | undefined {
  const { processors, loadAverage, busyShare } = load;
  if (busyShare > BUSY_SHARE_MAX) {
    return `other programs use ${Math.round(100 * busyShare)} % of its processors`;
  }
  const loadMax = processors * LOAD_PER_PROCESSOR_MAX;
  if (loadAverage > loadMax) {
    return `its load average is ${loadAverage.toFixed(2)}, which is above ${loadMax}`;
  }
  return undefined;
}

function sumProcessorTimes() {
  let idleMs = 0;
  let totalMs = 0;
  for (const { times } of cpus()) {
    idleMs += times.idle;
    totalMs += times.user + times.nice + times.sys + times.irq + times.idle;
  }
  return { idleMs, totalMs };
}
