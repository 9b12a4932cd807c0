// The membership changes that an administrator can request, and the progress of a migration.
// Nothing migrates until its size has been shown and confirmed.

import { useState } from 'preact/hooks';
import type { PlanResponse } from '../../api/members.ts';
import type { Member, StatusResponse, TransferProgress } from '../../api/status.ts';
import { NodeError, requestCluster, sendJson } from '../api/node-api.ts';
import { formatAmount, formatCount, formatList, formatSize } from '../text/formatting.ts';
import { action, card, field, meter, notice, whenLoaded } from '../ui/components.ts';
import { confirm, dialog, openDialog, openForm } from '../ui/dialog.ts';
import { useLoaded } from '../ui/hooks.ts';
import { table } from '../ui/table.ts';
import { type Child, input, p } from '../ui/tags.ts';
import { describeTransfer, isDown, mayBeRunning } from './advice.ts';
import type { JoinCommand } from './join-command.ts';

interface Change {
  readonly name: string;
  readonly title: string;
  readonly warning?: string;
  /** The request body for POST /v1/plan. */
  readonly plan: object;
  readonly request: { readonly method: string; readonly body?: string };
  readonly query?: string;
}

/** A data center may be unable to spare a node, so its conditions have the advice. */
function adviseOnDownNode({ dataCenters }: StatusResponse): string {
  return dataCenters === undefined
    ? 'restart it, replace it, or declare it lost'
    : 'the Overview page says what to do';
}

export function memberActions(member: Member, status: StatusResponse): Child {
  const { name } = member;
  const doubt = mayBeRunning(member, status)
    ? `${name} may be running, so look at its own console first. `
    : '';
  const removal = { name, plan: { remove: name }, request: { method: 'DELETE' } };
  const lost = {
    title: `Declare ${name} lost`,
    warning: `${doubt}${name} must never be restarted with its data.`,
    query: 'lost=true',
  };
  const remove = () =>
    openDialog(ChangeDialog, {
      ...removal,
      ...(isDown(member) ? lost : { title: `Remove ${name}` }),
    });
  return [
    action('Change share…', () => askForShare(member)),
    action(isDown(member) ? 'Declare lost…' : 'Remove…', remove, { kind: 'danger' }),
  ];
}

function askForShare({ name, capacity: current }: Member): void {
  const share = input({
    name: 'share',
    type: 'number',
    min: 0.1,
    max: 100,
    step: 'any',
    required: true,
    defaultValue: String(current),
  });
  openForm({
    title: `Change the share of ${name}`,
    body: field('Share', share, 'A node with twice the share gets twice the slots.'),
    submitText: 'Show plan',
    async submit(values) {
      const capacity = Number(values('share'));
      openDialog(ChangeDialog, {
        name,
        title: `Change the share of ${name} to ${capacity}`,
        plan: { capacity: { [name]: capacity } },
        request: { method: 'PATCH', body: JSON.stringify({ capacity }) },
      });
      return undefined;
    },
  });
}

function ChangeDialog({ name, title, warning, plan, request, query }: Change): Child {
  const preview = useLoaded(() => sendJson<PlanResponse>('POST', '/v1/plan', plan), []);
  const [lateRisks, setLateRisks] = useState<readonly string[]>();
  const { copyLoss = [], shortages = [] } = preview.data ?? {};
  const risks = lateRisks ?? [...copyLoss, ...shortages];
  const submit = async () => {
    const parameters = new URLSearchParams(query);
    if (risks.length > 0) parameters.set('force', 'true');
    try {
      await requestCluster(`/v1/members/${encodeURIComponent(name)}?${parameters}`, request);
      return 'The change has started';
    } catch (error) {
      if (!(error instanceof NodeError && error.code === 'CONFIRMATION_REQUIRED')) throw error;
      // The cluster has changed since the preview, so the user is asked again.
      setLateRisks([error.message]);
      return undefined;
    }
  };
  const usualText = preview.data?.slots === 0 ? 'Apply' : 'Move the slots';
  const moveText = risks.length > 0 ? `${usualText} anyway` : usualText;
  return dialog({
    title,
    submit,
    isDisabled: preview.data === undefined,
    isDangerous: request.method === 'DELETE',
    submitText: copyLoss.length > 0 ? 'Give up the replicas' : moveText,
    body: [
      whenLoaded(preview, (shown) => [p(describeMigration(shown)), diskTable(shown)]),
      warning && notice('warning', warning),
      risks.length > 0 && notice('warning', `But ${risks.join('; ')}.`),
    ],
  });
}

/** Shows what the join of a node would move. The node itself starts the change. */
export function AdditionDialog({ name, dataCenter }: JoinCommand['node']): Child {
  const add = { name, host: name, rack: 'rack1', dataCenter };
  const preview = useLoaded(() => sendJson<PlanResponse>('POST', '/v1/plan', { add }), []);
  const describe = (plan: PlanResponse) => [
    p(describeMigration(plan)),
    diskTable(plan),
    plan.warnings.map((warning) => notice('warning', `Afterwards ${warning}`)),
    plan.shortages?.map((shortage) => notice('warning', `But ${shortage}.`)),
    p(`Nothing moves until ${name} starts. It checks the room on its own disk before it joins.`),
  ];
  return dialog({
    title: `Add ${name}`,
    body: whenLoaded(preview, describe),
    submitText: undefined,
    submit: async () => undefined,
  });
}

export function describeMigration({ slots, bytes }: Pick<PlanResponse, 'slots' | 'bytes'>): string {
  if (slots === 0) return 'No slots would move.';
  if (bytes === 0) return `${formatAmount(slots, 'slot')} would move without copying any data.`;
  const size = bytes === undefined ? '' : `, about ${formatSize(bytes)}`;
  return `${formatAmount(slots, 'slot')} would move${size}.`;
}

/** Returns the table of each node's disk before and after a plan, if the plan moves data. */
export function diskTable({ disks = [] }: Pick<PlanResponse, 'disks'>): Child {
  if (disks.every(({ changeBytes }) => changeBytes === 0)) return null;
  const usageColumn = (title: string, field: 'usedBytes' | 'usedBytesAfter') => {
    const cell = ({ [field]: bytes, totalBytes }: (typeof disks)[number]) => {
      if (bytes === undefined || !totalBytes) return '–';
      return `${formatSize(bytes)} (${Math.round((100 * bytes) / totalBytes)}%)`;
    };
    return { title, kind: 'number', cell } as const;
  };
  return table(disks, [
    { title: 'Node', cell: ({ node }) => node },
    {
      title: 'Change',
      kind: 'number',
      cell: ({ changeBytes }) =>
        `${changeBytes < 0 ? '−' : '+'}${formatSize(Math.abs(changeBytes))}`,
    },
    {
      title: 'Disk',
      kind: 'number',
      cell: ({ totalBytes }) => (totalBytes === undefined ? '–' : formatSize(totalBytes)),
    },
    usageColumn('Used before', 'usedBytes'),
    usageColumn('Used after', 'usedBytesAfter'),
  ]);
}

/** Returns the cards of the migration and of the rebuilds that are in progress. */
export function transferCards(status: StatusResponse, isAdmin: boolean): Child[] {
  const rebuilds = (status.rebuilds ?? []).map((rebuild) => {
    const note = describeTransfer(rebuild).join(' · ');
    return card({ title: `${rebuild.node} is rebuilding its data`, note }, bytesMeter(rebuild));
  });
  return [migrationCard(status, isAdmin), ...rebuilds];
}

function bytesMeter({ bytesDone = 0, bytesLeft }: TransferProgress): Child {
  if (bytesLeft === undefined || bytesDone + bytesLeft === 0) return null;
  return meter(bytesDone / (bytesDone + bytesLeft), 'Bytes copied');
}

function migrationCard(status: StatusResponse, isAdmin: boolean): Child {
  const { members, moves } = status;
  if (moves === undefined) return null;
  const { slotsTotal, slotsLeft, slotsWaiting, waitsFor } = moves;
  const progress = [
    `${formatCount(slotsTotal - slotsLeft)} of ${formatCount(slotsTotal)} slots have moved`,
    ...describeTransfer(moves),
  ];
  const question = {
    title: 'Cancel the migration?',
    text: 'Leaving nodes will stay, and nodes without slots will leave.',
    submitText: 'Cancel migration',
  };
  const cancel = () =>
    confirm(question, async () => {
      await requestCluster('/v1/plan', { method: 'DELETE' });
      return 'The slots are migrating back';
    });
  const blocked = `${formatAmount(slotsWaiting, 'slot')} must wait for ${formatList(waitsFor)}`;
  const remedy = members.some((each) => waitsFor.includes(each.name) && mayBeRunning(each, status))
    ? 'it may be running, so look at its own console'
    : adviseOnDownNode(status);
  return card(
    {
      title: 'Migration in progress',
      note: progress.join(' · '),
      actions: isAdmin && action('Cancel migration…', cancel, { kind: 'danger' }),
    },
    bytesMeter(moves) ?? meter(1 - slotsLeft / slotsTotal, 'Slots moved'),
    waitsFor.length > 0 && notice('warning', `${blocked}: ${remedy}.`),
  );
}
