// `kvorum repair` makes a node compare its slots with all other replicas now instead of in the
// background.

import type { Command } from 'commander';
import { fetchJson, postJson } from '../admin/http-request.ts';
import { formatByteSize } from '../base/size-text.ts';
import type { NamedRepair } from '../node/store.ts';
import { EXIT } from './exit-code.ts';
import { addHttpOptions } from './http-options.ts';
import { addWaitOptions, beginWait, type WaitFlags } from './migration-wait.ts';
import { printData, printJson, printNote } from './output.ts';

const HELP = `
Examples:
  $ kvorum repair --wait
  repair 1: 32768 of 32768 slots compared, 12 keys (1.4 kB) repaired, in 1.2 s
  $ kvorum repair --slots 0-1023 --keyspace default
  repair 2: 0 of 2048 slots compared, 0 keys (0 B) repaired, in 0.0 s

Repairs the slots of the node at --url. Each slot is compared with each of its other replicas,
and is counted once per replica. Without --wait the repair continues in the background.
Exit code 3 when a node could not be compared, 0 otherwise.
KVORUM_URL is the default for --url.`;

interface RepairFlags extends WaitFlags {
  readonly slots?: string;
  readonly keyspace?: string;
}

/** Interval between progress messages. */
const PROGRESS_PERIOD_MS = 2_000;

export function defineRepair(command: Command): void {
  addWaitOptions(addHttpOptions(command), 'wait until the repair has finished, showing progress')
    .option('--slots <first-last>', 'repair only these slots (default: all)')
    .option('--keyspace <name>', 'name or number of one keyspace (default: all)')
    .addHelpText('after', HELP)
    .action(async (flags: RepairFlags) => {
      const { slots, keyspace } = flags;
      const query = new URLSearchParams({ ...(slots && { slots }), ...(keyspace && { keyspace }) });
      let repair = (await postJson(flags, `/v1/repairs?${query}`)) as NamedRepair;
      if (flags.wait) repair = await waitForRepair(flags, repair);
      if (flags.json) printJson(repair);
      else printData(`${formatRepair(repair)}\n`);
      if (!repair.isRunning && repair.missed.length > 0) process.exitCode = EXIT.unhealthy;
    });
}

async function waitForRepair(flags: RepairFlags, initial: NamedRepair): Promise<NamedRepair> {
  let repair = initial;
  let printedMs = 0;
  const pause = beginWait(flags);
  while (repair.isRunning) {
    await pause(formatRepair(repair));
    repair = (await fetchJson(flags, `/v1/repairs/${initial.id}`)) as NamedRepair;
    if (flags.json || !repair.isRunning || repair.tookMs - printedMs < PROGRESS_PERIOD_MS) continue;
    printedMs = repair.tookMs;
    printNote(formatRepair(repair));
  }
  return repair;
}

function formatRepair(repair: NamedRepair): string {
  const { id, slotsDone, slotsTotal, keys, bytes, tookMs, leftMs, missed } = repair;
  const slots = `${slotsDone} of ${slotsTotal} slots compared`;
  const repaired = `${keys} keys (${formatByteSize(bytes)}) repaired`;
  const left = leftMs === undefined ? '' : `, ${seconds(leftMs)} left`;
  const incomplete = missed.length === 0 ? '' : `; not fully compared: ${missed.join(', ')}`;
  return `repair ${id}: ${slots}, ${repaired}, in ${seconds(tookMs)}${left}${incomplete}`;
}

function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}
