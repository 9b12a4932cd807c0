// The command with which one more machine joins. That machine is like the first live machine.

import type { Member } from '../../api/status.ts';
import { countMachines, listProcesses, machineOf } from './machines.ts';

/** Process k of a machine adds this multiple of k to its ports (config/process-config.ts). */
const PORT_STEP = 10;
/** The default ports for Redis, HTTP and peers, relative to that of `--listen`. */
const PORT_OFFSETS = [0, 1_000, 2_000];
const DEFAULT_DATA_CENTER = 'dc1';
const LOOPBACK = /^(127\.[\d.]+|localhost|\[::1\]):\d+$/;

export interface JoinCommand {
  readonly command: string;
  /** Says where to run the command. */
  readonly note: string;
  /** The node that the command would add. */
  readonly node: { readonly name: string; readonly dataCenter: string };
}

/** What the console knows of the cluster's protection, from its own connection. */
export interface Protection {
  readonly hasTls: boolean;
  readonly hasPassword: boolean;
}

const INIT_NOTE =
  'Run this where kvorum init wrote the directory of the cluster, and follow the steps that it ' +
  'prints. With your own certificates, see kvorum docs scale.';

export function suggestJoinCommand(
  members: readonly Member[],
  protection: Protection,
): JoinCommand {
  const alive = members.filter(({ isAlive, name }) => isAlive && name === machineOf(name));
  const seeds = alive.slice(0, 2).map(({ clientAddress }) => clientAddress);
  const [first = 'HOST:7001'] = seeds;
  const processes = listProcesses(members, alive[0]?.name ?? '').length;
  const port = portOf(first) - (processes > 1 ? PORT_STEP : 0);
  const isLocal = LOOPBACK.test(first);
  const listen = isLocal
    ? first.replace(/\d+$/, String(findFreePort(members, { from: port, processes })))
    : `HOST:${port}`;
  const names = members.map(({ name }) => name);
  let number = countMachines(members) + 1;
  while (names.includes(`n${number}`)) number += 1;
  const node = { name: `n${number}`, dataCenter: alive[0]?.dataCenter ?? DEFAULT_DATA_CENTER };
  const namesDataCenter = node.dataCenter !== DEFAULT_DATA_CENTER;
  if (protection.hasTls) {
    const host = namesDataCenter ? `${listen}@${node.dataCenter}` : listen;
    const command = `npx kvorum init --add ${host} --out cluster`;
    return { command, node, note: isLocal ? INIT_NOTE : `HOST is the new machine. ${INIT_NOTE}` };
  }
  const flags = [
    `--node-id ${node.name} --listen ${listen}`,
    ...(namesDataCenter ? [`--dc ${node.dataCenter}`] : []),
    ...(processes > 1 ? [`--processes ${processes}`] : []),
    `--join ${seeds.join(',')}`,
    ...listAccessFlags(protection, isLocal),
  ];
  const place = isLocal
    ? 'The nodes listen on loopback, so run this on their machine.'
    : 'Run this on the new machine, with its address as HOST.';
  const files = ' Give it the password file of the other nodes, and their secret if they have one.';
  return {
    command: `npx kvorum start ${flags.join(' ')}`,
    node,
    note: protection.hasPassword ? `${place}${files}` : place,
  };
}

/** Beyond loopback, a node needs a password and a secret, or the flag that waives them. */
function listAccessFlags({ hasPassword }: Protection, isLocal: boolean): string[] {
  if (!hasPassword) return isLocal ? [] : ['--insecure-no-auth'];
  return ['--password-file password', ...(isLocal ? [] : ['--cluster-secret-file cluster.secret'])];
}

/** Returns the first port for `--listen` from which no port of a member would be derived. */
function findFreePort(
  members: readonly Member[],
  { from, processes }: { readonly from: number; readonly processes: number },
): number {
  const addresses = members.flatMap((each) => [
    each.clientAddress,
    each.httpAddress,
    each.peerAddress,
  ]);
  const taken = new Set(addresses.map(portOf));
  const steps = Array.from({ length: processes > 1 ? processes + 1 : 1 }, (_, k) => k * PORT_STEP);
  const offsets = steps.flatMap((step) => PORT_OFFSETS.map((offset) => step + offset));
  let port = from;
  while (offsets.some((offset) => taken.has(port + offset))) port += 1;
  return port;
}

function portOf(address: string): number {
  return Number(address.slice(address.lastIndexOf(':') + 1));
}
