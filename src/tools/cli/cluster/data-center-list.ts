// `kvorum data-center list` shows each data center, as one node sees it.

import type { Command } from 'commander';
import { formatCondition } from '../../../cluster/node/conditions/condition.ts';
import type { StatusPage } from '../../../server/http/admin/status-routes.ts';
import { fetchJson, type HttpFlags } from '../../admin/http-request.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { printOutput } from '../terminal/output.ts';
import { adaptCommands } from '../terminal/suggested-commands.ts';
import { dataCenterLines, listDataCenterRows } from './data-center-table.ts';

const HELP = `
Examples:
  $ kvorum data-center list
  Data center  Nodes up  Copies  Voters  Lag  Serves
  east           3 of 3       3       3  0 s  all commands
  west           2 of 2       2       2  4 s  all commands
    the loss of east would stop collections, JSON, scripts, transactions and queries, and …
    the loss of west would stop nothing
  $ kvorum data-center list --json

"Lag" is the age of the oldest write that has not reached the data center. "Serves" says what its
clients can run. A dash means that the queried node cannot know. --json lists each keyspace.`;

export function defineList(parent: Command): void {
  const command = parent
    .command('list')
    .description('show each data center, its lag, and what its loss would stop');
  addHttpOptions(command)
    .addHelpText('after', HELP)
    .action(async (flags: HttpFlags) => {
      const page = await fetchJson<StatusPage>(flags, '/v1/status');
      printOutput(flags, listDataCenterRows(page), (rows) => {
        return adaptCommands([...dataCenterLines(rows), ...listConditions(page)].join('\n'));
      });
    });
}

function listConditions({ conditions }: StatusPage): string[] {
  return conditions
    .filter(({ kind }) => kind === 'data-center-away' || kind === 'data-center-lag')
    .map(formatCondition);
}
