// `kvorum settings` shows the settings that the cluster keeps, and `kvorum settings set` changes
// them.

import type { Command } from 'commander';
import { badOption } from '../../../base/errors.ts';
import type { SettingsResponse } from '../../../server/api/keyspaces.ts';
import { fetchJson, type HttpFlags, sendJson } from '../../admin/http-request.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { type Column, printOutput, textTable } from '../terminal/output.ts';

const HELP = `
Examples:
  $ kvorum settings
  $ kvorum settings set maxmemory 4gb maxmemory-policy allkeys-lru

A change applies to all nodes, also to those that are down or join later, survives restarts, and
overrides flags and files. CONFIG SET changes the same settings.`;

const PATH = '/v1/settings';

type Setting = SettingsResponse['settings'][number];

const COLUMNS: readonly Column<Setting>[] = [
  { title: 'Setting', text: ({ name }) => name },
  { title: 'Value', text: ({ value }) => value || '""' },
  { title: 'Set by', text: ({ source }) => (source === 'cluster' ? 'command' : 'node') },
  { title: 'Meaning', text: ({ description }) => description },
];

export function defineSettings(command: Command): void {
  command.addHelpText('after', HELP);
  const list = command.command('list', { isDefault: true }).description('show the settings');
  addHttpOptions(list)
    .addHelpText('after', HELP)
    .action(async (flags: HttpFlags) => {
      print((await fetchJson<SettingsResponse>(flags, PATH)).settings, flags);
    });
  addHttpOptions(command.command('set').description('change settings on all nodes'))
    .argument('<pairs...>', 'names and values, alternating')
    .addHelpText('after', HELP)
    .action(async (words: string[], flags: HttpFlags) => {
      if (words.length % 2 === 1) {
        throw badOption(`"${words.at(-1)}" has no value`, 'Write: kvorum settings set NAME VALUE');
      }
      const pairs = words.flatMap((word, at) => (at % 2 === 0 ? [[word, words[at + 1]]] : []));
      const values = Object.fromEntries(pairs);
      const { settings } = await sendJson<SettingsResponse>(flags, 'PATCH', PATH, values);
      print(
        settings.filter(({ name }) => Object.hasOwn(values, name)),
        flags,
      );
    });
}

function print(settings: readonly Setting[], flags: HttpFlags): void {
  printOutput(flags, settings, () => textTable(COLUMNS, settings));
}
