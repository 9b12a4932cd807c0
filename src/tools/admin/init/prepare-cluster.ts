// The three jobs of `kvorum init`: a new cluster, further nodes, and new certificates. They only
// write files, and contact no server. Each job checks all of its input before it writes.

import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { badOption } from '../../../base/errors.ts';
import { throwIfAny } from '../../config/config-errors.ts';
import { readConfigFile } from '../../config/config-file.ts';
import type { ConfigFile } from '../../config/config-schema.ts';
import { formatVariables, updateVariables } from './admin-variables.ts';
import {
  type Authority,
  computeExpiry,
  countValidDays,
  createAuthority,
  issueCertificate,
} from './certificates.ts';
import {
  ClusterDirectory,
  type Entries,
  FILES,
  type Inventory,
  listMembers,
} from './cluster-directory.ts';
import {
  checkNodes,
  hasSeveralDataCenters,
  hostOf,
  listWarnings,
  type PlannedNode,
  parseHosts,
  parseSharedNames,
  requireLocations,
} from './host-list.ts';
import {
  chooseSharedSettings,
  formatFounderConfig,
  formatJoinerConfig,
  formatUnit,
  listMissingFiles,
  nameService,
} from './node-files.ts';
import { warnOfGrownLayout, warnOfNewLayout } from './planned-layout.ts';
import {
  DEFAULT_PROXY_ADDRESS,
  formatProxyConfig,
  listProxyWarnings,
  parseProxyAddresses,
  updateProxyConfig,
} from './proxy-config.ts';

/** With these names in each certificate, clients can also verify a node through an SSH tunnel. */
const LOOPBACK_NAMES = ['localhost', '127.0.0.1', '::1'];

/** The longest lifetime that Apple's systems accept, even from a private authority. */
const APPLE_DAYS_MAX = 825;

export interface InitOptions {
  readonly out: string;
  /** The lifetime of the certificates of the nodes. */
  readonly days: number;
}

interface NewClusterOptions extends InitOptions {
  readonly names?: string | undefined;
  /** The addresses at which HAProxy listens. */
  readonly proxy?: string | undefined;
  readonly redisMode?: string | undefined;
}

export interface Prepared {
  readonly inventory: Inventory;
  /** The nodes whose files were written. */
  readonly written: readonly PlannedNode[];
  readonly expiry: Date;
  readonly warnings: readonly string[];
}

export async function createCluster(
  hosts: string,
  { out, days, names = '', proxy = DEFAULT_PROXY_ADDRESS, redisMode }: NewClusterOptions,
): Promise<Prepared> {
  const nodes = parseHosts({ value: hosts, from: '--hosts' });
  checkNewNodes(nodes, nodes, '--hosts');
  const inventory = { nodes, gone: [], names: parseSharedNames({ value: names, from: '--names' }) };
  const proxyAddresses = parseProxyAddresses(proxy);
  const directory = new ClusterDirectory(out);
  return await directory.change('new', async () => {
    const authority = await createAuthority();
    const expiry = computeExpiry(authority, days);
    const prepared = {
      inventory,
      written: nodes,
      expiry,
      warnings: [
        ...listWarnings(nodes),
        ...warnOfNewLayout(nodes),
        ...listProxyWarnings(proxyAddresses),
        ...warnOfLifetime(expiry),
      ],
    };
    const secrets = { [FILES.password]: generateSecret(), [FILES.secret]: generateSecret() };
    const configure = (node: PlannedNode) => {
      return formatFounderConfig(node, inventory, { 'redis-mode': redisMode });
    };
    const entries = {
      ...secrets,
      [FILES.authority]: authority.certificate,
      [FILES.authorityKey]: authority.key,
      [FILES.variables]: formatVariables(out, inventory),
      [FILES.proxy]: formatProxyConfig(proxyAddresses, inventory),
      ...(await buildFolders(prepared, { authority, secrets, configure })),
    };
    directory.create(entries, inventory);
    return prepared;
  });
}

export async function addNodes(hosts: string, { out, days }: InitOptions): Promise<Prepared> {
  const directory = new ClusterDirectory(out);
  return await directory.change('existing', async () => {
    const earlier = directory.readInventory();
    const seeds = listMembers(earlier);
    const usedNames = [...earlier.nodes.map(({ name }) => name), ...directory.list()];
    const written = parseHosts({ value: hosts, from: '--add' }, usedNames);
    const repeated = seeds.find((seed) => written.some(({ listen }) => listen === seed.listen));
    if (repeated !== undefined) {
      const fix =
        `Nothing was changed. Use the folder ${join(out, repeated.name)}. If that node has left ` +
        `the cluster, first add "${repeated.name}" to the list gone in ` +
        `${join(out, FILES.inventory)}.`;
      throw badOption(`${repeated.listen} is already prepared, as ${repeated.name}`, fix);
    }
    refuseFormerNames(written, earlier);
    const members = [...seeds, ...written];
    checkNewNodes(written, members, '--add');
    const nodes = [...earlier.nodes, ...written];
    const inventory = { ...earlier, nodes };
    const authority = directory.readAuthority();
    const config = readFirstConfig(out, seeds);
    const template = config ?? chooseSharedSettings(earlier);
    const expiry = computeExpiry(authority, days);
    const warnings = [
      ...listWarnings(members),
      ...warnOfGrownLayout(members),
      ...listMissingFiles(template),
      ...warnOfLifetime(expiry),
    ];
    if (config === undefined) {
      warnings.push(
        `no member has a ${FILES.config} in ${out}; ` +
          'copy your own settings and keyspaces from an existing server to each new node',
      );
    }
    if (hasSeveralDataCenters(members) && template.gossip !== 'wan') {
      warnings.push(
        'gossip is set for a local network; if the data centers are far apart, set ' +
          `gossip = "wan" in each ${FILES.config}, in ${out} and on the servers, and restart ` +
          'one node at a time',
      );
    }
    const prepared = { inventory, written, expiry, warnings };
    const secrets = {
      [FILES.password]: directory.readText(FILES.password),
      [FILES.secret]: directory.readText(FILES.secret),
    };
    const configure = (node: PlannedNode) => formatJoinerConfig(node, { nodes, seeds, template });
    directory.create(await buildFolders(prepared, { authority, secrets, configure }), inventory);
    return updateOtherFiles(directory, prepared);
  });
}

/** Old and new certificates work together, so an interrupted renewal can simply be repeated. */
export async function renewCertificates({ out, days }: InitOptions): Promise<Prepared> {
  const directory = new ClusterDirectory(out);
  return await directory.change('existing', async () => {
    const inventory = directory.readInventory();
    const authority = directory.readAuthority();
    const nodes = listMembers(inventory);
    const expiry = computeExpiry(authority, days);
    const prepared = { inventory, written: nodes, expiry, warnings: warnOfLifetime(expiry) };
    for (const node of nodes) directory.refuseForeignCertificate(node, authority);
    for (const node of nodes) {
      directory.replaceCertificate(node, await certifyNode(node, authority, prepared));
    }
    return updateOtherFiles(directory, prepared);
  });
}

/** Makes the folders of all members, admin.env and haproxy.cfg agree with the other files. */
function updateOtherFiles(directory: ClusterDirectory, prepared: Prepared): Prepared {
  const { inventory } = prepared;
  directory.editFile(FILES.variables, (text) => updateVariables(text, inventory));
  const warnings = [
    ...prepared.warnings,
    ...updateProxyFile(directory, inventory),
    ...directory.updateCopies(listMembers(inventory)),
  ];
  return { ...prepared, warnings };
}

/** Updates the servers in haproxy.cfg, or creates the file. Returns a warning if it cannot. */
function updateProxyFile(directory: ClusterDirectory, inventory: Inventory): string[] {
  if (!directory.list().includes(FILES.proxy)) {
    directory.addFile(FILES.proxy, formatProxyConfig([DEFAULT_PROXY_ADDRESS], inventory));
    return [];
  }
  const warnings: string[] = [];
  directory.editFile(FILES.proxy, (text) => {
    const updated = updateProxyConfig(text, inventory);
    if (updated !== undefined) return updated;
    const path = join(directory.path, FILES.proxy);
    warnings.push(`${path} has no section "backend kvorum"; update its servers yourself`);
    return text;
  });
  return warnings;
}

function warnOfLifetime(expiry: Date): string[] {
  if (countValidDays(expiry) <= APPLE_DAYS_MAX) return [];
  return [
    `macOS and iOS reject a certificate that is valid for more than ${APPLE_DAYS_MAX} days, ` +
      `counted from yesterday; for their clients, use --days ${APPLE_DAYS_MAX - 1} or less`,
  ];
}

function refuseFormerNames(newNodes: readonly PlannedNode[], { gone }: Inventory): void {
  const names = newNodes.map(({ name }) => name.toLowerCase());
  const reused = gone.find((name) => names.includes(name.toLowerCase()));
  if (reused === undefined) return;
  const fix = 'The cluster remembers that name. Give the node another name, or omit the name.';
  throw badOption(`--add: ${reused} is the name of a former member`, fix);
}

function checkNewNodes(
  newNodes: readonly PlannedNode[],
  nodes: readonly PlannedNode[],
  from: string,
): void {
  checkNodes(nodes, from);
  requireLocations(newNodes, nodes);
  const reserved = Object.values(FILES).find((file) => newNodes.some(({ name }) => name === file));
  if (reserved === undefined) return;
  throw badOption(`${from}: ${reserved} is the name of a file`, 'Give the node another name.');
}

interface FolderParts {
  readonly authority: Authority;
  readonly secrets: Entries;
  readonly configure: (node: PlannedNode) => string;
}

async function buildFolders(
  prepared: Prepared,
  { authority, secrets, configure }: FolderParts,
): Promise<Entries> {
  const folders: Record<string, Entries> = {};
  for (const node of prepared.written) {
    folders[node.name] = {
      ...secrets,
      [FILES.authority]: authority.certificate,
      [FILES.certificate]: await certifyNode(node, authority, prepared),
      [FILES.config]: configure(node),
      [FILES.unit]: formatUnit(node, nameService(node, prepared.inventory.nodes)),
    };
  }
  return folders;
}

function certifyNode(node: PlannedNode, authority: Authority, { inventory, expiry }: Prepared) {
  const hosts = [hostOf(node), ...inventory.names, ...LOOPBACK_NAMES];
  return issueCertificate(authority, { name: node.name, hosts, expiry });
}

function readFirstConfig(out: string, nodes: readonly PlannedNode[]): ConfigFile | undefined {
  const path = nodes.map(({ name }) => join(out, name, FILES.config)).find(existsSync);
  if (path === undefined) return undefined;
  const { config, faults } = readConfigFile(path);
  throwIfAny(faults);
  return config;
}

/** Returns a random secret in hexadecimal digits, which need no escaping in a URL or a shell. */
function generateSecret(): string {
  return `${randomBytes(32).toString('hex')}\n`;
}
