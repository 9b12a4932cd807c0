// Derives the configuration of each process from the configuration of its machine. Process k adds
// 10 × k to each port. The first process keeps the directory, the HTTP port and the peer port, so
// a node gains and loses processes without changing its identity:
//
//   process       Redis   HTTP   peers   directory
//   all of them   7001
//   n1            7011    8001   9001    DATA
//   n1~2          7021    8021   9021    DATA/process-2
//
// Cluster clients need the own Redis ports, because they choose a process for each slot.

import { join } from 'node:path';
import { badOption } from '../../base/errors.ts';
import { type Address, joinAddress, splitAddress } from '../../base/ids.ts';
import { nameProcess } from '../../base/process-names.ts';
import { NAME_LENGTH_MAX, nodeIdOf, PORT_MAX } from './member-list.ts';
import { MEMORY_BYTES_MIN, type NodeConfig } from './node-config.ts';
import { PORT_STEP, PROCESSES_MAX } from './process-count.ts';
import { rejectUnauthenticatedTls, withPeerDemands } from './security-config.ts';

const DIRECTORY_PREFIX = 'process-';

/** The place of a process in its machine. */
export interface ProcessPlace {
  /** The number of the process, from 1. A process with a number above `wanted` has to leave. */
  readonly number: number;
  /** The configured number of processes. */
  readonly wanted: number;
  /** The number of processes that share the machine, including the processes that leave. */
  readonly running: number;
}

export function processDirectory(dataDirectory: string, number: number): string {
  return number === 1 ? dataDirectory : join(dataDirectory, `${DIRECTORY_PREFIX}${number}`);
}

/** Returns the number of the process that has a subdirectory of this name, if any has. */
export function parseProcessDirectory(name: string): number | undefined {
  const number = Number(name.slice(DIRECTORY_PREFIX.length));
  const isValid = Number.isInteger(number) && number >= 2 && number <= PROCESSES_MAX;
  return isValid && name === `${DIRECTORY_PREFIX}${number}` ? number : undefined;
}

/** Returns the configuration of one process. Throws BAD_OPTION. */
export function processConfig(machine: NodeConfig, place: ProcessPlace): NodeConfig {
  const { number, wanted, running } = place;
  const shift = (address: Address) => shiftPort(address, number);
  const { member, moveBytesPerSecond, security, storage } = machine;
  rejectUnauthenticatedTls(security);
  // A single process that stays needs no shared address.
  const client = number === 1 && wanted === 1 ? (address: Address) => address : shift;
  const first: NodeConfig = {
    ...machine,
    member: { ...member, clientAddress: client(member.clientAddress) },
    clientBind: client(machine.clientBind),
    storage: {
      ...storage,
      memoryBytes: Math.max(MEMORY_BYTES_MIN, Math.floor((storage.memoryBytes ?? 0) / running)),
    },
    moveBytesPerSecond: moveBytesPerSecond && moveBytesPerSecond / running,
    security: { ...security, ...withPeerDemands(security, member.peerAddress) },
  };
  if (number === 1) return first;
  const name = nameProcess(member.name, number);
  if (name.length > NAME_LENGTH_MAX) {
    const why = `the name of the process ${name} has more than ${NAME_LENGTH_MAX} characters`;
    throw badOption(why, 'Give the node a shorter name, or run it as one process.');
  }
  return {
    ...first,
    member: {
      ...first.member,
      id: nodeIdOf(machine.clusterName, name),
      name,
      httpAddress: shift(member.httpAddress),
      peerAddress: shift(member.peerAddress),
    },
    dataDirectory: processDirectory(machine.dataDirectory, number),
    httpBind: shift(machine.httpBind),
    peerBind: shift(machine.peerBind),
    // Only the first process is listed, replaces a member, names the host and serves scrapers.
    isListed: false,
    replace: undefined,
    hostName: undefined,
    metricsBind: undefined,
    join: [member.httpAddress],
  };
}

/**
 * Returns the configurations of the processes with these numbers. Throws BAD_OPTION, also if a port
 * would be needed twice.
 */
export function processConfigs(machine: NodeConfig, numbers: readonly number[]): NodeConfig[] {
  const counts = { wanted: machine.processes, running: numbers.length };
  const configs = numbers.map((number) => processConfig(machine, { number, ...counts }));
  const others = machine.topology.members.filter(({ name }) => name !== machine.member.name);
  const advertised = [...others, ...configs.map(({ member }) => member)].flatMap((member) => {
    const { name, clientAddress, httpAddress, peerAddress } = member;
    return [clientAddress, httpAddress, peerAddress].map((address) => ({ name, address }));
  });
  const bound = configs.flatMap(({ member: { name }, clientBind, httpBind, peerBind }) => {
    return [clientBind, httpBind, peerBind].map((address) => ({ name, address }));
  });
  const shared = [
    { name: '"listen"', address: machine.processes > 1 ? machine.clientBind : undefined },
    { name: '"metrics-listen"', address: machine.metricsBind },
  ];
  refuseDuplicates([...shared, ...bound]);
  refuseDuplicates(advertised);
  return configs;
}

/** Returns the Redis port that a process shares with the others, if its machine has such a port. */
export function findSharedPort({ clientBind }: NodeConfig, { number, wanted }: ProcessPlace) {
  return wanted > 1 ? splitAddress(clientBind).port - PORT_STEP * number : undefined;
}

/** Returns the numbers of the configured processes. */
export function listWantedProcesses({ processes }: NodeConfig): number[] {
  return Array.from({ length: processes }, (_, index) => index + 1);
}

const PORTS_FIX = `Choose other ports: process k adds ${PORT_STEP} × k to each port of its node.`;

function refuseDuplicates(uses: readonly { name: string; address: Address | undefined }[]): void {
  const users = new Map<Address, string>();
  for (const { name, address } of uses) {
    if (address === undefined) continue;
    const other = users.get(address);
    if (other !== undefined) {
      throw badOption(`both ${other} and ${name} would need the address ${address}`, PORTS_FIX);
    }
    users.set(address, name);
  }
}

/** Returns the address for the process with this number. Throws BAD_OPTION. */
export function shiftPort(address: Address, number: number): Address {
  const { host, port } = splitAddress(address);
  const shifted = port + PORT_STEP * number;
  if (shifted <= PORT_MAX) return joinAddress(host, shifted);
  throw badOption(`process ${number} would need port ${shifted}, beyond ${PORT_MAX}`, PORTS_FIX);
}
