// `kvorum clone` turns copied data directories into an independent cluster.

import type { Command } from 'commander';
import { DEFAULT_CLUSTER_NAME, parseClusterFlag, parseMembers } from '../../config/member-list.ts';
import { type ClonedDirectory, cloneMachines } from '../../daemon/clone-machine.ts';
import { printOutput } from '../terminal/output.ts';

const HELP = `
Examples:
  On each machine with a copied disk, with the same list:
    $ kvorum clone /var/lib/kvorum --cluster n1=10.9.0.1:7001,n2=10.9.0.2:7001,n3=10.9.0.3:7001

  Two of three disks on one machine:
    $ kvorum clone copy/n1 copy/n2 --cluster n1=127.0.0.1:7101,n2=127.0.0.1:7102

The clone keeps all keys, keyspaces and users, and gets its own UUID, so it and its original refuse
each other. Members that the list leaves out are declared lost in the clone. The directories must
not be in use. This cannot be undone, so never name a directory of the original cluster.
A clone does not start without the original's --password-file and --acl-file, if it has them.

Next: kvorum start --node-id n1 --data DIRECTORY --cluster LIST --password-file FILE`;

interface CloneFlags {
  readonly cluster: string;
  readonly force?: boolean;
  readonly json?: boolean;
}

export function defineClone(command: Command): void {
  command
    .argument('<directories...>', 'copies of the data directories of nodes')
    .requiredOption('--cluster <list>', 'the copied members at their new addresses: n1=host:port,…')
    .option('--force', 'accept that keys are missing because too few disks were copied')
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(async (directories: string[], flags: CloneFlags) => {
      const tables = parseClusterFlag({ value: flags.cluster, from: '--cluster' });
      const machines = parseMembers({ tables, at: () => '--cluster' }, DEFAULT_CLUSTER_NAME);
      const cloned = await cloneMachines(directories, { machines, isForced: flags.force === true });
      printOutput(flags, { cloned }, () => formatResult(cloned, flags.cluster));
    });
}

function formatResult(cloned: readonly ClonedDirectory[], list: string): string {
  const leftOut = cloned[0]?.leftOut ?? [];
  const lines = cloned.map(({ directory, name = 'a node', uuid }) => {
    return `${directory} is ${name} of the new cluster ${uuid}.`;
  });
  if (leftOut.length > 0) lines.push(`Left out, and declared lost: ${leftOut.join(', ')}.`);
  lines.push(`Start all listed nodes with --cluster ${list}, and without --join.`);
  lines.push("Give them the original's --password-file and --acl-file, if it has them.");
  return lines.join('\n');
}
