// `kvorum plan` previews the slot migration that a membership change would cause, and applies the
// change with --yes. With --cancel it reverts a change whose migration is still in progress.

import type { Command } from 'commander';
import { badOption } from '../../../base/errors.ts';
import { formatByteSize } from '../../../base/size-text.ts';
import type { ProposedChange } from '../../../cluster/node/control/members/change-preview.ts';
import type {
  ChangePreview,
  TopologyReport,
} from '../../../cluster/node/control/members/member-changes.ts';
import type { MemberReport } from '../../../cluster/node/status.ts';
import { fetchJson, memberPath, queryOf, sendJson } from '../../admin/http-request.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { printData, printJson, printOutput } from '../terminal/output.ts';
import { adaptCommands } from '../terminal/suggested-commands.ts';
import { formatDisks } from './disk-table.ts';
import { setPartition } from './keyspace-partition.ts';
import { formatDurationMs } from './migration-format.ts';
import {
  addWaitOptions,
  CHANGE_TIMEOUT,
  type WaitFlags,
  waitForMigration,
} from './migration-wait.ts';
import { formatPlannedPartitions, formatUseOfNewNode } from './partition-format.ts';

const HELP = `
Examples:
  $ kvorum plan --remove n4
  12288 slots would move, about 410 MB in 9 s
  Node    Data   Change    Disk    Used before     Used after
  n1    410 MB  +137 MB  2.0 GB  450 MB (22 %)  587 MB (29 %)
  …
  $ kvorum plan --remove n4 --yes
  12288 slots move, about 410 MB in 9 s: kvorum status shows the progress
  $ kvorum plan --capacity n1=2      n1 gets twice the share of the others
  $ kvorum plan --add n5
  9882 slots would move, about 330 MB in 8 s
  It joins with: kvorum start --node-id n5 --listen HOST:PORT --join 127.0.0.1:7001
  Keyspaces that would spread to n5: default, …
  Keyspace jobs would not use n5, because it is not partitioned
  $ kvorum plan --add n5 --replace n3        n5 gets the slots of n3, which is dead or leaves
  $ kvorum plan --gather jobs        what kvorum keyspace gather would move
  $ kvorum plan --copysets           few replica groups, for a cluster with scattered slots
  $ kvorum plan --cancel
  the slot migration is being reverted: kvorum status shows the progress

Nothing moves without --yes or --cancel. With --cancel, leaving nodes stay, and joining nodes that
have no slots yet leave. To undo a capacity change, first set the previous capacity.
KVORUM_URL is the default for --url.`;

const NOTHING_TO_CONVERT = 'The slots are in copysets already.';

interface PlanFlags extends WaitFlags {
  readonly add?: string;
  readonly replace?: string;
  readonly remove?: string;
  readonly capacity?: string;
  readonly gather?: string;
  readonly spread?: string;
  readonly copysets?: boolean;
  readonly rack?: string;
  readonly dc?: string;
  readonly host?: string;
  readonly yes?: boolean;
  readonly force?: boolean;
  readonly cancel?: boolean;
}

export function definePlan(command: Command): void {
  addHttpOptions(command, CHANGE_TIMEOUT)
    .option('--add <name>', 'a node that would join')
    .option('--replace <node>', 'the node that the --add node would replace')
    .option('--remove <node>', 'a node that would leave')
    .option('--capacity <node=number>', "change a node's relative share of the keys")
    .option('--gather <keyspace>', 'a keyspace that would move to the same N nodes')
    .option('--spread <keyspace>', 'an unpartitioned keyspace that would spread over all nodes')
    .option('--copysets', 'place the slots in few replica groups, which makes requests cheaper')
    .option('--rack <name>', 'rack of the --add node')
    .option('--dc <name>', 'data center of the --add node')
    .option('--host <name>', 'physical server of the --add node')
    .option('--yes', 'apply the change, unless it is --add')
    .option('--force', 'with --yes: proceed even if keys lose replicas, or disks lack room')
    .option('--cancel', 'revert the slot migration in progress');
  addWaitOptions(command, 'with --cancel: wait until the slots are back, showing progress')
    .addHelpText('after', HELP)
    .action(async (flags: PlanFlags) => {
      if (flags.cancel) return await cancel(flags);
      if (flags.wait) {
        const fix = 'Leave it out, and follow the change with kvorum status.';
        throw badOption('plan waits only together with --cancel', fix);
      }
      const old = await memberToReplace(flags);
      const change = parseChange(flags, old);
      const preview = await sendJson<ChangePreview>(flags, 'POST', '/v1/plan', change);
      const isApplied = flags.yes === true && change.add === undefined;
      if (isApplied) await applyChange(flags, change);
      if (flags.json) return printJson(preview);
      printData(`${adaptCommands(formatPreview(preview, isApplied))}\n`);
      for (const line of formatDisks(preview, isApplied)) printData(`${line}\n`);
      if (change.copysets && preview.slots === 0) printData(`${NOTHING_TO_CONVERT}\n`);
      if (change.add === undefined) return;
      printData(`It joins with: ${adaptCommands(await buildStartCommand(flags, old))}\n`);
      if (flags.replace !== undefined) return;
      for (const line of formatUseOfNewNode(change.add.name, preview)) printData(`${line}\n`);
    });
}

async function cancel(flags: PlanFlags): Promise<void> {
  const { add, remove, capacity, gather, spread, copysets } = flags;
  if ([add, remove, capacity, gather, spread, copysets].some((change) => change !== undefined)) {
    throw badOption('--cancel cannot be combined with a new change', 'Use it alone.');
  }
  let topology = await sendJson<TopologyReport>(flags, 'DELETE', '/v1/plan');
  if (flags.wait) topology = await waitForMigration(flags, topology, ({ moves }) => !moves);
  const outcome = flags.wait
    ? 'the slot migration has been reverted'
    : 'the slot migration is being reverted: kvorum status shows the progress';
  printOutput(flags, topology, () => adaptCommands(outcome));
}

/** Returns the member to be replaced, whose location the new node should inherit. */
async function memberToReplace(flags: PlanFlags): Promise<MemberReport | undefined> {
  const { add, replace } = flags;
  if (replace === undefined) return undefined;
  if (add === undefined)
    throw badOption(
      '--replace needs a new node',
      'Specify the new node with --add, as in --add n7.',
    );
  const { members } = await fetchJson<TopologyReport>(flags, '/v1/topology');
  return members.find(({ name }) => name === replace);
}

function parseChange(flags: PlanFlags, old: MemberReport | undefined): ProposedChange {
  const { add, replace, remove, capacity, gather, spread } = flags;
  const changes: ProposedChange[] = [];
  if (add !== undefined) {
    const { host = add, rack = old?.rack ?? 'rack1', dc = old?.dataCenter ?? 'dc1' } = flags;
    const leaving = replace === undefined ? {} : { remove: replace };
    changes.push({ add: { name: add, host, rack, dataCenter: dc }, ...leaving });
  }
  if (remove !== undefined) changes.push({ remove });
  if (gather !== undefined) changes.push({ gather });
  if (spread !== undefined) changes.push({ spread });
  if (flags.copysets) changes.push({ copysets: true });
  if (capacity !== undefined) {
    const [, node, share] = /^(.+)=(\d+(?:\.\d+)?)$/.exec(capacity) ?? [];
    if (node === undefined)
      throw badOption(
        `invalid --capacity "${capacity}"`,
        'Use NODE=NUMBER, as in --capacity n1=2.',
      );
    changes.push({ capacity: { [node]: Number(share) } });
  }
  const [change] = changes;
  if (change !== undefined && changes.length === 1) return change;
  throw badOption(
    'a plan covers exactly one change',
    'Specify one of --add, --remove, --capacity, --gather, --spread and --copysets.',
  );
}

async function applyChange(
  flags: PlanFlags,
  { remove, capacity = {}, gather, spread, copysets }: ProposedChange,
): Promise<void> {
  const query = queryOf({ force: flags.force });
  if (copysets) await sendJson(flags, 'POST', `/v1/copysets${query}`);
  if (gather !== undefined) await setPartition(flags, gather, 'none');
  if (spread !== undefined) await setPartition(flags, spread, 'slots');
  if (remove !== undefined) await sendJson(flags, 'DELETE', `${memberPath(remove)}${query}`);
  for (const [name, share] of Object.entries(capacity)) {
    await sendJson(flags, 'PATCH', `${memberPath(name)}${query}`, { capacity: share });
  }
}

function formatPreview(preview: ChangePreview, isApplied: boolean): string {
  const { slots, bytes, durationMs, slotsWaiting, waitsFor, warnings } = preview;
  const needsForce = !isApplied && preview.copyLoss.length > 0;
  const problems = [
    ...formatPlannedPartitions(preview.partitions).map((line) => `\n${line}`),
    ...warnings.map((warning) => `\nafterwards ${warning}`),
    ...(needsForce ? [`\n${preview.copyLoss.join('; ')}: this requires --force`] : []),
  ].join('');
  // A capacity change may only reorder the replicas of some keys, which moves no data.
  if (slots === 0) {
    return `${isApplied ? 'done: no copies have to move' : 'no copies would move'}${problems}`;
  }
  let size = bytes === undefined ? '' : `, about ${formatByteSize(bytes)}`;
  if (bytes === 0) size = ' without copying any data';
  const time = durationMs === undefined ? '' : ` in ${formatDurationMs(durationMs)}`;
  const waiting =
    slotsWaiting === 0
      ? ''
      : `\n${slotsWaiting} of them wait until ${waitsFor.join(', ')} is back, replaced or lost`;
  const rest = `${waiting}${problems}`;
  if (!isApplied) return `${slots} slots would move${size}${time}${rest}`;
  return `${slots} slots move${size}${time}: kvorum status shows the progress${rest}`;
}

async function buildStartCommand(flags: PlanFlags, old: MemberReport | undefined): Promise<string> {
  const { members } = await fetchJson<TopologyReport>(flags, '/v1/topology');
  const known = members.find(({ state, name }) => state === 'in' && name !== old?.name);
  const flagValues = {
    rack: flags.rack ?? old?.rack,
    dc: flags.dc ?? old?.dataCenter,
    host: flags.host,
    capacity: old?.capacity === 1 ? undefined : old?.capacity,
    listen: 'HOST:PORT',
    join: known?.clientAddress,
    replace: old?.name,
  };
  const flagTexts = Object.entries(flagValues).flatMap(([flag, value]) => {
    return value === undefined ? [] : [`--${flag} ${value}`];
  });
  return `kvorum start --node-id ${flags.add} ${flagTexts.join(' ')}`;
}
