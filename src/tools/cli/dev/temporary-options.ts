// Validates the options of startCluster(), and converts them to the contents of a configuration
// file. The values of settings and keyspaces are left to the validation of that file.

import { resolve } from 'node:path';
import { badOption } from '../../../base/errors.ts';
import { REPLICA_OFFSET } from '../../config/sentinel-config.ts';
import { parseDataCenterName, sumNodeCounts } from './dev-data-centers.ts';
import { NODES_MAX } from './dev-layout.ts';
import { parseDelayMs, quote } from './dev-request.ts';

const DEFAULT_NODE_COUNT = 3;
/** The highest port that leaves room for all ports of all nodes. */
const FIRST_PORT_MAX = 65_536 - REPLICA_OFFSET - NODES_MAX;

/** The settings that a temporary cluster cannot take, in lower case and without separators. */
const REFUSED_SETTINGS: readonly (readonly [names: RegExp, fix: string])[] = [
  [
    /^(nodeid|data|http|peer|metricslisten|advertise|cluster(name)?|join|replace|members)$/,
    'Leave it out: the cluster chooses its names, ports and directories.',
  ],
  [/^(password(file)?|requirepass)$/, 'Use the option "password".'],
  [/^(listen|port)$/, 'Use the option "port".'],
  [/^keyspaces$/, 'Use the option "keyspaces".'],
  [/^(processes$|tls|scale)/, 'Run such nodes with kvorum start.'],
];

export interface TemporaryOptions {
  readonly count: number;
  /** The data centers, as for `kvorum dev --dcs`. */
  readonly dcs: string | undefined;
  readonly distanceMs: number;
  readonly port: number | undefined;
  readonly password: string | undefined;
  readonly configuration: Readonly<Record<string, unknown>>;
}

/** Throws BAD_OPTION. */
export function parseTemporaryOptions(input: unknown): TemporaryOptions {
  const options = parseObject(input, 'the argument of startCluster()', '{ nodes: 3 }');
  const {
    nodes,
    dataCenters,
    delayMs = 0,
    keyspaces = [],
    settings = {},
    password,
    port,
    ...rest
  } = options;
  const unknown = Object.keys(rest).find((name) => name !== 'program');
  if (unknown !== undefined) {
    const fix =
      'The options are nodes, dataCenters, delayMs, port, keyspaces, settings and password.';
    throw badOption(`startCluster() has no option ${quote(unknown)}`, fix);
  }
  const layout = parseLayout(nodes, dataCenters);
  const distanceMs = parseDelayMs(delayMs);
  if (distanceMs > 0 && layout.dcs === undefined) {
    const why = '"delayMs" applies between data centers, and this cluster has none';
    throw badOption(why, 'Add dataCenters: { east: 3, west: 3 }, or delay a node with delay().');
  }
  if (password !== undefined && (typeof password !== 'string' || !/^[^\0]+$/.test(password))) {
    throw badOption('"password" is empty or not text', 'Give a string, or leave it out.');
  }
  const configuration = { ...parseSettings(settings) };
  const tables = parseKeyspaces(keyspaces);
  if (tables.length > 0) configuration.keyspaces = tables;
  return { ...layout, distanceMs, port: parsePort(port), password, configuration };
}

function parseLayout(
  nodes: unknown,
  dataCenters: unknown,
): Pick<TemporaryOptions, 'count' | 'dcs'> {
  if (dataCenters === undefined) {
    const count = nodes === undefined ? DEFAULT_NODE_COUNT : parseCount(nodes, '"nodes"');
    return { count, dcs: undefined };
  }
  const table = parseObject(dataCenters, '"dataCenters"', '{ east: 3, west: 3 }');
  const counts = new Map<string, number>();
  for (const [name, count] of Object.entries(table)) {
    counts.set(parseDataCenterName(name), parseCount(count, `${quote(name)} in "dataCenters"`));
  }
  const count = parseCount(sumNodeCounts(counts), 'the number of nodes in "dataCenters"');
  if (nodes !== undefined && nodes !== count) {
    const why = `"nodes" is ${quote(nodes)}, but "dataCenters" has ${count} nodes`;
    throw badOption(why, 'Leave out "nodes".');
  }
  return { count, dcs: [...counts].map((entry) => entry.join('=')).join(',') };
}

function parseCount(count: unknown, what: string): number {
  if (typeof count === 'number' && Number.isInteger(count) && count >= 1 && count <= NODES_MAX) {
    return count;
  }
  const fix = `Give a whole number from 1 to ${NODES_MAX}.`;
  throw badOption(`${what} cannot be ${quote(count)}`, fix);
}

function parsePort(port: unknown): number | undefined {
  if (port === undefined) return undefined;
  if (typeof port === 'number' && Number.isInteger(port) && port >= 1 && port <= FIRST_PORT_MAX) {
    return port;
  }
  const fix = `Give a whole number from 1 to ${FIRST_PORT_MAX}, or leave it out.`;
  throw badOption(`"port" cannot be ${quote(port)}`, fix);
}

function parseSettings(input: unknown): Record<string, unknown> {
  const settings = parseTable(input, '"settings"', "{ maxmemory: '64mb' }");
  for (const name of Object.keys(settings)) {
    const letters = name.toLowerCase().replaceAll(/[^a-z]/g, '');
    const [, fix] = REFUSED_SETTINGS.find(([names]) => names.test(letters)) ?? [];
    if (fix !== undefined) throw badOption(`startCluster() cannot set ${quote(name)}`, fix);
  }
  return settings;
}

function parseKeyspaces(input: unknown): Record<string, unknown>[] {
  const example = "{ number: 2, name: 'locks', consistency: 'linearizable' }";
  if (!Array.isArray(input)) {
    throw badOption('"keyspaces" is not an array', `Write, for example, [${example}].`);
  }
  return input.map((each, index) => {
    const what = `keyspaces[${index}]`;
    const { n, ...others } = parseObject(each, what, example);
    const keyspace = parseTable(others, what, example);
    const copiesExample = '{ east: 3, west: 3 }';
    if (typeof n === 'object') keyspace.n = parseTable(n, `"n" in ${what}`, copiesExample);
    else if (n !== undefined) keyspace.n = n;
    const { merge } = keyspace;
    // In the file, the path of a module would be relative to the temporary directory.
    const isModule = typeof merge === 'string' && /[./]/.test(merge);
    return isModule ? { ...keyspace, merge: resolve(merge) } : keyspace;
  });
}

function parseTable(input: unknown, what: string, example: string): Record<string, unknown> {
  const table = parseObject(input, what, example);
  for (const [name, value] of Object.entries(table)) {
    if (typeof value !== 'object') continue;
    const why = `${quote(name)} in ${what} cannot be ${quote(value)}`;
    throw badOption(why, 'Give a string, a number or a boolean.');
  }
  return table;
}

function parseObject(input: unknown, what: string, example: string): Record<string, unknown> {
  if (typeof input === 'object' && input !== null && !Array.isArray(input)) return { ...input };
  throw badOption(`${what} is ${quote(input)}, not an object`, `Write, for example, ${example}.`);
}
