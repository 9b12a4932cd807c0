// `kvorum safe-to-stop` reports whether a node may be restarted now, or waits until it may. It is
// meant for scripts.

import type { Command } from 'commander';
import type { StopAdvice } from '../../../cluster/node/control/members/stop-advice.ts';
import { fetchJson, memberPath, queryOf } from '../../admin/http-request.ts';
import { EXIT } from '../terminal/exit-code.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { printNote, printOutput } from '../terminal/output.ts';
import { addWaitOptions, beginWait, type WaitFlags } from './migration-wait.ts';

const HELP = `
Examples:
  $ kvorum safe-to-stop n2
  n2 may stop
  $ kvorum safe-to-stop n2           while n3 is down
  n2 must stay: without it some keys have too few replicas for reads or writes; down or full: n3
  $ kvorum safe-to-stop n2 --wait && systemctl restart kvorum

A node may stop when all keys can be read and written without it, most voters are left, no copies
are being rebuilt, and no slots are migrating. If all other nodes are up, no hints may be pending.
A node with a full or unusable disk, with damage or with a broken link does not count as a copy.
Exit code 0 if so, otherwise 1, 2 if there is no such node, and 124 after --wait-timeout.
The processes of a machine are judged together.
A node that may stop counts as down for other such requests, until it has restarted or for 60
seconds. So scripts on several machines cannot stop too many nodes at once.
KVORUM_URL is the default for --url.`;

interface StopFlags extends WaitFlags {
  readonly dryRun?: boolean;
}

export function defineSafeToStop(command: Command): void {
  addWaitOptions(addHttpOptions(command), 'wait until the node may stop, and show what blocks it')
    .argument('<node>', 'node name, as shown by kvorum status')
    .option(
      '--dry-run',
      'only check, without reserving the stop: other nodes may get the same approval',
    )
    .addHelpText('after', HELP)
    .action(async (name: string, flags: StopFlags) => {
      const query = queryOf({ dryRun: flags.dryRun });
      const path = `${memberPath(name)}/safe-to-stop${query}`;
      const fetchAdvice = async () => await fetchJson<StopAdvice>(flags, path);
      const formatAdvice = ({ why }: StopAdvice) => {
        return why === undefined ? `${name} may stop` : `${name} must stay: ${why}`;
      };
      let advice = await fetchAdvice();
      let lastPrinted = '';
      const pause = beginWait(flags);
      while (flags.wait && !advice.isSafe) {
        if (!flags.json && formatAdvice(advice) !== lastPrinted)
          printNote((lastPrinted = formatAdvice(advice)));
        await pause(formatAdvice(advice));
        advice = await fetchAdvice();
      }
      printOutput(flags, advice, formatAdvice);
      if (!advice.isSafe) process.exitCode = EXIT.failed;
    });
}
