// Validates the requests to a development cluster, from whichever source they come.

import { badOption } from '../../../base/errors.ts';
import type { DevRequest } from '../../../server/api/dev.ts';

/** A longer delay exceeds every timeout between nodes, and so acts like a partition. */
const DELAY_MS_MAX = 10_000;
const QUOTED_LENGTH_MAX = 80;
const PARTITION_FIX =
  "Write partition(['n1'], ['n2', 'n3']), or on the command line: partition n1 n2,n3";

/** `names` are the nodes of the cluster. Throws BAD_OPTION. */
export function parseDevRequest(input: unknown, names: readonly string[]): DevRequest {
  const { action, node, groups, ms } = Object(input) as Record<string, unknown>;
  switch (action) {
    case 'status':
    case 'heal':
    case 'flush':
    case 'add-node':
      return { action };
    case 'kill':
    case 'restart':
    case 'pause':
    case 'resume':
      return { action, node: parseNode(node, names) };
    case 'isolate':
      requireLinks(names);
      return { action, node: parseNode(node, names) };
    case 'partition':
      requireLinks(names);
      return { action, groups: parseGroups(groups, names) };
    case 'delay':
      requireLinks(names);
      return { action, node: parseNode(node, names), ms: parseDelayMs(ms) };
    default:
      throw badOption(`${quote(action)} is not an action`, 'kvorum dev --help lists the actions.');
  }
}

/** Formats a JSON value for an error message. */
export function quote(value: unknown): string {
  return String(JSON.stringify(value)).slice(0, QUOTED_LENGTH_MAX);
}

function requireLinks(names: readonly string[]): void {
  if (names.length > 1) return;
  const why = 'network faults affect the links between nodes, and this cluster has one node';
  throw badOption(why, 'Start more nodes, or pause the node to stall its clients.');
}

function parseNode(node: unknown, names: readonly string[]): string {
  if (typeof node === 'string' && names.includes(node)) return node;
  throw badOption(`the cluster has no node ${quote(node)}`, `Name one of ${names.join(', ')}.`);
}

function parseGroups(input: unknown, names: readonly string[]): string[][] {
  const isGroup = (group: unknown) => {
    return Array.isArray(group) && group.length > 0 && !group.some(Array.isArray);
  };
  if (!Array.isArray(input) || input.length === 0 || !input.every(isGroup)) {
    throw badOption('a partition needs groups, each a list of at least one node', PARTITION_FIX);
  }
  const groups = input.map((group: unknown[]) => group.map((node) => parseNode(node, names)));
  const listed = groups.flat();
  const repeated = listed.find((name, index) => listed.indexOf(name) !== index);
  if (repeated !== undefined) {
    throw badOption(`the partition lists ${repeated} twice`, 'Put each node into one group.');
  }
  if (groups.length === 1 && listed.length === names.length) {
    throw badOption('a single group of all nodes splits nothing', PARTITION_FIX);
  }
  return groups;
}

function parseDelayMs(ms: unknown): number {
  if (typeof ms === 'number' && ms >= 0 && ms <= DELAY_MS_MAX) return ms;
  const fix = `Give a number of milliseconds from 0 to ${DELAY_MS_MAX}.`;
  throw badOption(`the delay cannot be ${quote(ms)}`, fix);
}
