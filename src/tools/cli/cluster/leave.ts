// `kvorum leave` removes a node from its cluster. Its slots migrate to the other nodes, after which
// it may be stopped.

import type { Command } from 'commander';
import { machineOf } from '../../../base/process-names.ts';
import type { TopologyReport } from '../../../cluster/node/control/members/member-changes.ts';
import type { MemberReport } from '../../../cluster/node/status.ts';
import { memberPath, queryOf, sendJson } from '../../admin/http-request.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { printOutput } from '../terminal/output.ts';
import { adaptCommands } from '../terminal/suggested-commands.ts';
import {
  addWaitOptions,
  CHANGE_TIMEOUT,
  type WaitFlags,
  waitForMigration,
} from './migration-wait.ts';

const HELP = `
Examples:
  $ kvorum leave n4 --wait
  6144 of 12288 slots moved, 1.6 GB copied, 1.1 GB left, 96 MB/s, 12 s left
  n4 has left, and may stop
  $ kvorum leave n3 --lost           n3 is dead, and will not come back

Without --wait the migration continues in the background; kvorum status shows its progress.
A node with several processes leaves with all of them.
With --lost the node must be down: data that only it held is lost, and its name is retired.
If keys would keep fewer copies than configured, or the other disks have no room for the data,
the request is rejected unless --force is set. kvorum plan --remove shows the disks.
KVORUM_URL is the default for --url.`;

interface LeaveFlags extends WaitFlags {
  readonly lost?: boolean;
  readonly force?: boolean;
}

export function defineLeave(command: Command): void {
  addWaitOptions(addHttpOptions(command, CHANGE_TIMEOUT))
    .argument('<node>', 'node name, as shown by kvorum status')
    .option('--lost', 'the node is permanently dead: stop waiting for it')
    .option('--force', 'proceed even if keys lose some or all replicas, or disks lack room')
    .addHelpText('after', HELP)
    .action(async (name: string, flags: LeaveFlags) => {
      const query = queryOf({ lost: flags.lost, force: flags.force });
      const path = `${memberPath(name)}${query}`;
      let topology = await sendJson<TopologyReport>(flags, 'DELETE', path);
      const isFinished = (each: TopologyReport) => {
        return findProcesses(name, each).every((member) => isRemovalFinished(member, each));
      };
      if (flags.wait) topology = await waitForMigration(flags, topology, isFinished);
      printOutput(flags, topology, () => formatOutcome(name, topology));
    });
}

/**
 * Returns whether the removal has finished. For a lost node this includes the migration of its
 * slots to other nodes.
 */
function isRemovalFinished({ state, slots }: MemberReport, { moves }: TopologyReport): boolean {
  return state === 'gone' || (state === 'lost' && slots === 0 && moves === undefined);
}

function formatOutcome(name: string, topology: TopologyReport): string {
  const states = findProcesses(name, topology).map(({ state }) => state);
  if (states.every((state) => state === 'gone')) return `${name} has left, and may stop`;
  if (states.includes('lost')) return `${name} is lost: the other nodes re-replicate its data`;
  return adaptCommands(`${name} is leaving: it may stop once kvorum status no longer lists it`);
}

function findProcesses(name: string, { members }: TopologyReport): MemberReport[] {
  return members.filter((member) => machineOf(member.name) === name);
}
