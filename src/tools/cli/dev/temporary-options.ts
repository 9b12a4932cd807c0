// Validates the options of startCluster(), and converts them to the contents of a configuration
// file. The values of settings and keyspaces are left to the validation of that file.

import { resolve } from 'node:path';
import { badOption } from '../../../base/errors.ts';
import { REPLICA_OFFSET } from '../../config/sentinel-config.ts';
import { NODES_MAX } from './dev-layout.ts';
import { quote } from './dev-request.ts';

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
  readonly port: number | undefined;
  readonly password: string | undefined;
  readonly configuration: Readonly<Record<string, unknown>>;
}

/** Throws BAD_OPTION. */
export function parseTemporaryOptions(input: unknown): TemporaryOptions {
  const options = parseObject(input, 'the argument of startCluster()', '{ nodes: 3 }');
  const {
    nodes = DEFAULT_NODE_COUNT,
    keyspaces = [],
    settings = {},
    password,
    port,
    ...rest
  } = options;
  const unknown = Object.keys(rest).find((name) => name !== 'program');
  if (unknown !== undefined) {
    const fix = 'The options are nodes, port, keyspaces, settings and password.';
    throw badOption(`startCluster() has no option ${quote(unknown)}`, fix);
  }
  if (typeof nodes !== 'number' || !Number.isInteger(nodes) || nodes < 1 || nodes > NODES_MAX) {
    const fix = `Give a whole number from 1 to ${NODES_MAX}.`;
    throw badOption(`"nodes" cannot be ${quote(nodes)}`, fix);
  }
  if (password !== undefined && (typeof password !== 'string' || !/^[^\0]+$/.test(password))) {
    throw badOption('"password" is empty or not text', 'Give a string, or leave it out.');
  }
  const configuration = { ...parseSettings(settings) };
  const tables = parseKeyspaces(keyspaces);
  if (tables.length > 0) configuration.keyspaces = tables;
  return { count: nodes, port: parsePort(port), password, configuration };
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
    const keyspace = parseTable(each, `keyspaces[${index}]`, example);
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
