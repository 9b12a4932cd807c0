// `kvorum data-center` shows, adds and removes the data centers of a cluster. Each subcommand is in
// a file of its own.

import type { Command } from 'commander';
import { defineAdd } from './data-center-add.ts';
import { defineList } from './data-center-list.ts';
import { defineRemove } from './data-center-remove.ts';

const HELP = `
A node names its data center with --dc. docs/operating/data-centers.md has the procedures.
KVORUM_URL is the default for --url.`;

export function defineDataCenter(command: Command): void {
  command.addHelpText('after', HELP);
  defineList(command);
  defineAdd(command);
  defineRemove(command);
}
