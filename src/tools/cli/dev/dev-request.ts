// Validates the requests to a development cluster, from whichever source they come, and replaces
// the name of a data center with the names of its nodes.

import { badOption } from '../../../base/errors.ts';
import { parseDataCenterName } from './dev-data-centers.ts';
import { NODES_MAX } from './dev-layout.ts';
import type { PlacedNode } from './network-faults.ts';

/** A longer delay exceeds every timeout between nodes, and so acts like a partition. */
const DELAY_MS_MAX = 10_000;
const QUOTED_LENGTH_MAX = 80;
const PARTITION_FIX =
  "Write partition(['n1'], ['n2', 'n3']), or on the command line: partition n1 n2,n3";

export type DevAction =
  | { readonly action: 'status' | 'heal' | 'flush' }
  | { readonly action: 'add-node'; readonly dataCenter: string | undefined; readonly count: number }
  | {
      readonly action: 'kill' | 'restart' | 'pause' | 'resume' | 'isolate' | 'lose';
      readonly names: readonly string[];
    }
  | { readonly action: 'partition'; readonly groups: readonly (readonly string[])[] }
  | {
      readonly action: 'delay-node' | 'delay-data-center';
      readonly name: string;
      readonly ms: number;
    };

/** `nodes` are the nodes of the cluster, without lost nodes. Throws BAD_OPTION. */
export function parseDevRequest(input: unknown, nodes: readonly PlacedNode[]): DevAction {
  const { action, node, groups, ms, dataCenter, count } = Object(input) as Record<string, unknown>;
  switch (action) {
    case 'status':
    case 'heal':
    case 'flush':
      return { action };
    case 'add-node':
      return {
        action,
        dataCenter: dataCenter === undefined ? undefined : parseNewPlace(dataCenter, nodes),
        count: parseCount(count ?? 1),
      };
    case 'kill':
    case 'restart':
    case 'pause':
    case 'resume':
      return { action, names: parseTarget(node, nodes) };
    case 'lose':
      return { action, names: parsePart(node, nodes) };
    case 'isolate':
      requireLinks(nodes);
      return { action, names: parsePart(node, nodes) };
    case 'partition':
      requireLinks(nodes);
      return { action, groups: parseGroups(groups, nodes) };
    case 'delay': {
      requireLinks(nodes);
      const isNode = parsePart(node, nodes)[0] === node;
      const name = node as string;
      return { action: isNode ? 'delay-node' : 'delay-data-center', name, ms: parseDelayMs(ms) };
    }
    default:
      throw badOption(`${quote(action)} is not an action`, 'kvorum dev --help lists the actions.');
  }
}

/** Formats a JSON value for an error message. */
export function quote(value: unknown): string {
  return String(JSON.stringify(value)).slice(0, QUOTED_LENGTH_MAX);
}

/** Throws BAD_OPTION. */
export function parseDelayMs(ms: unknown): number {
  if (typeof ms === 'number' && ms >= 0 && ms <= DELAY_MS_MAX) return ms;
  const fix = `Give a number of milliseconds from 0 to ${DELAY_MS_MAX}.`;
  throw badOption(`the delay cannot be ${quote(ms)}`, fix);
}

/** Converts `40` or `40ms`. Other text is returned unchanged, so that an error can quote it. */
export function readDelayMs(text: string | undefined): number | string | undefined {
  return text !== undefined && /^\d+(ms)?$/.test(text) ? Number.parseInt(text, 10) : text;
}

function requireLinks(nodes: readonly PlacedNode[]): void {
  if (nodes.length > 1) return;
  const why = 'network faults affect the links between nodes, and this cluster has one node';
  throw badOption(why, 'Start more nodes, or pause the node to stall its clients.');
}

/** Returns the node with this name, or else the nodes of the data center with this name. */
function parseTarget(target: unknown, nodes: readonly PlacedNode[]): string[] {
  const names = nodes.map(({ name }) => name);
  if (typeof target === 'string') {
    if (names.includes(target)) return [target];
    const local = nodes.filter(({ dataCenter }) => dataCenter === target);
    if (local.length > 0) return local.map(({ name }) => name);
  }
  const dataCenters = new Set(nodes.flatMap(({ dataCenter }) => dataCenter ?? []));
  const kind = dataCenters.size === 0 ? 'node' : 'node or data center';
  const fix = `Name one of ${[...names, ...dataCenters].join(', ')}.`;
  throw badOption(`the cluster has no ${kind} ${quote(target)}`, fix);
}

/** Parses a target that must leave other nodes. */
function parsePart(target: unknown, nodes: readonly PlacedNode[]): string[] {
  const names = parseTarget(target, nodes);
  if (names.length < nodes.length) return names;
  const fix = 'Name a part of the cluster, or start a cluster with several data centers.';
  throw badOption(`the cluster has no nodes besides ${target}`, fix);
}

function parseNewPlace(input: unknown, nodes: readonly PlacedNode[]): string {
  const isKnown = nodes.some(({ dataCenter }) => dataCenter === input);
  return isKnown ? (input as string) : parseDataCenterName(input);
}

function parseCount(count: unknown): number {
  if (typeof count === 'number' && Number.isInteger(count) && count >= 1) return count;
  const fix = `Give a whole number from 1 to ${NODES_MAX - 1}.`;
  throw badOption(`the number of new nodes cannot be ${quote(count)}`, fix);
}

function parseGroups(input: unknown, nodes: readonly PlacedNode[]): string[][] {
  const isGroup = (group: unknown) => {
    return Array.isArray(group) && group.length > 0 && !group.some(Array.isArray);
  };
  if (!Array.isArray(input) || input.length === 0 || !input.every(isGroup)) {
    throw badOption('a partition needs groups, each a list of at least one node', PARTITION_FIX);
  }
  const groups = input.map((group: unknown[]) => group.flatMap((each) => parseTarget(each, nodes)));
  const listed = groups.flat();
  const repeated = listed.find((name, index) => listed.indexOf(name) !== index);
  if (repeated !== undefined) {
    throw badOption(`the partition lists ${repeated} twice`, 'Put each node into one group.');
  }
  if (groups.length === 1 && listed.length === nodes.length) {
    throw badOption('a single group of all nodes splits nothing', PARTITION_FIX);
  }
  return groups;
}
