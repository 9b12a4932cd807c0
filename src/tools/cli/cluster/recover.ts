// `kvorum recover` makes membership changes possible again in a cluster that has lost a majority of
// its voters.

import type { Command } from 'commander';
import type { TopologyReport } from '../../../cluster/node/control/members/member-changes.ts';
import { type HttpFlags, queryOf, sendJson } from '../../admin/http-request.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { printOutput } from '../terminal/output.ts';

const HELP = `
Examples:
  $ kvorum recover --lost n1,n2 --force
  n3 decides about the members from now on
  $ kvorum recover
  n1, n2, n3 decide about the members from now on

First run kvorum status on the other nodes: to a node that is cut off, healthy nodes look dead.
Use it when kvorum leave --lost reports too few voters, so that no node can join or leave.
Keys with enough replicas left stay available; the rest return after recovery. Writes that only
the lost nodes had are gone. These nodes must never come back: they would be a cluster of their own.
Name every node that does not respond, in --lost or in --stopped.
Without --lost, it recovers voters that restarted with empty disks and so lost their vote.
A data center that has fewer nodes left than copies keeps one copy for each. To give up a whole
data center, use kvorum data-center remove NAME --lost.
If keys would keep fewer copies than configured, or the other disks have no room for the data,
the request is rejected unless --force is set.
KVORUM_URL is the default for --url.`;

interface RecoverFlags extends HttpFlags {
  readonly lost?: string;
  readonly stopped?: string;
  readonly discard?: string;
  readonly force?: boolean;
}

const TIMEOUT = '15s';

export function defineRecover(command: Command): void {
  addHttpOptions(command, TIMEOUT)
    .option('--lost <names>', 'the nodes that are permanently dead: n1,n2')
    .option('--stopped <names>', 'further nodes that are certainly stopped, and will return')
    .option('--discard <keyspaces>', 'keyspaces that lose all keys with a data center: a,b')
    .option('--force', 'proceed even if keys lose some or all replicas, or disks lack room')
    .addHelpText('after', HELP)
    .action(async (flags: RecoverFlags) => {
      const { discard, force, lost, stopped } = flags;
      const query = queryOf({ lost, stopped, discard, force });
      const topology = await sendJson<TopologyReport>(flags, 'POST', `/v1/recovery${query}`);
      printOutput(flags, topology, formatOutcome);
    });
}

function formatOutcome({ voters }: TopologyReport): string {
  const decide = voters.length === 1 ? 'decides' : 'decide';
  return `${voters.join(', ')} ${decide} about the members from now on`;
}
