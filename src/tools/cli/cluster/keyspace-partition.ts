// `kvorum keyspace gather` and `spread` make a keyspace unpartitioned or partitioned, by an
// ordinary slot migration.

import type { Command } from 'commander';
import { badOption } from '../../../base/errors.ts';
import type { TopologyReport } from '../../../cluster/node/control/members/member-changes.ts';
import type { PartitionReport } from '../../../cluster/node/control/members/partition-report.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import {
  fetchJson,
  type HttpFlags,
  keyspacePath,
  queryOf,
  sendJson,
} from '../../admin/http-request.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { printData, printJson, printNote } from '../terminal/output.ts';
import {
  addWaitOptions,
  CHANGE_TIMEOUT,
  type WaitFlags,
  waitForMigration,
} from './migration-wait.ts';
import { formatPartition } from './partition-format.ts';

const MODES = {
  gather: {
    partition: 'none',
    description: 'keep all keys on the same N nodes, where transactions across slots are fastest',
    help: `
Examples:
  $ kvorum plan --gather jobs        how much data would move, and to which nodes
  $ kvorum keyspace gather jobs --wait
  Keyspace jobs is not partitioned and stays on n1, n3, n4, because an operator asked for that …

Each of these nodes needs disk space for the whole keyspace. All requests are served during the
migration.`,
  },
  spread: {
    partition: 'slots',
    description: 'keep the keys spread over all nodes',
    help: `
Examples:
  $ kvorum keyspace spread default --wait
  Keyspace default is partitioned, because an operator asked for that at 2026-11-20T04:10Z

Transactions and scripts may still span slots. The cluster does not gather the keyspace again by
itself.`,
  },
} as const;

interface PartitionFlags extends WaitFlags {
  readonly force?: boolean;
}

export function definePartitionCommands(parent: Command): void {
  for (const [verb, { description, help, partition }] of Object.entries(MODES)) {
    addWaitOptions(addHttpOptions(parent.command(verb).description(description), CHANGE_TIMEOUT))
      .argument('<name>', 'keyspace name or number')
      .option('--force', 'proceed even if disks lack room')
      .addHelpText('after', `${help} kvorum plan --cancel reverts a running migration.`)
      .action((name: string, flags: PartitionFlags) => changePartition(flags, name, partition));
  }
}

/** Chooses the mode of a keyspace. Rejects like sendJson(). */
export async function setPartition(
  flags: HttpFlags & Pick<PartitionFlags, 'force'>,
  name: string,
  partition: 'none' | 'slots',
) {
  const path = `${keyspacePath(name)}/partition${queryOf({ force: flags.force })}`;
  return await sendJson<TopologyReport>(flags, 'PUT', path, { partition });
}

async function changePartition(
  flags: PartitionFlags,
  nameOrNumber: string,
  partition: 'none' | 'slots',
): Promise<void> {
  const { name } = await fetchJson<Keyspace>(flags, keyspacePath(nameOrNumber));
  const reportIn = ({ partitions }: TopologyReport) =>
    partitions.find(({ keyspace }) => keyspace === name);
  const isFinished = (topology: TopologyReport) => !isMoving(reportIn(topology));
  let topology = await setPartition(flags, name, partition);
  if (flags.wait) topology = await waitForMigration(flags, topology, isFinished);
  const report = reportIn(topology);
  const isTogether = report?.state === 'gathering' || report?.state === 'unpartitioned';
  if (report === undefined || isTogether !== (partition === 'none')) {
    const why = `the change of keyspace ${name} was cancelled or reversed by another request`;
    throw badOption(why, 'See kvorum status, and repeat it if you want it.');
  }
  if (flags.json) return printJson(topology);
  printData(`${formatPartition(report)}\n`);
  if (isMoving(report)) printNote('kvorum status shows the progress');
}

function isMoving(report: PartitionReport | undefined): boolean {
  return report?.state === 'gathering' || report?.state === 'spreading';
}
