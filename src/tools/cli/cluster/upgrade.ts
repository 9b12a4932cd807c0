// `kvorum upgrade finish` ends an upgrade that nodes with --hold-upgrade hold open.

import type { Command } from 'commander';
import { formatRelease } from '../../../base/release.ts';
import { type HttpFlags, sendJson } from '../../admin/http-request.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { printOutput } from '../terminal/output.ts';

const HELP = `
Examples:
  $ kvorum upgrade finish
  The cluster has release 0.7.0. No node can go back.

While a node runs with --hold-upgrade, the cluster stores and sends only what the previous release
can read, and kvorum status lists the features that wait. To finish, all nodes must be up with the
new release. The command can be repeated. docs/operating/upgrade.md has the procedure.
KVORUM_URL is the default for --url.`;

export function defineUpgrade(parent: Command): void {
  const command = parent
    .addHelpText('after', HELP)
    .command('finish')
    .description('turn on the features of the new release, and end the way back');
  addHttpOptions(command)
    .addHelpText('after', HELP)
    .action(async (flags: HttpFlags) => {
      const { release } = await sendJson<{ release: number }>(flags, 'POST', '/v1/upgrade/finish');
      printOutput(flags, { release: formatRelease(release) }, (result) => {
        return `The cluster has release ${result.release}. No node can go back.`;
      });
    });
}
