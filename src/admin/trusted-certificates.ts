// The certificate authorities that the command line trusts. A command talks to one cluster, so all
// its requests use the same authorities: from --ca, from KVORUM_CA, or the defaults of Node.js.

import type { Command } from 'commander';
import { readAuthorities, type TlsPath } from '../host/tls-files.ts';

let file: TlsPath | undefined;
const { KVORUM_CA } = process.env;
if (KVORUM_CA) file = { path: KVORUM_CA, from: 'KVORUM_CA' };

export function addCaOption(command: Command): Command {
  const help = 'PEM file with the certificate authority of the nodes, for https:// and rediss://';
  return command.option('--ca <file>', help, (path: string) => {
    file = { path, from: '--ca' };
    return path;
  });
}

/**
 * Loads the trusted certificate authorities. Resolves with undefined if the defaults of Node.js
 * apply. Rejects with BAD_OPTION.
 */
export async function loadTrustedAuthorities(): Promise<Buffer | undefined> {
  return file && readAuthorities(file);
}
