// `kvorum recover` makes membership changes possible again in a cluster that has lost a majority of
// its voters.

import type { Command } from 'commander';
import { type HttpFlags, postJson, queryOf } from '../admin/http-request.ts';
import type { TopologyReport } from '../node/store.ts';
import { addHttpOptions } from './http-options.ts';
import { printData, printJson } from './output.ts';

const HELP = `
Examples:
  $ kvorum recover --lost n1,n2 --force
  n3 decides about the members from now on
  $ kvorum recover
  n1, n2, n3 decide about the members from now on

It is needed if kvorum leave --lost says that too few voters answer: no node can join or leave then.
Keys with enough copies left are served all the time, the others again after it. Writes that only
the lost nodes had are gone. These nodes must never come back: they would be a cluster of their own.
Without --lost it is for voters that run again with empty disks, and so have no vote.
If keys would keep fewer copies than configured, the node refuses and says so; --force accepts it.
KVORUM_HTTP_URL stands for --url.`;

interface RecoverFlags extends HttpFlags {
  readonly lost?: string;
  readonly force?: boolean;
}

const TIMEOUT = '15s';

export function defineRecover(command: Command): void {
  addHttpOptions(command, TIMEOUT)
    .option('--lost <names>', 'the nodes that are dead for good: n1,n2')
    .option('--force', 'accept that keys keep fewer copies than configured, or none')
    .addHelpText('after', HELP)
    .action(async (flags: RecoverFlags) => {
      const query = queryOf({ lost: flags.lost, force: flags.force });
      const topology = (await postJson(flags, `/v1/recovery${query}`)) as TopologyReport;
      if (flags.json) printJson(topology);
      else printData(`${outcomeText(topology)}\n`);
    });
}

function outcomeText({ voters }: TopologyReport): string {
  const decide = voters.length === 1 ? 'decides' : 'decide';
  return `${voters.join(', ')} ${decide} about the members from now on`;
}
