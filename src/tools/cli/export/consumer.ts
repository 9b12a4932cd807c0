// `kvorum consumer` lists and removes the consumers of the change feed.

import type { Command } from 'commander';
import { escapeControls } from '../../../base/byte-text.ts';
import type { ConsumerStatus, ConsumersResponse } from '../../../server/api/feed.ts';
import { fetchJson, type HttpFlags, sendJson } from '../../admin/http-request.ts';
import { formatSeconds } from '../../admin/progress.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { type Column, printOutput, textTable } from '../terminal/output.ts';

const HELP = `
Examples:
  $ kvorum consumer list
  $ kvorum consumer remove search-index

A consumer reads the changes of a keyspace: docs/guides/change-feed.md. The nodes remember deleted
keys for it until its lag reaches its retention. A removed consumer must start from a full copy.
KVORUM_URL is the default for --url.`;

const COLUMNS: readonly Column<ConsumerStatus>[] = [
  { title: 'Name', text: ({ name }) => name },
  { title: 'Keyspace', text: ({ keyspace }) => keyspace ?? '(all)' },
  { title: 'User', text: ({ user }) => user },
  { title: 'Lag', align: 'right', text: ({ lagSeconds }) => formatSeconds(lagSeconds) },
  { title: 'Retention', align: 'right', text: (each) => formatSeconds(each.retentionSeconds) },
  { title: 'Backup location', text: ({ location = '' }) => escapeControls(location) },
];

export function defineConsumer(command: Command): void {
  command.addHelpText('after', HELP);
  addHttpOptions(command.command('list'))
    .description('list the consumers with their lag')
    .action(async (flags: HttpFlags) => {
      const { consumers } = await fetchJson<ConsumersResponse>(flags, '/v1/consumers');
      printOutput(flags, consumers, (rows) => {
        return rows.length === 0 ? 'There are no consumers.' : textTable(COLUMNS, rows);
      });
    });
  addHttpOptions(command.command('remove'))
    .description('remove a consumer, whose cursor then expires')
    .argument('<name>', 'the name of the consumer')
    .action(async (name: string, flags: HttpFlags) => {
      await sendJson(flags, 'DELETE', `/v1/consumers/${encodeURIComponent(name)}`);
      printOutput(flags, { removed: name }, () => `Removed the consumer ${name}.`);
    });
}
