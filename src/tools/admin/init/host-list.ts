// Parses the hosts of `kvorum init`: `[name=]host[:port][@dc[/rack]]`. Each host gets one spelling,
// because certificates are compared with it, and because a duplicate must not go unnoticed.

import { isIP, isIPv6 } from 'node:net';
import { badOption } from '../../../base/errors.ts';
import {
  type Address,
  isLoopback,
  isWildcard,
  joinAddress,
  splitAddress,
} from '../../../base/ids.ts';
import { DEFAULT_CLUSTER_NAME, parseMembers } from '../../config/member-list.ts';
import { addressWithPort, parseName, type Setting } from '../../config/node-setting.ts';

export interface PlannedNode {
  readonly name: string;
  /** The address at which Redis clients reach the node. */
  readonly listen: Address;
  readonly dc: string | undefined;
  readonly rack: string | undefined;
}

const DEFAULT_PORT = 7001;
const ENTRY = /^(?:([^=@/]+)=)?([^=@/]+)(?:@([^=@/]+)(?:\/([^=@/]+))?)?$/;
const ENTRY_FIX =
  'Write [name=]host[:port][@dc[/rack]] for each node: 10.0.0.1,db2.example.org,[fd00::3]:7001';
/** The accounts of the common server images and deployment tools. */
const USUAL_USERS = (
  'root admin administrator user kvorum deploy ansible vagrant ubuntu debian centos fedora rocky ' +
  'almalinux core pi opc ec2-user azureuser cloud-user'
).split(' ');
/** The default number of replicas, and the smallest cluster that survives the loss of a server. */
export const SAFE_SERVER_COUNT = 3;

/**
 * Parses a list with commas or white space. Nodes without a name are numbered after the highest
 * number in `usedNames`, because a cluster remembers its former members. Throws BAD_OPTION.
 */
export function parseHosts(list: Setting, usedNames: readonly string[] = []): PlannedNode[] {
  const { from } = list;
  const entries = splitList(list.value);
  if (entries.length === 0) throw badOption(`${from} names no host`, ENTRY_FIX);
  const lastNumber = Math.max(
    0,
    ...usedNames.map((name) => Number(/^n(\d+)$/.exec(name)?.[1] ?? 0)),
  );
  const addresses = entries.map((entry) => ENTRY.exec(entry)?.[2]);
  return entries.map((entry, index) => {
    const [, name = `n${lastNumber + index + 1}`, address, dc, rack] = ENTRY.exec(entry) ?? [];
    if (address === undefined) throw badOption(`${from}: "${entry}" is not a host`, ENTRY_FIX);
    const isRepeated = addresses.indexOf(address) !== addresses.lastIndexOf(address);
    if (dc !== undefined && isLogin({ address, dc, rack, isRepeated })) {
      const fix = `Write only ${dc}. For a data center, write ${address}:${DEFAULT_PORT}@${dc}`;
      throw badOption(`${from}: "${entry}" reads as a login, but @ begins a location`, fix);
    }
    return {
      name,
      listen: parseAddress({ value: address, from }),
      dc: dc && parseName({ value: dc, from }),
      rack: rack && parseName({ value: rack, from }),
    };
  });
}

interface LocatedHost {
  readonly address: string;
  readonly dc: string;
  readonly rack: string | undefined;
  /** Whether another entry has the same text before its `@`. */
  readonly isRepeated: boolean;
}

/** Whether `address@dc` looks like an SSH login, `user@host`. An address with a port never does. */
function isLogin({ address, dc, rack, isRepeated }: LocatedHost): boolean {
  if (address.includes(':') || isIP(address) !== 0) return false;
  if (isIP(dc) !== 0 || dc.includes(':')) return true;
  if (address.includes('.')) return false;
  const users = [...USUAL_USERS, process.env.USER, process.env.SUDO_USER];
  return users.includes(address) || (rack === undefined && (isRepeated || dc.includes('.')));
}

export function formatHost({ name, listen, dc, rack }: PlannedNode): string {
  return `${name}=${listen}${dc ? `@${dc}` : ''}${rack ? `/${rack}` : ''}`;
}

/** Parses the names and addresses that all nodes share. Throws BAD_OPTION. */
export function parseSharedNames({ value, from }: Setting): string[] {
  if (value.includes('*')) throw badOption(`${from} has a wildcard`, 'List each name in full.');
  return splitList(value).map((name) => splitAddress(parseAddress({ value: name, from })).host);
}

export function splitList(text: string): string[] {
  return text.split(/[\s,]+/).filter((entry) => entry !== '');
}

function parseAddress({ value, from }: Setting): Address {
  const typed = isIPv6(value) ? `[${value}]` : value;
  const withPort = /:\d+$/.test(typed) ? typed : `${typed}:${DEFAULT_PORT}`;
  // A URL has its host in lower case and ASCII, and an IPv6 address in its shortest form.
  const url = URL.parse(`http://${withPort}`);
  // A URL would read the range 10.0.0.1-3 as a host name.
  if (url === null || /^(\d+\.){3}\d+-\d+:/.test(withPort)) {
    throw badOption(`${from}: "${value}" is not a host`, ENTRY_FIX);
  }
  const { port } = splitAddress(addressWithPort({ value: withPort, from }));
  const address = joinAddress(url.hostname.replace(/^\[|[\].]$/g, ''), port);
  if (!isWildcard(address)) return address;
  const fix = 'Give the address or the name at which other nodes and clients reach the server.';
  throw badOption(`${from}: nobody can connect to "${value}"`, fix);
}

/** Throws BAD_OPTION if these nodes cannot form a cluster. */
export function checkNodes(nodes: readonly PlannedNode[], from: string): void {
  const tables = nodes.map((node) => {
    // The names become folders, whose case some file systems ignore.
    return {
      name: node.name.toLowerCase(),
      listen: node.listen.replace(/^localhost:/, '127.0.0.1:'),
    };
  });
  const repeated = tables.find(({ listen }, index) => {
    return tables.findIndex((other) => other.listen === listen) < index;
  });
  if (repeated !== undefined) {
    const fix = 'List each server once, or give each of its nodes a port: HOST:7001,HOST:7002';
    throw badOption(`${from}: ${repeated.listen} is given twice`, fix);
  }
  parseMembers({ tables, at: () => from }, DEFAULT_CLUSTER_NAME);
}

/** Throws BAD_OPTION if a location seems forgotten, because it is fixed once a node has data. */
export function requireLocations(
  newNodes: readonly PlannedNode[],
  nodes: readonly PlannedNode[],
): void {
  for (const [key, noun] of [
    ['dc', 'data center'],
    ['rack', 'rack'],
  ] as const) {
    const located = nodes.find((node) => node[key] !== undefined);
    const bare = newNodes.find((node) => node[key] === undefined);
    if (located === undefined || bare === undefined) continue;
    const why = `${bare.listen} has no ${noun}, although other nodes have`;
    throw badOption(why, `Give its location after an @, as in ${formatHost(located)}`);
  }
}

export function hostOf({ listen }: PlannedNode): string {
  return splitAddress(listen).host;
}

/** Identifies the server of a node. All loopback addresses belong to one server. */
export function serverOf(node: PlannedNode): string {
  return isLocal(node) ? 'localhost' : hostOf(node);
}

export function countServers(nodes: readonly PlannedNode[]): number {
  return new Set(nodes.map(serverOf)).size;
}

export function hasSeveralDataCenters(nodes: readonly PlannedNode[]): boolean {
  return new Set(nodes.map(({ dc = 'dc1' }) => dc)).size > 1;
}

export function isLocal(node: PlannedNode): boolean {
  return isLoopback(hostOf(node)) || hostOf(node).endsWith('.localhost');
}

export function hasNetworkName(node: PlannedNode): boolean {
  return isIP(hostOf(node)) === 0 && !isLocal(node);
}

/** Returns what an operator should know about a cluster that is valid, but may not be intended. */
export function listWarnings(nodes: readonly PlannedNode[]): string[] {
  const warnings: string[] = [];
  const servers = countServers(nodes);
  if (servers < SAFE_SERVER_COUNT) {
    warnings.push(
      `the cluster has ${servers === 1 ? 'one server' : 'two servers'}, and needs three to ` +
        'keep serving when a server fails',
    );
  }
  const local = nodes.find(isLocal);
  if (local !== undefined && servers > 1) {
    warnings.push(
      `other servers cannot reach ${local.name} at its loopback address ${local.listen}`,
    );
  }
  if (hasSeveralDataCenters(nodes)) {
    warnings.push(
      'by default a key has three replicas in the whole cluster; ' +
        'docs/operating/data-centers.md shows how to set a number for each data center',
    );
  }
  return warnings;
}
