// Parses the members of a cluster from `--cluster`, from [[members]] tables or from the flags of a
// single node, and derives the cluster id and node ids.
//
// The id of a new cluster is a digest of everything that determines key placement. Nodes that start
// with different member lists therefore reject each other instead of looking for keys on the wrong
// nodes. The cluster keeps its id when members join and leave.

import { createHash } from 'node:crypto';
import { badOption } from '../../base/errors.ts';
import {
  type Address,
  asClusterId,
  asNodeId,
  type ClusterId,
  joinAddress,
  type NodeId,
  splitAddress,
} from '../../base/ids.ts';
import type { ClusterMember, Topology } from '../../cluster/topology/topology.ts';
import type { Keyspace } from '../../dynamo/protocol/keyspace.ts';
import { allOf, eachOf } from './config-errors.ts';
import type { MemberTable } from './config-schema.ts';
import { addressWithPort, parseName, type Setting } from './node-setting.ts';

/**
 * Default offset of the HTTP port from the client port. The peer port's offset is twice as large.
 */
export const HTTP_OFFSET = 1_000;
export const PEER_OFFSET = 2_000;
export const PORT_MAX = 65_535;
/** Matches `name=host:port`, optionally followed by `@dc` or `@dc/rack`. */
const MEMBER = /^([^=@]+)=([^=@]+?)(?:@([^=@/]+)(?:\/([^=@/]+))?)?$/;
/**
 * Matches `host:port+http+peer`, used if the HTTP and peer ports do not have their default offsets.
 */
const PORTS = /^(.+):(\d+)\+(\d+)\+(\d+)$/;
const NAME = /^[A-Za-z0-9][A-Za-z0-9_.-]*$/;
export const NAME_LENGTH_MAX = 64;

/** Parses `n1=127.0.0.1:7001,n2=127.0.0.1:7002@east/rack2`; throws BAD_OPTION. */
export function parseClusterFlag({ value, from }: Setting): MemberTable[] {
  const parts = value.split(',').filter((part, index) => index === 0 || part.trim() !== '');
  return parts.map((part) => {
    const [, name, listen, dc, rack] = MEMBER.exec(part.trim()) ?? [];
    const parseLocation = (location?: string) =>
      location && parseName({ value: location.trim(), from });
    if (name && listen) {
      return {
        name: name.trim(),
        ...parsePorts(listen),
        dc: parseLocation(dc),
        rack: parseLocation(rack),
      };
    }
    const fix =
      'Write name=host:port for each node, with commas between: n1=127.0.0.1:7001,… ' +
      '(or name=host:port@dc/rack, or name=host:port+http+peer with all three ports).';
    throw badOption(`"${part.trim()}" in ${from} is not a member`, fix);
  });
}

function parsePorts(listen: string): Pick<MemberTable, 'listen' | 'http' | 'peer'> {
  const [, host, client, http, peer] = PORTS.exec(listen) ?? [];
  if (host === undefined) return { listen };
  return { listen: `${host}:${client}`, http: `${host}:${http}`, peer: `${host}:${peer}` };
}

export interface MemberTables {
  readonly tables: readonly MemberTable[];
  /** Returns the location of a table or of one of its keys, for error messages. */
  readonly at: (index: number, ...key: readonly (keyof MemberTable)[]) => string;
}

/** Parses the member tables. Throws BAD_OPTION for a malformed, duplicate or invalid member. */
export function parseMembers({ tables, at }: MemberTables, clusterName: string): ClusterMember[] {
  const members = eachOf(tables, (table, index) => {
    return parseMember(table, clusterName, (...key) => at(index, ...key));
  });
  const names = new Set<string>();
  const uses = new Map<Address, string>();
  for (const [index, { name, clientAddress, httpAddress, peerAddress }] of members.entries()) {
    if (names.has(name)) {
      const why = `${at(index, 'name')}: the name ${name} is given twice`;
      throw badOption(why, 'Give every node a unique name.');
    }
    names.add(name);
    const claims = { listen: clientAddress, http: httpAddress, peer: peerAddress };
    for (const [key, address] of Object.entries(claims) as [keyof typeof claims, Address][]) {
      const use = `${name} ${ADDRESS_USES[key]}`;
      const other = uses.get(address);
      if (other !== undefined) {
        const why = `the address ${address} is given twice, to ${other} and to ${use}`;
        throw badOption(`${at(index, key)}: ${why}`, 'Give every node three distinct ports.');
      }
      uses.set(address, use);
    }
  }
  return members;
}

const ADDRESS_USES = { listen: 'for Redis clients', http: 'for HTTP', peer: 'for other nodes' };

/** The default cluster name. */
export const DEFAULT_CLUSTER_NAME = 'kvorum';
/** The name of the cluster that `kvorum dev` starts. */
export const DEV_CLUSTER_NAME = 'dev';

export function nodeIdOf(clusterName: string, name: string): NodeId {
  return asNodeId(digest(['node', clusterName, name]).slice(0, 40));
}

type Placed = Pick<Keyspace, 'n' | 'copies'> & { readonly number: number };

export function clusterIdOf(
  clusterName: string,
  { members, keyspaces }: Pick<Topology, 'members'> & { readonly keyspaces: readonly Placed[] },
): ClusterId {
  const locations = members
    .map(({ name, host, rack, dataCenter, capacity }) => [name, host, rack, dataCenter, capacity])
    .sort(([a], [b]) => ((a as string) < (b as string) ? -1 : 1));
  const placed = keyspaces.map(({ number, n, copies }) => [number, copies ?? n] as const);
  const defaultPlacement = JSON.stringify(placed.find(([number]) => number === 0)?.[1]);
  // Keyspaces with the same placement as the default keyspace do not affect the id, because adding
  // or removing them moves no key.
  const copies = placed
    .filter(([number, count]) => number === 0 || JSON.stringify(count) !== defaultPlacement)
    .sort(([a], [b]) => a - b);
  return asClusterId(digest(['cluster', clusterName, locations, copies]).slice(0, 32));
}

/** Returns the location of a member or of one of its keys, for error messages. */
type LocationOf = (...key: readonly (keyof MemberTable)[]) => string;

function parseMember(table: MemberTable, clusterName: string, at: LocationOf): ClusterMember {
  const { name, host = name, rack = 'rack1', dc = 'dc1', capacity = 1 } = table;
  const from = `${at('listen')}: the address of ${name}`;
  const clientAddress = () => addressWithPort({ value: table.listen, from });
  return {
    host,
    rack,
    dataCenter: dc,
    capacity,
    ...allOf({
      id: () => nodeIdOf(clusterName, name),
      name: () => nodeName(name, at),
      clientAddress,
      httpAddress: () => serverAddress(clientAddress, table, 'http', at),
      peerAddress: () => serverAddress(clientAddress, table, 'peer', at),
    }),
  };
}

function nodeName(name: string, at: LocationOf): string {
  if (NAME.test(name) && name.length <= NAME_LENGTH_MAX) return name;
  const fix = `Use letters, digits, "-", "_" and ".", at most ${NAME_LENGTH_MAX}.`;
  throw badOption(`${at('name')}: "${name}" cannot be the name of a node`, fix);
}

/**
 * Returns the address of the HTTP or peer server: from the table, or else at the default offset
 * from the client port.
 */
function serverAddress(
  client: () => Address,
  table: MemberTable,
  key: 'http' | 'peer',
  at: LocationOf,
): Address {
  const value = table[key];
  const { name } = table;
  if (value !== undefined) {
    return addressWithPort({ value, from: `${at(key)}: the ${key} address of ${name}` });
  }
  const offset = key === 'http' ? HTTP_OFFSET : PEER_OFFSET;
  const { host, port } = splitAddress(client());
  if (port + offset <= PORT_MAX) return joinAddress(host, port + offset);
  const why = `the ${key} port of ${name} would be ${port} + ${offset}, beyond ${PORT_MAX}`;
  throw badOption(why, `Choose a lower port, or give "${key}" in a [[members]] table.`);
}

function digest(parts: unknown): string {
  return createHash('sha256').update(JSON.stringify(parts)).digest('hex');
}
