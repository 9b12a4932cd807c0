// `kvorum repair` makes a node compare its slots with all other replicas now instead of in the
// background.

import type { Command } from 'commander';
import { hasCode } from '../../../base/errors.ts';
import { reachableAddress } from '../../../base/ids.ts';
import { isSameMachine } from '../../../base/process-names.ts';
import { formatByteSize } from '../../../base/size-text.ts';
import type { NamedRepair } from '../../../dynamo/replication/repair/repair-scheduler.ts';
import type { StatusPage } from '../../../server/http/admin/status-routes.ts';
import { requireCluster } from '../../admin/cluster-check.ts';
import { fetchJson, resolveHttpUrl, sendJson } from '../../admin/http-request.ts';
import { addressOf, tlsFor, withProtocol } from '../../admin/node-urls.ts';
import { parseTimeoutMs } from '../../config/node-setting.ts';
import { EXIT } from '../terminal/exit-code.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { printOutput } from '../terminal/output.ts';
import { compareNames } from './member-table.ts';
import { addWaitOptions, pollWithProgress, type WaitFlags } from './migration-wait.ts';

const HELP = `
Examples:
  $ kvorum repair --wait
  repair 1: 32768 of 32768 slots compared, 12 keys (1.4 kB) repaired, in 1.2 s
  $ kvorum repair --slots 0-1023 --keyspace default
  repair 2: 0 of 2048 slots compared, 0 keys (0 B) repaired, in 0.0 s

Repairs the slots of the node at --url. Each slot is compared with each of its other replicas,
and is counted once per replica. Without --wait the repair continues in the background.
A machine with several processes gets one repair, and one line of output, for each of them.
Exit code 3 when a node could not be compared, 0 otherwise.
KVORUM_URL is the default for --url.`;

interface RepairFlags extends WaitFlags {
  readonly slots?: string;
  readonly keyspace?: string;
}

export function defineRepair(command: Command): void {
  addWaitOptions(addHttpOptions(command), 'wait until the repair has finished, showing progress')
    .option('--slots <first-last>', 'repair only these slots (default: all)')
    .option('--keyspace <name>', 'name or number of one keyspace (default: all)')
    .addHelpText('after', HELP)
    .action(async (flags: RepairFlags) => {
      const { slots, keyspace } = flags;
      const query = new URLSearchParams({ ...(slots && { slots }), ...(keyspace && { keyspace }) });
      for (const { label, url } of await listProcesses(flags)) {
        // No other node knows this repair.
        const node = { ...flags, url, nodeUrls: undefined };
        let repair = await sendJson<NamedRepair>(node, 'POST', `/v1/repairs?${query}`);
        if (flags.wait) repair = await waitForRepair(node, repair);
        printOutput(flags, repair, (each) => `${label}${formatRepair(each)}`);
        if (!repair.isRunning && repair.missed.length > 0) process.exitCode = EXIT.unhealthy;
      }
    });
}

/** Returns the URL of each process of the machine at --url, and the label of its output. */
async function listProcesses(flags: RepairFlags): Promise<{ label: string; url: string }[]> {
  const status = await fetchJson<StatusPage>(flags, '/v1/status').catch((error) => {
    // A user may have the right to repair without the right to read the status.
    if (hasCode(error, 'NOT_PERMITTED')) return undefined;
    throw error;
  });
  const processes = status?.members.filter((member) => isSameMachine(member, status.self)) ?? [];
  if (processes.length <= 1) return [{ label: '', url: flags.url }];
  const given = await resolveHttpUrl(flags);
  const options = { timeoutMs: parseTimeoutMs(flags.timeout), tls: await tlsFor(given) };
  const sorted = processes.toSorted((a, b) => compareNames(a.name, b.name));
  const targets = sorted.map(async ({ httpAddress, name }) => {
    const address = reachableAddress(httpAddress, addressOf(given));
    await requireCluster(address, status?.clusterUuid, options);
    return { label: `${name}: `, url: withProtocol(given, 'http', address).href };
  });
  return await Promise.all(targets);
}

function waitForRepair(flags: RepairFlags, initial: NamedRepair): Promise<NamedRepair> {
  return pollWithProgress(flags, initial, {
    fetch: () => fetchJson<NamedRepair>(flags, `/v1/repairs/${initial.id}`),
    isFinished: ({ isRunning }) => !isRunning,
    describe: (repair) => (repair.isRunning ? formatRepair(repair) : undefined),
  });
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
