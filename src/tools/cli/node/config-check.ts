// `kvorum config check [FILE]` runs all startup checks that open no port or data directory, and
// prints the resulting settings. Without --node-id it checks every member in the file.

import type { Command } from 'commander';
import { badOption, type KvorumError } from '../../../base/errors.ts';
import type { Log } from '../../../base/host/host.ts';
import { type Defect, findDefects } from '../../../base/host/network/certificate-defects.ts';
import { openSecurity } from '../../../base/host/network/security.ts';
import { readCredentials } from '../../../base/host/network/tls-files.ts';
import { nodeClock } from '../../../base/host/node-clock.ts';
import { silentLog } from '../../../base/host/node-log.ts';
import { listLayoutWarnings } from '../../../cluster/node/data-centers/layout-warnings.ts';
import { PlacedTopology } from '../../../cluster/topology/placed-topology.ts';
import {
  mergesOf,
  type NodeConfig,
  nodeConfigs,
  readConfiguration,
  refuseOpenClients,
} from '../../config/node-config.ts';
import { addSettingFlags, type Setting } from '../../config/node-setting.ts';
import { listWantedProcesses, processConfigs } from '../../config/process-config.ts';
import { checkMergeFunctionsAlone, formatCheckResult } from '../../daemon/merge-candidates.ts';
import { createAccessControl } from '../../daemon/node-access.ts';
import { keyspaceTable } from '../cluster/keyspace.ts';
import { type Column, printData, printJson, printNote, textTable } from '../terminal/output.ts';

const HELP = `
Examples:
  $ kvorum config check kvorum.toml
  Node  Redis protocol  HTTP            Peers           DC   Rack   Host  Data
  n1    127.0.0.1:7001  127.0.0.1:8001  127.0.0.1:9001  dc1  rack1  n1    .kvorum/n1

  Number  Name      N  R  W  Quorum  Conflicts  Durability
       0  default   1  1  1  sloppy  latest     fsync

  Setting  Value  From
  memory   64mb   kvorum.toml:2

  kvorum.toml: the configuration is valid
  $ kvorum config check kvorum.toml --node-id n2 --memory 2gb

Flags and KVORUM_… variables apply as they do for kvorum start. No port or data directory is
opened. Exit code 0: the configuration is valid; 2: the message says what is invalid;
1: a merge function breaks its laws, or the file cannot be read.`;

const NODE_COLUMNS: readonly Column<ReturnType<typeof plannedNode>>[] = [
  { title: 'Node', text: ({ name }) => name },
  { title: 'Redis protocol', text: ({ listen }) => listen },
  { title: 'HTTP', text: ({ http }) => http },
  { title: 'Peers', text: ({ peer }) => peer },
  { title: 'DC', text: ({ dc }) => dc },
  { title: 'Rack', text: ({ rack }) => rack },
  { title: 'Host', text: ({ host }) => host },
  { title: 'Data', text: ({ data }) => data },
];

const SETTING_COLUMNS: readonly Column<Setting & { readonly name: string }>[] = [
  { title: 'Setting', text: ({ name }) => name },
  { title: 'Value', text: ({ value }) => value },
  { title: 'From', text: ({ from }) => from },
];

export function defineConfig(command: Command): void {
  command.addHelpText('after', HELP);
  const check = command
    .command('check')
    .description('validate a configuration file and show the resulting settings')
    .argument('[file]', 'a configuration file (TOML); by default KVORUM_CONFIG, or none');
  addSettingFlags(check)
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action(async (file: string | undefined, flags: Readonly<Record<string, unknown>>) => {
      const configuration = await readConfiguration({ ...flags, config: file }, process.env);
      const configs = nodeConfigs(configuration);
      const processes = configs.flatMap(listProcesses) as [NodeConfig, ...NodeConfig[]];
      const nodes = processes.map(plannedNode);
      const [{ isListed, join, topology }] = configs;
      // A joining node does not know the members on which its keyspaces will be placed.
      const placed = join.length > 0 && !isListed ? undefined : new PlacedTopology(topology);
      const { clusterId, keyspaces } = placed ?? topology;
      const settings = [...configuration.settings].map(([name, { value, from }]) => {
        const shown = name === 'scale-webhook' ? hidePath(value) : value;
        return { name, value: shown, from: from.replace(`${name} in `, '') };
      });
      const merges = await checkMergeFunctionsAlone(mergesOf(topology));
      await checkFiles(processes);
      for (const warning of placed ? listLayoutWarnings(placed) : []) printNote(`note: ${warning}`);
      if (flags.json) return printJson({ file, clusterId, nodes, keyspaces, settings, merges });
      const valid = `${file === undefined ? 'The' : `${file}: the`} configuration is valid`;
      const verdict = [...merges.map(formatCheckResult), valid];
      const tables = [
        textTable(NODE_COLUMNS, nodes),
        keyspaceTable(keyspaces),
        ...(settings.length === 0 ? [] : [textTable(SETTING_COLUMNS, settings)]),
      ];
      printData(`${[...tables, verdict.join('\n')].join('\n\n')}\n`);
    });
}

/** Returns the configuration of each process of a node. Throws BAD_OPTION. */
function listProcesses(config: NodeConfig): NodeConfig[] {
  return config.processes === 1 ? [config] : processConfigs(config, listWantedProcesses(config));
}

/** The path and the query of a webhook may have a token. */
function hidePath(url: string): string {
  return `${new URL(url).origin}/…`;
}

/** Returns the settings with which a node would start. */
function plannedNode(config: NodeConfig) {
  const { member, clientBind, httpBind, peerBind, dataDirectory } = config;
  return {
    name: member.name,
    listen: clientBind,
    http: httpBind,
    peer: peerBind,
    dc: member.dataCenter,
    rack: member.rack,
    host: member.host,
    capacity: member.capacity,
    data: dataDirectory,
  };
}

/** Checks the certificate, secret, password and ACL files. Rejects with BAD_OPTION. */
async function checkFiles(configs: readonly [NodeConfig, ...NodeConfig[]]): Promise<void> {
  const parts = { clock: nodeClock(), log: silentLog };
  const opened = await openSecurity(configs[0].security, parts);
  opened.close();
  await checkCertificate(configs);
  const log: Log = { ...silentLog, warn: (_, fields) => printNote(`note: ${fields?.why}`) };
  const access = await createAccessControl(configs[0], { ...parts, log, running: () => undefined });
  for (const config of configs) refuseOpenClients(config, access.initialAccount.mayAll);
}

/**
 * Rejects with BAD_OPTION if the certificate works for none of the nodes. One node is enough,
 * because each machine may have its own certificate under the same path.
 */
async function checkCertificate(configs: readonly [NodeConfig, ...NodeConfig[]]): Promise<void> {
  const { tls, isTlsRequired } = configs[0].security;
  if (tls === undefined) return;
  const credentials = await readCredentials(tls, Date.now());
  const faults: KvorumError[] = [];
  const notes = new Set<string>();
  for (const { member, security } of configs) {
    const defects = await findDefects(credentials, security.tls ?? tls);
    // Clients may reach a node by another name than the one that it advertises.
    const fault = defects.find(({ kind }) => kind !== 'client-host');
    if (fault !== undefined) faults.push(describeDefect(fault, member.name));
    if (defects[0] !== undefined) notes.add(describeDefect(defects[0], member.name).message);
  }
  if (isTlsRequired && faults.length === configs.length) throw faults[0];
  for (const note of notes) printNote(`note: ${note}`);
}

function describeDefect({ kind, error }: Defect, node: string): KvorumError {
  const isOfNode = kind === 'peer-host' || kind === 'client-host';
  return isOfNode ? badOption(`${error.message} of ${node}`, error.fix) : error;
}
