// Generates the configuration file and the systemd unit of a node for `kvorum init`.

import { readFileSync } from 'node:fs';
import { isIP } from 'node:net';
import { join, normalize } from 'node:path';
import { stringify } from 'smol-toml';
import { assert } from '../../../base/assert.ts';
import { joinAddress, splitAddress } from '../../../base/ids.ts';
import type { ConfigFile, MemberTable } from '../../config/config-schema.ts';
import { isModulePath } from '../../config/keyspace-list.ts';
import { HTTP_OFFSET, PEER_OFFSET } from '../../config/member-list.ts';
import { PATHS } from '../../config/node-setting.ts';
import { PACKAGE_ROOT } from '../../package-root.ts';
import { FILES, type Inventory, listMembers } from './cluster-directory.ts';
import {
  countServers,
  hasNetworkName,
  hasSeveralDataCenters,
  hostOf,
  type PlannedNode,
  SAFE_SERVER_COUNT,
  serverOf,
} from './host-list.ts';

const CONFIG_HEADER = `# Start this node with: kvorum start --config kvorum.toml
# Put further settings above the first [[table]]; see docs/reference/configuration.md.
`;
/** The settings that describe one node, and which a further node therefore does not inherit. */
const OWN_SETTINGS: readonly (keyof ConfigFile)[] = [
  'node-id',
  'listen',
  'http',
  'peer',
  'metrics-listen',
  'sentinel-port',
  'replica-port',
  'advertise',
  'host',
  'rack',
  'dc',
  'capacity',
  'cluster',
  'members',
  'join',
  'replace',
  'tls-key',
];
const FOLDER_SETTINGS: ConfigFile = {
  'paths-relative-to': 'file',
  data: 'data',
  'password-file': FILES.password,
  'cluster-secret-file': FILES.secret,
  'tls-cert': FILES.certificate,
  'tls-ca': FILES.authority,
};

/** Returns the settings that all nodes of a new cluster have. */
export function chooseSharedSettings(inventory: Inventory): ConfigFile {
  const httpNames = inventory.names.filter((name) => isIP(name) === 0);
  return {
    gossip: hasSeveralDataCenters(listMembers(inventory)) ? 'wan' : undefined,
    'http-names': httpNames.length > 0 ? httpNames : undefined,
  };
}

export function formatFounderConfig(
  node: PlannedNode,
  inventory: Inventory,
  chosen: ConfigFile,
): string {
  const { nodes } = inventory;
  const members = nodes.map((each) => buildMemberTable(each, nodes));
  return formatConfig(node, { ...chooseSharedSettings(inventory), ...chosen, members });
}

interface Joining {
  /** All nodes, including the new nodes and the former members. */
  readonly nodes: readonly PlannedNode[];
  readonly seeds: readonly PlannedNode[];
  /** The settings of an earlier node, to which the operator may have added keyspaces. */
  readonly template: ConfigFile;
}

export function formatJoinerConfig(node: PlannedNode, { nodes, seeds, template }: Joining): string {
  const inherited = { ...template };
  for (const setting of OWN_SETTINGS) delete inherited[setting];
  const { name, ...location } = buildMemberTable(node, nodes);
  return formatConfig(node, {
    ...inherited,
    ...location,
    advertise: hasNetworkName(node) ? hostOf(node) : undefined,
    join: seeds.map(({ listen }) => listen),
  });
}

/**
 * Returns a warning for each inherited setting whose file a new folder lacks. The files are not
 * copied, because they may exist only on the servers, and a module may import further files.
 */
export function listMissingFiles(template: ConfigFile): string[] {
  const inherited = PATHS.filter(
    (name) => !OWN_SETTINGS.includes(name) && !(name in FOLDER_SETTINGS),
  );
  const modules = new Set(
    template.keyspaces?.flatMap(({ merge }) => merge ?? []).filter(isModulePath),
  );
  const supplied: readonly string[] = [
    FILES.authority,
    FILES.certificate,
    FILES.password,
    FILES.secret,
  ];
  return [
    ...inherited.map((name) => ({ name, path: template[name] })),
    ...[...modules].map((path) => ({ name: 'merge', path })),
  ]
    .filter(({ path }) => typeof path === 'string' && !supplied.includes(normalize(path)))
    .map(({ name, path }) => {
      return (
        `${name} = ${JSON.stringify(path)} is inherited without its file; ` +
        'copy that file from an existing server before you start a new node'
      );
    });
}

function formatConfig(node: PlannedNode, settings: ConfigFile): string {
  const config: ConfigFile = {
    'node-id': node.name,
    ...settings,
    ...chooseBindAddresses(node),
    ...FOLDER_SETTINGS,
  };
  return `${CONFIG_HEADER}\n${stringify(config).trimEnd()}\n`;
}

/**
 * A node with a host name listens on all addresses. On the server itself, that name may resolve to
 * loopback, as on Debian, or to a public address that no interface has.
 */
function chooseBindAddresses(node: PlannedNode): ConfigFile {
  if (!hasNetworkName(node)) return {};
  const { port } = splitAddress(node.listen);
  return {
    listen: joinAddress('::', port),
    http: joinAddress('::', port + HTTP_OFFSET),
    peer: joinAddress('::', port + PEER_OFFSET),
  };
}

/**
 * Nodes on one server get the same `host`, so that they share no key. With too few servers, as in a
 * trial on one machine, that would cost replicas, so each node counts as a host.
 */
export function buildMemberTable(node: PlannedNode, nodes: readonly PlannedNode[]): MemberTable {
  const first = findFirstOnServer(node, nodes);
  const sharesHost = first !== node && countServers(nodes) >= SAFE_SERVER_COUNT;
  return sharesHost ? { ...node, host: first.name } : node;
}

function findFirstOnServer(node: PlannedNode, nodes: readonly PlannedNode[]): PlannedNode {
  return nodes.find((other) => serverOf(other) === serverOf(node)) ?? node;
}

/** Returns the name of a node's service, and of its directories in /etc and /var/lib. */
export function nameService(node: PlannedNode, nodes: readonly PlannedNode[]): string {
  return findFirstOnServer(node, nodes) === node ? 'kvorum' : `kvorum-${node.name}`;
}

/**
 * Derives a unit from deploy/kvorum.service, which has the limits and the sandbox. A fixed user can
 * own the secrets, and `env` finds the program wherever it is installed for all users.
 */
export function formatUnit(node: PlannedNode, service: string): string {
  const flags = `--config /etc/${service}/${FILES.config} --data /var/lib/${service}`;
  const replacements = {
    Description: `Description=Kvorum node ${node.name}`,
    ExecStart: `ExecStart=/usr/bin/env kvorum start ${flags}`,
    SyslogIdentifier: `SyslogIdentifier=kvorum-${node.name}`,
    DynamicUser: 'User=kvorum\nPrivateTmp=yes',
    StateDirectory: `StateDirectory=${service}`,
  };
  const template = readFileSync(join(PACKAGE_ROOT, 'deploy/kvorum.service'), 'utf8');
  let unit = template.slice(template.indexOf('[Unit]'));
  for (const [key, replacement] of Object.entries(replacements)) {
    const line = new RegExp(`^${key}=.*$`, 'm');
    assert(line.test(unit), 'the shipped unit has each line that is replaced');
    unit = unit.replace(line, replacement);
  }
  return `# To install this unit, see docs/operating/production.md#systemd.\n\n${unit}`;
}
