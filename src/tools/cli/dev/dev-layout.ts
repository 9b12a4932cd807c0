// The ports and directories of the nodes of a development cluster:
//
//   node i:  Redis protocol on port + i - 1, HTTP on http + i - 1, peers on peer + i - 1, DIR/n<i>
//
// Ports that are in use are detected before any node starts.

import { mkdirSync, readdirSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { badOption, KvorumError } from '../../../base/errors.ts';
import { PRIVATE_DIRECTORY_MODE } from '../../../base/host/disk/node-disk.ts';
import { errnoOf } from '../../../base/host/disk/node-disk-file.ts';
import { type Address, joinAddress, splitAddress } from '../../../base/ids.ts';
import { HTTP_OFFSET, PEER_OFFSET, PORT_MAX } from '../../config/member-list.ts';
import { REPLICA_OFFSET, SENTINEL_OFFSET } from '../../config/sentinel-config.ts';
import { assignDataCenters } from './dev-data-centers.ts';

export interface DevLayout {
  readonly directory: string;
  readonly nodes: readonly DevNode[];
  /** Turns off the ports for Sentinel clients that a node could take from a later node. */
  readonly portFlags: Readonly<Record<string, 'off' | undefined>>;
  /**
   * Returns the ports and directory of node n<number>, which may be added later. Throws BAD_OPTION
   * if the port ranges would overlap.
   */
  nodeNumbered(number: number): DevNode;
}

export interface DevNode {
  readonly name: string;
  /** The node's data center; undefined if all nodes are in one data center. */
  readonly dataCenter: string | undefined;
  readonly directory: string;
  readonly clientAddress: Address;
  readonly httpAddress: Address;
  readonly peerAddress: Address;
}

/**
 * Maximum number of nodes in a development cluster. More nodes would only be slow on one machine.
 */
export const NODES_MAX = 16;
const HOST = '127.0.0.1';

export interface DevLayoutOptions {
  readonly nodes: string;
  readonly port: string;
  /** The HTTP and peer ports of the first node; by default at a fixed distance from `port`. */
  readonly http?: string;
  readonly peer?: string;
  readonly data: string;
  /** The data centers, as in `east,west` or `east=3,west=3`. */
  readonly dcs?: string | undefined;
}

/** Computes the layout from the flags of `kvorum dev`. Throws BAD_OPTION. */
export function devLayout(options: DevLayoutOptions): DevLayout {
  const { data: directory, dcs } = options;
  const count = parseIntegerOption(options.nodes, '--nodes', 1, NODES_MAX);
  const firstPort = (option: string, text: string) => {
    return parseIntegerOption(text, option, 1, PORT_MAX - count + 1);
  };
  const first = firstPort('--port', options.port);
  const http = firstPort('--http', options.http ?? String(first + HTTP_OFFSET));
  const peer = firstPort('--peer', options.peer ?? String(first + PEER_OFFSET));
  const [low = 0, middle = 0, high = 0] = [first, http, peer].sort((a, b) => a - b);
  if (Math.min(middle - low, high - middle) < count) {
    const why =
      `${count} nodes do not fit into the port ranges that start at ${low}, ${middle} ` +
      `and ${high}`;
    throw badOption(why, `Give --port, --http and --peer that are at least ${count} apart.`);
  }
  const dataCenterOf = assignDataCenters(dcs, count);
  const room = Math.min(middle - low, high - middle, PORT_MAX - high + 1);
  const nodeNumbered = (number: number): DevNode => {
    const i = number - 1;
    if (i >= room) {
      const why =
        `only ${room} nodes fit into the port ranges that start at ${low}, ${middle} ` +
        `and ${high}`;
      throw badOption(why, 'Give --port, --http and --peer that are further apart.');
    }
    return {
      name: `n${number}`,
      dataCenter: dataCenterOf(i),
      directory: join(directory, `n${number}`),
      clientAddress: joinAddress(HOST, first + i),
      httpAddress: joinAddress(HOST, http + i),
      peerAddress: joinAddress(HOST, peer + i),
    };
  };
  const turnOffIfNeeded = (offset: number) => {
    const overlaps = [http, peer].some((start) => Math.abs(first + offset - start) < NODES_MAX);
    return overlaps ? 'off' : undefined;
  };
  return {
    directory,
    portFlags: {
      'sentinel-port': turnOffIfNeeded(SENTINEL_OFFSET),
      'replica-port': turnOffIfNeeded(REPLICA_OFFSET),
    },
    nodes: Array.from({ length: count }, (_, i) => nodeNumbered(i + 1)),
    nodeNumbered,
  };
}

export function clusterFlag(nodes: readonly DevNode[]): string {
  const member = ({ name, dataCenter, ...node }: DevNode) => {
    const [http, peer] = [node.httpAddress, node.peerAddress].map(
      (each) => splitAddress(each).port,
    );
    const location = dataCenter === undefined ? '' : `@${dataCenter}`;
    return `${name}=${node.clientAddress}+${http}+${peer}${location}`;
  };
  return nodes.map(member).join(',');
}

/** Rejects with PORT_IN_USE if any port of the nodes is in use. */
export async function checkPorts(nodes: readonly DevNode[]): Promise<void> {
  const addresses = nodes.flatMap((node) => [
    node.clientAddress,
    node.httpAddress,
    node.peerAddress,
  ]);
  const taken = await firstTakenPort(addresses.map((address) => splitAddress(address).port));
  if (taken === undefined) return;
  const [{ clientAddress }] = nodes as readonly [DevNode];
  const other = splitAddress(clientAddress).port + 100;
  const message = `port ${taken} is in use`;
  const fix =
    `Stop what listens there (another kvorum dev?), or: kvorum dev --port ${other} ` +
    '(--http and --peer choose the other ports).';
  throw new KvorumError('PORT_IN_USE', message, fix);
}

/**
 * Creates the directories of all nodes at once, because a later run counts them to find the number
 * of nodes.
 */
export function makeDirectories(directory: string, nodes: readonly DevNode[]): void {
  try {
    for (const node of nodes) {
      mkdirSync(node.directory, { recursive: true, mode: PRIVATE_DIRECTORY_MODE });
    }
  } catch (error) {
    const fix = 'Give a directory that you may read and write with --data.';
    throw new KvorumError('IO_ERROR', `cannot write to ${directory}`, fix, error);
  }
}

/** Returns the numbers of the nodes that have a directory, in ascending order. */
export function listNodeNumbers(directory: string): number[] {
  try {
    const names = readdirSync(directory).filter((name) => /^n[1-9]\d*$/.test(name));
    return names.map(numberOfNode).sort((a, b) => a - b);
  } catch (error) {
    if (errnoOf(error) === 'ENOENT') return [];
    const fix = 'Give a directory that you may read and write with --data.';
    throw new KvorumError('IO_ERROR', `cannot read ${directory}`, fix, error);
  }
}

export function numberOfNode(name: string): number {
  return Number(name.slice(1));
}

function parseIntegerOption(text: string, option: string, min: number, max: number): number {
  const value = Number(text);
  if (/^\d+$/.test(text) && value >= min && value <= max) return value;
  const message = `${option} is "${text}", not a number from ${min} to ${max}`;
  throw badOption(message, `Give a number from ${min} to ${max}.`);
}

/** Whether a port is free, which is tested by binding it for a moment. */
function isPortFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(false));
    server.listen({ port, host: HOST, exclusive: true }, () => server.close(() => resolve(true)));
  });
}

/** Returns the first of `ports` that is in use, or undefined if all are free. */
export async function firstTakenPort(ports: readonly number[]): Promise<number | undefined> {
  const verdicts = await Promise.all(ports.map((port) => isPortFree(port)));
  return ports.find((_, index) => !verdicts[index]);
}
