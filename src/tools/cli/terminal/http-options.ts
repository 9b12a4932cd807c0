// The options with which commands address a cluster.

import { type Command, Option } from 'commander';
import { chooseReadyNode, type HttpFlags } from '../../admin/http-request.ts';
import { listNodeUrls } from '../../admin/node-choice.ts';
import { defaultUrl, type Protocol } from '../../admin/node-urls.ts';
import { addCaOption } from '../../admin/trusted-certificates.ts';
import { withoutLogin } from '../../client/node-url.ts';
import { printNote } from './output.ts';

/** Adds --url and --ca to a command that speaks this protocol. */
export function addUrlOption(command: Command, protocol: Protocol): Command {
  const url = defaultUrl(protocol, process.env);
  const keyspace = protocol === 'redis' ? ', with optional /keyspace' : '';
  const option = new Option('--url <url>', `the Redis or HTTP address of any node${keyspace}`);
  return addCaOption(command)
    .addOption(option.default(url, JSON.stringify(withoutLogin(url))))
    .hook('preAction', chooseUrl);
}

/** Replaces the default of --url with a node that works. An explicit --url means that node. */
async function chooseUrl(command: Command): Promise<void> {
  if (command.getOptionValueSource('url') !== 'default') return;
  const { url, timeout, json } = command.opts<HttpFlags>();
  const nodeUrls = listNodeUrls(url, process.env.KVORUM_ADDRESSES);
  if (nodeUrls.length === 1) return;
  // If no node answers, the command reports the failure of the first.
  const chosen = (await chooseReadyNode(nodeUrls, timeout)) ?? url;
  command.setOptionValue('url', chosen).setOptionValue('nodeUrls', nodeUrls);
  if (chosen === url || json) return;
  printNote(`note: ${new URL(url).host} is not ready; using ${new URL(chosen).host}`);
}

export function addHttpOptions(command: Command, timeout = '5s'): Command {
  return addUrlOption(command, 'http')
    .option('--timeout <duration>', 'how long to wait for a response', timeout)
    .option('--json', 'print JSON');
}
