// The authorities whose certificates the command line accepts. A command talks to one cluster, so
// they are the same for all its requests: those of --ca, of KVORUM_CA, or those that Node.js knows.

import type { Command } from 'commander';
import { readAuthorities, type TlsPath } from '../host/tls-files.ts';

let file: TlsPath | undefined;
const { KVORUM_CA } = process.env;
if (KVORUM_CA) file = { path: KVORUM_CA, from: 'KVORUM_CA' };

export function addCaOption(command: Command): Command {
  const help = 'PEM file with the authority of the nodes, for https:// and rediss://';
  return command.option('--ca <file>', help, (path: string) => {
    file = { path, from: '--ca' };
    return path;
  });
}

/** Undefined for those that Node.js knows. Rejects with BAD_OPTION. */
export async function authorities(): Promise<Buffer | undefined> {
  return file && readAuthorities(file);
}
