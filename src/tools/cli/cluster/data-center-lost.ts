// `kvorum data-center remove --lost` gives up data centers that will never return. It first shows
// what may be lost, and changes nothing without --force.

import { printable } from '../../../base/byte-text.ts';
import { SLOT_COUNT } from '../../../base/ids.ts';
import type { LossReport } from '../../../cluster/node/control/members/loss-report.ts';
import type { TopologyReport } from '../../../cluster/node/control/members/member-changes.ts';
import { findDamagedKeys } from '../../admin/export/damaged-keys.ts';
import { fetchJson, queryOf, sendJson } from '../../admin/http-request.ts';
import { printData, printNote, printOutput, textTable } from '../terminal/output.ts';
import { formatCopies } from './data-center-change.ts';
import { type WaitFlags, waitForMigration } from './migration-wait.ts';

export interface LostFlags extends WaitFlags {
  readonly discard?: string;
  readonly dryRun?: boolean;
  readonly force?: boolean;
}

export async function giveUpDataCenters(names: readonly string[], flags: LostFlags): Promise<void> {
  const send = (options: { readonly dryRun?: boolean; readonly force?: boolean | undefined }) => {
    const query = queryOf({ names: names.join(), discard: flags.discard, ...options });
    return sendJson<LossReport>(flags, 'POST', `/v1/lost-data-centers${query}`);
  };
  const preview = await send({ dryRun: true });
  if (flags.dryRun) {
    printOutput(flags, preview, formatLoss);
    return;
  }
  if (!flags.json) printData(`${formatLoss(preview)}\n`);
  const report = await send({ force: flags.force });
  // A repeated request does not know what the first request has found.
  const mayBeDamaged =
    report.nodes.length === 0 || report.keyspaces.some((each) => each.mayLoseLoggedWrites);
  if (flags.wait) {
    const topology = await fetchJson<TopologyReport>(flags, '/v1/topology');
    await waitForMigration(flags, topology, hasReplacedLostMembers);
  } else if (mayBeDamaged && !flags.json) {
    printNote('To list the keys that have arrived only in part, repeat the command with --wait.');
  }
  const damaged = flags.wait && mayBeDamaged ? await findDamagedKeys(flags) : undefined;
  const damagedKeys = damaged?.map(({ key, keyspace }) => ({ keyspace, key: printable(key) }));
  const subject =
    names.length === 1 ? `data center ${names[0]} is` : `data centers ${names.join(' and ')} are`;
  printOutput(flags, { ...report, damagedKeys }, () => {
    return [...formatDamage(damagedKeys), `The ${subject} given up.`].join('\n');
  });
}

function formatDamage(keys: readonly { keyspace: string; key: string }[] | undefined): string[] {
  if (keys === undefined) return [];
  const transactions = 'Search the logs of the nodes for "transaction may be incomplete".';
  if (keys.length === 0) return ['No key lacks a page.', transactions];
  return [
    'These keys lack pages, and cannot be read. Delete, overwrite or restore them:',
    ...keys.map(({ key, keyspace }) => `  ${keyspace}: ${key}`),
    transactions,
  ];
}

function hasReplacedLostMembers({ members, moves }: TopologyReport): boolean {
  return (
    moves === undefined && members.every(({ slots, state }) => state !== 'lost' || slots === 0)
  );
}

type KeyspaceLoss = LossReport['keyspaces'][number];

function formatLoss(report: LossReport): string {
  const { appointsVoters, keyspaces, nodes, shortages, silentMs } = report;
  if (nodes.length === 0) return 'All these nodes have been declared lost already.';
  const silence =
    silentMs === undefined ? '' : `, last heard from ${Math.round(silentMs / 1000)} s ago`;
  const columns = [
    { title: 'Keyspace', text: ({ name }: KeyspaceLoss) => name },
    { title: 'Copies before', text: (each: KeyspaceLoss) => formatCopies(each.copiesBefore) },
    { title: 'Copies after', text: (each: KeyspaceLoss) => formatCopies(each.copiesAfter) },
    { title: 'May be lost', text: describeRisk },
  ];
  return [
    `Nodes to declare lost: ${nodes.join(', ')}${silence}.`,
    ...(appointsVoters ? ['Too few voters are left, so new voters are appointed.'] : []),
    '',
    textTable(columns, keyspaces),
    '',
    'Every write that has reached a remaining node is kept.',
    ...shortages.map((shortage) => `warning: ${shortage}`),
  ].join('\n');
}

function describeRisk(loss: KeyspaceLoss): string {
  const { isActiveActive, lostSlots, mayLoseLoggedWrites, mayLosePlainWrites } = loss;
  if (lostSlots === SLOT_COUNT) return 'all keys';
  if (lostSlots > 0) return `all keys of ${lostSlots} slots, and the last writes of all kinds`;
  if (mayLoseLoggedWrites) return 'the last writes of all kinds, and parts of transactions';
  if (!mayLosePlainWrites) return 'no acknowledged write';
  return isActiveActive
    ? 'the last mergeable writes, such as SET, INCR and HSET'
    : 'the last plain writes, such as SET';
}
