// `kvorum data-center remove` takes a data center out of all keyspaces, and lets its nodes leave.
// With --lost it gives up data centers that will never return (data-center-lost.ts).

import type { Command } from 'commander';
import { badOption } from '../../../base/errors.ts';
import { addChangeOptions, changeDataCenter, type DataCenterFlags } from './data-center-change.ts';
import { giveUpDataCenters, type LostFlags } from './data-center-lost.ts';

const HELP = `
Examples:
  $ kvorum data-center remove west --wait
  Data center west (n4, n5, n6):
    default: copies east=3,west=3, R=4, W=4 -> copies east=3, R=2, W=2
    …
  The data center west is removed, and its nodes may stop.
  $ kvorum data-center remove east --lost               shows what may be lost
  $ kvorum data-center remove east --lost --force       east is dead, and will not come back

First move its clients to another data center. Its nodes hand over every write before they leave,
while the other data centers serve all commands. It is safe to repeat the command, and
kvorum plan --cancel reverts it while slots are migrating.
With --lost its nodes must be down. Writes that only they had are gone, and they are refused if
they return. --wait then also lists the keys that have arrived only in part.`;

interface RemoveFlags extends DataCenterFlags, LostFlags {
  readonly lost?: boolean;
}

export function defineRemove(parent: Command): void {
  addChangeOptions(parent.command('remove').description('remove a data center with its nodes'))
    .argument('<names...>', 'the name of the data center; several with --lost')
    .option('--lost', 'the data center is permanently dead; --force confirms that')
    .option('--discard <keyspaces>', 'with --lost: the keyspaces that may lose all their keys')
    .addHelpText('after', HELP)
    .action(remove);
}

async function remove(names: readonly [string, ...string[]], flags: RemoveFlags): Promise<void> {
  if (flags.lost) return await giveUpDataCenters(names, flags);
  if (flags.discard !== undefined) {
    const fix = 'A running data center loses no keys. To delete some: kvorum keyspace drop NAME';
    throw badOption('--discard needs --lost', fix);
  }
  const [name, ...others] = names;
  if (others.length > 0) {
    throw badOption('only --lost takes several data centers', 'Remove them one after the other.');
  }
  await changeDataCenter(
    {
      name,
      method: 'DELETE',
      judge(states) {
        if (states.includes('leaving')) return 'running';
        return states.includes('in') ? 'reverted' : 'finished';
      },
      success: `The data center ${name} is removed, and its nodes may stop.`,
    },
    flags,
  );
}
