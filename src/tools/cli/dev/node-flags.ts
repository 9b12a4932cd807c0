// The flags with which the nodes of a development cluster start.

import { Command } from 'commander';
import { DEV_CLUSTER_NAME } from '../../config/member-list.ts';
import {
  defaultMemoryFor,
  memoryAvailable,
  type NodeConfig,
  readNodeConfig,
} from '../../config/node-config.ts';
import { addSettingFlags } from '../../config/node-setting.ts';
import { preloadSecretFiles } from '../../config/secret-files.ts';
import type { FoundNodes } from './dev-data.ts';
import { clusterFlag, type DevNode } from './dev-layout.ts';

export interface DevOptions {
  /** The values of the flags that every node gets, by the name of the flag. */
  readonly flags: Readonly<Record<string, string | undefined>>;
  /** The value of KVORUM_PASSWORD for the nodes. */
  readonly password: string | undefined;
}

/**
 * Validates the settings of the initial nodes, and rejects as `kvorum start` would. Resolves with
 * the configuration of the first node.
 */
export async function checkSettings(found: FoundNodes, options: DevOptions): Promise<NodeConfig> {
  const [node] = found.nodes as readonly [DevNode];
  const words = startFlags(node, membershipFlags(found, node), options);
  const command = addSettingFlags(new Command().option('--config <file>'));
  const flags = command.parse(words, { from: 'user' }).opts();
  const config = await readNodeConfig(flags, { KVORUM_PASSWORD: options.password });
  preloadSecretFiles(config);
  return config;
}

/**
 * Returns the arguments of `kvorum start`. `membership` holds the flags that identify the cluster.
 */
export function startFlags(
  { name, directory }: DevNode,
  membership: readonly string[],
  { flags }: DevOptions,
): string[] {
  return [
    '--node-id',
    name,
    '--data',
    directory,
    '--cluster-name',
    DEV_CLUSTER_NAME,
    ...membership,
    ...Object.entries(flags).flatMap(([flag, value]) =>
      value === undefined ? [] : [`--${flag}`, value],
    ),
  ];
}

export function membershipFlags({ nodes, haveTopology }: FoundNodes, node: DevNode): string[] {
  return haveTopology ? joinFlags(node, nodes) : ['--cluster', clusterFlag(nodes)];
}

/** Returns the flags of a node that learns the topology from its directory or from other nodes. */
export function joinFlags(node: DevNode, nodes: readonly DevNode[]): string[] {
  const { clientAddress, dataCenter, httpAddress, peerAddress } = node;
  const others = nodes.filter(({ name }) => name !== node.name).map((each) => each.httpAddress);
  return [
    '--listen',
    clientAddress,
    '--http',
    httpAddress,
    '--peer',
    peerAddress,
    ...(dataCenter === undefined ? [] : ['--dc', dataCenter]),
    ...(others.length === 0 ? [] : ['--join', others.join(',')]),
  ];
}

/** Value of --memory for each node: the nodes divide the memory that a single one would use. */
export function memoryPerNode(count: number): string {
  return `${Math.floor(defaultMemoryFor(memoryAvailable() / count) / 1024)}kb`;
}
