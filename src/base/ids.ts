// Identifiers that are used in every layer, as branded primitives. The compiler rejects a NodeId
// where a cluster id is expected, at no cost at run time.

import { KvorumError } from './errors.ts';

/** A node id: 40 lower-case hex digits, the format that Redis Cluster clients expect. */
export type NodeId = string & { readonly brand: 'NodeId' };

/**
 * A cluster id: 32 lower-case hex digits, a digest of the cluster's initial configuration. Nodes
 * with different cluster ids reject each other's messages.
 */
export type ClusterId = string & { readonly brand: 'ClusterId' };

/** A lower-case UUID that no two clusters share, even if they have the same cluster id. */
export type ClusterUuid = string & { readonly brand: 'ClusterUuid' };

export const UUID_BYTES = 16;
/** The length of the prefix of its UUID that a cluster keeps when all nodes get new addresses. */
export const ORIGIN_BYTES = 12;

/** A hash slot, 0 … 16383: one of the equal partitions of the keys. */
export type Slot = number & { readonly brand: 'Slot' };

/** A keyspace number, 0 … 255. Number 0 is the default keyspace. */
export type KeyspaceNumber = number & { readonly brand: 'KeyspaceNumber' };

/** A network address, `host:port`. An IPv6 host is written in brackets. */
export type Address = string & { readonly brand: 'Address' };

export const SLOT_COUNT = 16_384;

/** Returns a slot of a keyspace as one number, which sorts by the keyspace first. */
export function toSlotIndex(at: {
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot;
}): number {
  return at.keyspace * SLOT_COUNT + at.slot;
}

export function fromSlotIndex(index: number): { keyspace: KeyspaceNumber; slot: Slot } {
  const keyspace = Math.floor(index / SLOT_COUNT) as KeyspaceNumber;
  return { keyspace, slot: (index % SLOT_COUNT) as Slot };
}

/** The range of all slots, with both ends inclusive. */
export const ALL_SLOTS = { fromSlot: 0 as Slot, toSlot: (SLOT_COUNT - 1) as Slot } as const;

/**
 * The incarnation of a node is the start time of its process in seconds since this moment, or one
 * more than the previous incarnation if the node restarts within a second.
 */
export const INCARNATION_EPOCH_MS = Date.UTC(2026, 0, 1);

export function asNodeId(text: string): NodeId {
  return matching(text, /^[0-9a-f]{40}$/, 'a node id is 40 lower-case hex digits') as NodeId;
}

export function asClusterId(text: string): ClusterId {
  return matching(text, /^[0-9a-f]{32}$/, 'a cluster id is 32 lower-case hex digits') as ClusterId;
}

export function asClusterUuid(text: string): ClusterUuid {
  const pattern = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;
  return matching(text, pattern, 'a cluster UUID has 8-4-4-4-12 hex digits') as ClusterUuid;
}

export function uuidFromBytes(bytes: Buffer): ClusterUuid {
  return asClusterUuid(bytes.toString('hex').replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-'));
}

/** Whether two UUIDs belong to the same cluster, or to clusters that have moved apart. */
export function haveSameOrigin(one: string | undefined, other: string | undefined): boolean {
  const originOf = (uuid: string) => uuid.replaceAll('-', '').slice(0, 2 * ORIGIN_BYTES);
  return one !== undefined && other !== undefined && originOf(one) === originOf(other);
}

export function uuidToBytes(uuid: ClusterUuid): Buffer {
  return Buffer.from(uuid.replaceAll('-', ''), 'hex');
}

/** Parses `host:port` or `[v6]:port`; throws BAD_OPTION. */
export function asAddress(text: string): Address {
  const { port } = splitAddress(text);
  if (!(port >= 0 && port <= 65_535)) throw badAddress(text);
  return text as Address;
}

export function splitAddress(address: string): { host: string; port: number } {
  const colon = address.lastIndexOf(':');
  const port = address.slice(colon + 1);
  if (colon < 1 || !/^\d{1,5}$/.test(port)) throw badAddress(address);
  return { host: address.slice(0, colon).replace(/^\[(.*)\]$/, '$1'), port: Number(port) };
}

/** Formats `host:port`. An IPv4-mapped host such as `::ffff:10.0.0.1` becomes `10.0.0.1`. */
export function joinAddress(host: string, port: number): Address {
  const plain = host.replace(/^::ffff:(?=\d+\.)/, '');
  return (plain.includes(':') ? `[${plain}]:${port}` : `${plain}:${port}`) as Address;
}

function badAddress(text: string): KvorumError {
  const fix = 'Use the form host:port, for example 127.0.0.1:7001 or [::1]:7001.';
  return new KvorumError('BAD_OPTION', `"${text}" is not an address`, fix);
}

function matching(text: string, pattern: RegExp, rule: string): string {
  if (pattern.test(text)) return text;
  throw new KvorumError('BAD_OPTION', `"${text}" is not valid: ${rule}`, `Check its spelling.`);
}

export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^127\.\d+\.\d+\.\d+$/.test(host);
}

/** Whether an address stands for all addresses of a machine, which only that machine can use. */
export function isWildcard(address: string): boolean {
  return ['', '0.0.0.0', '::'].includes(splitAddress(address).host);
}

/**
 * Returns the address at which a client reaches a member. Only the processes of one machine can
 * advertise a wildcard to each other, so it stands for the host that the client has `reached`.
 */
export function reachableAddress(advertised: Address, reached: string): Address {
  if (!isWildcard(advertised)) return advertised;
  return joinAddress(splitAddress(reached).host, splitAddress(advertised).port);
}
