// The subcommands of `kvorum dev`, which send requests to a running development cluster.

import type { Command } from 'commander';
import { badOption, hasCode } from '../../../base/errors.ts';
import type { DevNodeReport, DevResponse } from '../../../server/api/dev.ts';
import { requestJson } from '../../admin/http-request.ts';
import { NodeError } from '../../admin/node-refusal.ts';
import { type Column, printOutput, textTable } from '../terminal/output.ts';
import { notRunningError, readControlUrl } from './control-server.ts';

/** The cluster gives up earlier, and says why. */
const TIMEOUT_MS = 300_000;

const SUMMARIES = {
  status: 'show the nodes of the running cluster and their faults',
  'kill <node>': 'end a node with SIGKILL',
  'restart <node>': 'start a node again with its data',
  'pause <node>': 'freeze a node with SIGSTOP',
  'resume <node>': 'let a paused node continue',
  'isolate <node>': 'cut a node off from the other nodes',
  'partition <groups...>': 'split the network into groups: n1,n2 n3',
  'delay <node> <ms>': 'delay the messages between a node and the other nodes',
  heal: 'end all partitions and delays',
  'add-node': 'start another node, and wait until it has its keys',
  flush: 'delete the keys of all keyspaces',
};

const COLUMNS: readonly Column<DevNodeReport>[] = [
  { title: 'Node', text: ({ name }) => name },
  { title: 'Redis protocol', text: ({ clientAddress }) => clientAddress },
  { title: 'State', text: ({ state }) => state },
  { title: 'Cut off from', text: ({ cutOffFrom }) => cutOffFrom.join(', ') || '–' },
  { title: 'Delay', text: ({ delayMs }) => (delayMs === 0 ? '–' : `${delayMs} ms`) },
];

export function addFaultCommands(dev: Command): void {
  for (const [usage, summary] of Object.entries(SUMMARIES)) {
    const command = dev.command(usage).description(summary);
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

/** The cluster validates the request, so an invalid delay is passed on as text. */
function buildRequest(command: Command): object {
  const action = command.name();
  const { args } = command;
  if (action === 'partition') return { action, groups: args.map((group) => group.split(',')) };
  const [node, delay] = args;
  return {
    action,
    node,
    ms: delay && /^\d+(ms)?$/.test(delay) ? Number.parseInt(delay, 10) : delay,
  };
}
