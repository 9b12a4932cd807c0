// `kvorum data-center add` gives copies to a data center whose nodes have joined.

import { type Command, Option } from 'commander';
import { badOption } from '../../../base/errors.ts';
import { COPIES_MAX } from '../../../dynamo/protocol/keyspace.ts';
import { addChangeOptions, changeDataCenter, type DataCenterFlags } from './data-center-change.ts';

const HELP = `
Examples:
  $ kvorum start --node-id n4 --dc west --join 10.0.0.1:7001 …      on each new machine
  $ kvorum data-center add west --preset local-quorum --wait
  Data center west (n4, n5, n6):
    default: copies 3, R=2, W=2 -> copies east=3,west=3, R=local-quorum, W=local-quorum
    …
  The data center west is added.
  $ kvorum data-center add north --copies 1 --keyspaces locks --dry-run

The nodes of a new data center stand by until this command. By default each keyspace gets as many
copies there as it has in any other data center, if there are enough hosts. The unnamed databases
follow database 0, and keyspaces that --keyspaces does not name stay where they are.
A data center that was removed or given up is added in the same way, with empty directories; its
nodes may have their former names and addresses. It is safe to repeat the command.`;

interface AddFlags extends DataCenterFlags {
  readonly copies?: number;
  readonly keyspaces?: readonly string[];
  readonly preset?: string;
}

export function defineAdd(parent: Command): void {
  const command = parent.command('add').description('add a data center whose nodes have joined');
  const preset = new Option(
    '--preset <name>',
    'sets R and W, except in linearizable and active-active keyspaces',
  );
  addChangeOptions(command)
    .argument('<name>', 'the name that its nodes have in --dc')
    .option('--copies <n>', 'copies of each key in the data center', parseCopies)
    .option('--keyspaces <names>', 'only these keyspaces get copies: default,locks', parseNames)
    .addOption(preset.choices(['quorum', 'local-quorum', 'each-quorum']))
    .addHelpText('after', HELP)
    .action(add);
}

async function add(name: string, flags: AddFlags): Promise<void> {
  const { copies, keyspaces, preset } = flags;
  await changeDataCenter(
    {
      name,
      method: 'PUT',
      body: { copies, keyspaces, preset },
      judge(states) {
        if (states.includes('joining')) return 'running';
        return states.includes('in') ? 'finished' : 'reverted';
      },
      success: `The data center ${name} is added.`,
    },
    flags,
  );
}

function parseCopies(text: string): number {
  const copies = /^\d+$/.test(text) ? Number(text) : 0;
  if (copies >= 1 && copies <= COPIES_MAX) return copies;
  const fix = `Give the number of copies in the new data center alone, from 1 to ${COPIES_MAX}.`;
  throw badOption(`--copies is "${text}"`, fix);
}

function parseNames(text: string): string[] {
  const names = text.split(',').map((name) => name.trim());
  if (!names.includes('')) return names;
  throw badOption(`--keyspaces is "${text}"`, 'Give names or numbers, as in default,locks.');
}
