// The options of the commands that use the HTTP API.

import { type Command, Option } from 'commander';
import { withoutLogin } from '../admin/login.ts';
import { httpUrl } from '../admin/node-urls.ts';
import { addCaOption } from '../admin/trusted-certificates.ts';

export function addHttpOptions(command: Command, timeout = '5s'): Command {
  const url = httpUrl(process.env);
  const option = new Option('--url <url>', 'the HTTP address of any node');
  return addCaOption(command)
    .addOption(option.default(url, JSON.stringify(withoutLogin(url))))
    .option('--timeout <duration>', 'how long to wait for a response', timeout)
    .option('--json', 'print JSON');
}
