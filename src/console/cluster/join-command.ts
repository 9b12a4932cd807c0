// The command with which one more machine joins. That machine is like the first live machine.

import type { Member } from '../../api/status.ts';
import { countMachines, listProcesses, machineOf } from './machines.ts';

/** Process k of a machine adds this multiple of k to its ports (config/process-config.ts). */
const PORT_STEP = 10;
/** The default ports for Redis, HTTP and peers, relative to that of `--listen`. */
const PORT_OFFSETS = [0, 1_000, 2_000];
const LOOPBACK = /^(127\.[\d.]+|localhost|\[::1\]):\d+$/;

export interface JoinCommand {
  readonly command: string;
  /** Says where to run the command. */
  readonly note: string;
}

export function suggestJoinCommand(members: readonly Member[]): JoinCommand {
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
  const flags = `--listen ${listen}${processes > 1 ? ` --processes ${processes}` : ''}`;
  return {
    command: `npx kvorum start --node-id n${number} ${flags} --join ${seeds.join(',')}`,
    note: isLocal
      ? 'The nodes listen on loopback, so run this on their machine.'
      : 'Run this on the new machine, with its address as HOST.',
  };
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
