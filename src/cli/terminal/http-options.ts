// The options with which commands address a cluster.

import { type Command, Option } from 'commander';
import { defaultUrl, type Protocol } from '../../admin/node-urls.ts';
import { addCaOption } from '../../admin/trusted-certificates.ts';
import { withoutLogin } from '../../client/node-url.ts';

/** Adds --url and --ca to a command that speaks this protocol. */
export function addUrlOption(command: Command, protocol: Protocol): Command {
  const url = defaultUrl(protocol, process.env);
  const keyspace = protocol === 'redis' ? ', with optional /keyspace' : '';
  const option = new Option('--url <url>', `the Redis or HTTP address of any node${keyspace}`);
  return addCaOption(command).addOption(option.default(url, JSON.stringify(withoutLogin(url))));
}

export function addHttpOptions(command: Command, timeout = '5s'): Command {
  return addUrlOption(command, 'http')
    .option('--timeout <duration>', 'how long to wait for a response', timeout)
    .option('--json', 'print JSON');
}
