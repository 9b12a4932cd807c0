// The table of commands. Each command is in a file of its own, which is loaded only when the
// command is used, so that `kvorum --help` is fast. That file exports `define…(command)`, which
// adds the options, the help and the action.

import { Command } from 'commander';

export interface CommandRow {
  readonly name: string;
  readonly summary: string;
  /** Whether the command may change keys with several requests, and fail between them. */
  readonly hasManyWrites?: boolean;
  readonly load: () => Promise<(command: Command) => void>;
}

export const COMMANDS: readonly CommandRow[] = [
  {
    name: 'dev',
    summary: 'run a local cluster of real node processes (start here)',
    load: async () => (await import('./dev/dev.ts')).defineDev,
  },
  {
    name: 'init',
    summary: 'prepare a cluster on servers: password, certificates, settings',
    load: async () => (await import('./node/init.ts')).defineInit,
  },
  {
    name: 'start',
    summary: 'run one node',
    load: async () => (await import('./node/start.ts')).defineStart,
  },
  {
    name: 'status',
    summary: 'show the health, load and data of all nodes',
    load: async () => (await import('./cluster/status.ts')).defineStatus,
  },
  {
    name: 'plan',
    summary: 'preview the slot migration for a join, leave or capacity change',
    load: async () => (await import('./cluster/plan.ts')).definePlan,
  },
  {
    name: 'safe-to-stop',
    summary: 'check whether a node may be restarted now',
    load: async () => (await import('./cluster/safe-to-stop.ts')).defineSafeToStop,
  },
  {
    name: 'upgrade',
    summary: 'finish an upgrade that is held open',
    load: async () => (await import('./cluster/upgrade.ts')).defineUpgrade,
  },
  {
    name: 'leave',
    summary: 'remove a node from its cluster',
    load: async () => (await import('./cluster/leave.ts')).defineLeave,
  },
  {
    name: 'recover',
    summary: 'recover a cluster that has lost a majority of its voters',
    load: async () => (await import('./cluster/recover.ts')).defineRecover,
  },
  {
    name: 'data-center',
    summary: 'list, add and remove the data centers of a cluster',
    load: async () => (await import('./cluster/data-center.ts')).defineDataCenter,
  },
  {
    name: 'keyspace',
    summary: 'list, create, alter and drop the keyspaces of a cluster',
    load: async () => (await import('./cluster/keyspace.ts')).defineKeyspace,
  },
  {
    name: 'settings',
    summary: 'show and change the settings of a cluster',
    load: async () => (await import('./cluster/settings.ts')).defineSettings,
  },
  {
    name: 'config',
    summary: 'check a configuration file before a node starts with it',
    load: async () => (await import('./node/config-check.ts')).defineConfig,
  },
  {
    name: 'doctor',
    summary: 'check the data directory of a stopped node',
    load: async () => (await import('./node/doctor.ts')).defineDoctor,
  },
  {
    name: 'repair',
    summary: 'compare replicas now and repair differences',
    load: async () => (await import('./cluster/repair.ts')).defineRepair,
  },
  {
    name: 'backup',
    summary: 'back up a running cluster to a directory or object storage',
    load: async () => (await import('./backup/backup.ts')).defineBackup,
  },
  {
    name: 'restore',
    summary: 'restore keys from a backup',
    hasManyWrites: true,
    load: async () => (await import('./backup/restore.ts')).defineRestore,
  },
  {
    name: 'clone',
    summary: 'turn copied data directories into an independent cluster',
    load: async () => (await import('./node/clone.ts')).defineClone,
  },
  {
    name: 'get',
    summary: 'print the value of a key',
    load: async () => (await import('./keys/get.ts')).defineGet,
  },
  {
    name: 'put',
    summary: 'store a value under a key',
    load: async () => (await import('./keys/put.ts')).definePut,
  },
  {
    name: 'del',
    summary: 'delete keys',
    hasManyWrites: true,
    load: async () => (await import('./keys/del.ts')).defineDel,
  },
  {
    name: 'export',
    summary: 'write all keys as JSON lines, or follow their changes',
    load: async () => (await import('./export/export.ts')).defineExport,
  },
  {
    name: 'import',
    summary: 'import keys from Redis, an RDB file or an export',
    hasManyWrites: true,
    load: async () => (await import('./import/import.ts')).defineImport,
  },
  {
    name: 'consumer',
    summary: 'list and remove the consumers of the change feed',
    load: async () => (await import('./export/consumer.ts')).defineConsumer,
  },
  {
    name: 'explain',
    summary: 'show the state of a key on each replica, and why',
    load: async () => (await import('./keys/explain.ts')).defineExplain,
  },
  {
    name: 'docs',
    summary: 'search the manual, or print a page, an example or a deployment file',
    load: async () => (await import('./docs.ts')).defineDocs,
  },
  {
    name: 'completion',
    summary: 'print a script that completes commands in bash, zsh or fish',
    load: async () => {
      const { defineCompletion } = await import('./completion.ts');
      return (command) => defineCompletion(command, buildFullProgram);
    },
  },
];

/** The commands with which Kvorum starts its own child processes. No help lists them. */
export const INTERNAL_COMMANDS: readonly CommandRow[] = [
  {
    name: 'dev-node',
    summary: 'run a node of a development cluster',
    load: async () => (await import('./dev/dev-node.ts')).defineDevNode,
  },
  {
    name: 'dev-temporary',
    summary: 'run a development cluster for kvorum/testing',
    load: async () => (await import('./dev/temporary-cluster.ts')).defineTemporaryCluster,
  },
];

/** Builds the program with every command loaded, including all options. */
export async function buildFullProgram(): Promise<Command> {
  const root = new Command('kvorum');
  for (const { name, summary, load } of COMMANDS) {
    const define = await load();
    define(root.command(name).description(summary));
  }
  return root;
}
