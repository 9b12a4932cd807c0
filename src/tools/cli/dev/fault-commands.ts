// The subcommands of `kvorum dev`, which send requests to a running development cluster.

import type { Command } from 'commander';
import { badOption, hasCode } from '../../../base/errors.ts';
import type { DevNodeReport, DevResponse } from '../../../server/api/dev.ts';
import { requestJson } from '../../admin/http-request.ts';
import { NodeError } from '../../admin/node-refusal.ts';
import { type Column, printOutput, textTable } from '../terminal/output.ts';
import { notRunningError, readControlUrl } from './control-server.ts';
import { readDelayMs } from './dev-request.ts';

/** The cluster gives up earlier, and says why. */
const TIMEOUT_MS = 300_000;

const SUMMARIES = {
  status: 'show the nodes of the running cluster and their faults',
  'kill <name>': 'end a node or a data center with SIGKILL',
  'restart <name>': 'start a node or a data center again with its data',
  'lose <name>': 'end a node or a data center for good, and erase its data',
  'pause <name>': 'freeze a node or a data center with SIGSTOP',
  'resume <name>': 'let a paused node or data center continue',
  'isolate <name>': 'cut a node or a data center off from the other nodes',
  'partition <groups...>': 'split the network into groups: n1,n2 n3',
  'delay <name> <ms>': 'delay the messages between a node or a data center and the other nodes',
  heal: 'end all partitions, and all delays except --delay',
  'add-node [data-center]': 'start another node, and wait until it has its keys',
  flush: 'delete the keys of all keyspaces',
};

const COLUMNS: readonly Column<DevNodeReport>[] = [
  { title: 'Node', text: ({ name, dataCenter }) => [name, dataCenter].join(' ').trimEnd() },
  { title: 'Redis protocol', text: ({ clientAddress }) => clientAddress },
  { title: 'State', text: ({ state }) => state },
  { title: 'Cut off from', text: ({ cutOffFrom }) => cutOffFrom.join(', ') || '–' },
  { title: 'Delay', text: formatDelays },
];

export function addFaultCommands(dev: Command): void {
  for (const [usage, summary] of Object.entries(SUMMARIES)) {
    const command = dev.command(usage).description(summary);
    if (command.name() === 'add-node') command.option('--count <number>', 'number of nodes (1)');
    command
      .option('--data <directory>', 'the --data of the running kvorum dev')
      .option('--json', 'print JSON')
      .action(() => sendRequest(dev, command));
  }
}

/** Commander gives an option that both commands define to `dev`. */
async function sendRequest(dev: Command, command: Command): Promise<void> {
  const { data, json, ...others } = dev.opts();
  const unused = dev.options.find((option) => {
    const name = option.attributeName();
    return name in others && dev.getOptionValueSource(name) === 'cli';
  });
  if (unused !== undefined) {
    const why = `${unused.long} does not apply to kvorum dev ${command.name()}`;
    throw badOption(why, 'Leave it out. --data selects the cluster.');
  }
  const url = readControlUrl(data);
  const call = { url, method: 'POST', timeoutMs: TIMEOUT_MS, body: buildRequest(command) } as const;
  const response = await requestJson<DevResponse>(call).catch((error) => {
    const isGone = hasCode(error, 'UNREACHABLE') && !(error instanceof NodeError);
    throw isGone ? notRunningError(data, error) : error;
  });
  printOutput({ json }, response, ({ nodes }) => textTable(COLUMNS, nodes));
}

function formatDelays({ delayMs, dataCenterDelaysMs }: DevNodeReport): string {
  const own = delayMs === 0 ? [] : [`${delayMs} ms`];
  const far = Object.entries(dataCenterDelaysMs).map(([name, ms]) => `${ms} ms to ${name}`);
  return [...own, ...far].join(', ') || '–';
}

/** The cluster validates the request, so an invalid number is passed on as text. */
function buildRequest(command: Command): object {
  const action = command.name();
  const { args } = command;
  if (action === 'partition') return { action, groups: args.map((group) => group.split(',')) };
  if (action === 'add-node') {
    const { count } = command.opts();
    return { action, dataCenter: args[0], count: /^\d+$/.test(count) ? Number(count) : count };
  }
  const [node, delay] = args;
  return { action, node, ms: readDelayMs(delay) };
}
