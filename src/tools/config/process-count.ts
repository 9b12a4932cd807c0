// Parses the setting `processes`: how many node processes one `kvorum start` runs.

import { badOption } from '../../base/errors.ts';
import type { Setting } from './node-setting.ts';

const MIB = 1024 * 1024;

/** With more processes, the ports of a machine would come close to the next default port range. */
export const PROCESSES_MAX = 64;
/** The distance between the ports of two processes. It leaves room for nodes at 7002 and so on. */
export const PORT_STEP = 10;
/** Maximum memory that a process uses in addition to `--memory`: see docs/operating/install.md. */
export const PROCESS_OVERHEAD_BYTES = 300 * MIB;
/** Memory of the supervisor, which runs beside two or more processes. */
const SUPERVISOR_BYTES = 80 * MIB;
/** With `auto`, each process gets at least this much for data. With less it would mostly flush. */
const AUTO_MEMORY_BYTES_MIN = 128 * MIB;

export interface Resources {
  /** The cores that this process may use, within the limits of its container. */
  readonly cores: number;
  /** The memory of the machine or container. */
  readonly availableBytes: number;
  /** The setting `memory`; undefined if it is not set. */
  readonly memoryBytes: number | undefined;
}

/**
 * Returns the number of processes. `auto` means one for each core, as far as the memory allows.
 * Throws BAD_OPTION.
 */
export function parseProcessCount({ value, from }: Setting, resources: Resources): number {
  if (value.toLowerCase() === 'auto') return chooseProcessCount(resources);
  const count = Number(value);
  if (/^\d+$/.test(value) && count >= 1 && count <= PROCESSES_MAX) return count;
  const why = `${from} is "${value}", not a number from 1 to ${PROCESSES_MAX}`;
  throw badOption(why, 'Write the number of cores to serve from, or auto.');
}

/** Returns the share of a machine's memory that each of its processes may use in total. */
export function divideMemory(availableBytes: number, { processes }: { processes: number }): number {
  return processes === 1 ? availableBytes : (availableBytes - SUPERVISOR_BYTES) / processes;
}

function chooseProcessCount(resources: Resources): number {
  const { cores, memoryBytes } = resources;
  const availableBytes = resources.availableBytes - SUPERVISOR_BYTES;
  const fitting =
    memoryBytes === undefined
      ? availableBytes / (PROCESS_OVERHEAD_BYTES + AUTO_MEMORY_BYTES_MIN)
      : Math.min(
          (availableBytes - memoryBytes) / PROCESS_OVERHEAD_BYTES,
          memoryBytes / AUTO_MEMORY_BYTES_MIN,
        );
  return Math.max(1, Math.min(cores, Math.floor(fitting), PROCESSES_MAX));
}
