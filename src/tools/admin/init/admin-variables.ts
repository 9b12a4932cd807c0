// Generates admin.env, whose variables point the command line at the cluster.

import { resolve } from 'node:path';
import { asShellWord } from '../../../cluster/node/conditions/shell-word.ts';
import { FILES, type Inventory, listMembers } from './cluster-directory.ts';

const URL_LINE = /^export KVORUM_URL=.*$/m;
const ADDRESSES_LINE = /^export KVORUM_ADDRESSES=.*$/m;

/**
 * Returns the text of admin.env. It names the file of the password, because a node in the same
 * shell refuses KVORUM_PASSWORD.
 */
export function formatVariables(out: string, inventory: Inventory): string {
  const lines = [
    formatUrl(listMembers(inventory)[0]?.listen),
    formatAddresses(inventory),
    formatLine('KVORUM_CA', resolve(out, FILES.authority)),
    formatLine('KVORUM_PASSWORD_FILE', resolve(out, FILES.password)),
  ];
  return `${lines.join('\n')}\n`;
}

/** Returns the file with the current members. All that the operator has written is kept. */
export function updateVariables(text: string, inventory: Inventory): string {
  const members = listMembers(inventory).map(({ listen }) => listen);
  const former = inventory.nodes.filter(({ listen }) => !members.includes(listen));
  const withUrl = text.replace(URL_LINE, (line) => {
    return former.some(({ listen }) => line === formatUrl(listen)) ? formatUrl(members[0]) : line;
  });
  const addresses = formatAddresses(inventory);
  if (ADDRESSES_LINE.test(withUrl)) return withUrl.replace(ADDRESSES_LINE, () => addresses);
  return withUrl.replace(URL_LINE, (line) => `${line}\n${addresses}`);
}

function formatUrl(address: string | undefined): string {
  return formatLine('KVORUM_URL', `rediss://${address}`);
}

function formatAddresses(inventory: Inventory): string {
  const addresses = listMembers(inventory).map(({ listen }) => listen);
  return formatLine('KVORUM_ADDRESSES', addresses.join());
}

function formatLine(name: string, value: string): string {
  return `export ${name}=${asShellWord(value)}`;
}
