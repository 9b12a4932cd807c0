// The Ring page: slot ownership, live progress of joins and leaves, and the membership changes that
// an operator can request. Nothing migrates until the number of slots has been shown and confirmed.

import { type ComponentChild, h } from 'preact';
import { useState } from 'preact/hooks';
import {
  bar,
  ConfirmButton,
  ConfirmDialog,
  CopyText,
  colorOf,
  panel,
  renderError,
  useTask,
} from './components.ts';
import { formatCount, formatDuration, formatList, formatSize } from './formatting.ts';
import { type Member, NodeError, requestCluster, requestJson, type Status } from './node-api.ts';
import { isDown } from './overview-page.ts';

const SLOTS = 16_384;
const RADIUS = 42;

export function RingPage({ status }: { readonly status: Status }): ComponentChild {
  const { members, moves } = status;
  const present = members.filter(({ state }) => state !== 'gone' && state !== 'lost');
  return h(
    'div',
    { class: 'page' },
    h('h1', null, 'Ring'),
    moves !== undefined && progressPanel(moves),
    h(
      'div',
      { class: 'columns' },
      panel('Slots', ring(status)),
      panel(
        `Members in epoch ${status.epoch}`,
        h(
          'div',
          { class: 'members' },
          present.map((each) => h(MemberRow, { member: each, status, key: each.name })),
        ),
      ),
    ),
    panel(
      'Add a node',
      h(
        'p',
        null,
        'Run this on the new machine. Keys migrate to the new node automatically, without ' +
          'interrupting clients.',
      ),
      h(CopyText, { text: joinCommand(members) }),
    ),
  );
}

function joinCommand(members: readonly Member[]): string {
  const alive = members.filter(({ isAlive }) => isAlive).map((each) => each.clientAddress);
  const [, port = '7001'] = /:(\d+)$/.exec(alive[0] ?? '') ?? [];
  const taken = members.map(({ name }) => name);
  let number = members.length + 1;
  while (taken.includes(`n${number}`)) number += 1;
  const node = `--node-id n${number} --listen HOST:${port}`;
  return `npx kvorum start ${node} --join ${alive.slice(0, 2).join(',')}`;
}

function progressPanel(moves: NonNullable<Status['moves']>): ComponentChild {
  const { slotsWaiting = 0, waitsFor = [] } = moves;
  const done = moves.slotsTotal - moves.slotsLeft;
  const left = [
    moves.bytesLeft === undefined ? [] : `${formatSize(moves.bytesLeft)} left`,
    moves.leftMs === undefined ? [] : `about ${formatDuration(moves.leftMs)}`,
  ].flat();
  return panel(
    'Migration in progress',
    bar(done / moves.slotsTotal, 'slots moved'),
    h(
      'p',
      null,
      `${formatCount(done)} of ${formatCount(moves.slotsTotal)} slots have moved. ` +
        `${left.join(', ')}`,
    ),
    waitsFor.length > 0 &&
      h(
        'p',
        { class: 'trouble' },
        `${formatCount(slotsWaiting)} slots are waiting for ${formatList(waitsFor)}: restart it, ` +
          'replace it, or declare it lost below.',
      ),
    h(ConfirmButton, {
      label: 'Cancel migration',
      call: 'Leaving nodes will stay, and nodes without slots will leave. Continue?',
      action: async () => {
        await requestCluster('/v1/plan', { method: 'DELETE' });
      },
    }),
  );
}

function ring({ owners, members }: Status): ComponentChild {
  const names = members.map(({ name }) => name);
  const arcs = owners.map(([from, to, name]) =>
    h(
      'path',
      { d: arc(from / SLOTS, (to + 1) / SLOTS), stroke: colorOf(name, names), key: from },
      h('title', null, `${name}: slots ${from} to ${to}`),
    ),
  );
  // Shares are counted from `owners`, because other nodes serve the slots of a node that is down.
  const slotsOf = (owner: string) =>
    owners.reduce((sum, [from, to, name]) => sum + (name === owner ? to + 1 - from : 0), 0);
  const shares = names.flatMap((name) => {
    const slots = slotsOf(name);
    if (slots === 0) return [];
    const text = `${name} ${((100 * slots) / SLOTS).toFixed(1)} %`;
    return h('li', { key: name, style: { '--node': colorOf(name, names) } }, text);
  });
  const label = 'Ring of slots, coloured by the node that serves them';
  return h(
    'figure',
    { class: 'ring' },
    h('svg', { viewBox: '0 0 100 100', role: 'img', 'aria-label': label }, arcs),
    h('figcaption', null, h('ul', null, shares)),
  );
}

/** Returns the SVG path of an arc between two fractions of the full circle. */
function arc(from: number, to: number): string {
  const at = (share: number) => {
    const angle = 2 * Math.PI * share - Math.PI / 2;
    return `${50 + RADIUS * Math.cos(angle)} ${50 + RADIUS * Math.sin(angle)}`;
  };
  const end = Math.min(to, from + 0.9999);
  return `M${at(from)}A${RADIUS} ${RADIUS} 0 ${end - from > 0.5 ? 1 : 0} 1 ${at(end)}`;
}

function MemberRow({
  member,
  status,
}: {
  readonly member: Member;
  readonly status: Status;
}): ComponentChild {
  const { name, capacity, dataCenter, rack } = member;
  const [proposal, setProposal] = useState<ProposedChange>();
  const task = useTask();
  const preview = (change: Omit<ProposedChange, keyof Preview>) =>
    task.run(async () => {
      const body = JSON.stringify(change.body);
      const counted = await requestJson<Preview>('/v1/plan', {
        method: 'POST',
        body,
      });
      setProposal({ ...change, ...counted });
    });
  const confirm = (shown: ProposedChange) =>
    task.run(async () => {
      const query = new URLSearchParams(shown.query);
      if (givesUpCopies(shown)) query.set('force', 'true');
      try {
        await requestCluster(`/v1/members/${encodeURIComponent(name)}?${query}`, shown.request);
        setProposal(undefined);
      } catch (error) {
        if (!(error instanceof NodeError && error.code === 'CONFIRMATION_REQUIRED')) throw error;
        // The cluster has changed since the preview, so the user is asked again and shown the
        // consequence.
        setProposal({ ...shown, copyLoss: [error.message] });
      }
    });
  const leave = isDown(member)
    ? {
        what: `${name} is declared lost and must never be restarted with its data`,
        ...{ body: { remove: name }, request: { method: 'DELETE' }, query: '?lost=true' },
      }
    : { what: `${name} leaves`, body: { remove: name }, request: { method: 'DELETE' } };
  const names = status.members.map((each) => each.name);
  return h(
    'article',
    { class: 'member', style: { '--node': colorOf(name, names) } },
    h('h3', null, name, h('small', null, formatMemberState(member))),
    h('p', { class: 'where' }, `${dataCenter} · ${rack} · share ${capacity}`),
    proposal === undefined
      ? h(
          'p',
          { class: 'actions' },
          h(
            'button',
            { type: 'button', disabled: task.isRunning, onClick: () => preview(leave) },
            isDown(member) ? 'Declare lost …' : 'Remove …',
          ),
          h(ShareForm, { member, isBusy: task.isRunning, preview }),
        )
      : h(
          ConfirmDialog,
          {
            label: givesUpCopies(proposal) ? 'Yes, discard the replicas' : 'Yes, move them',
            isBusy: task.isRunning,
            ...{ yes: () => confirm(proposal), no: () => setProposal(undefined) },
          },
          h('b', null, `${proposal.what}: `),
          formatMigrationPreview(proposal),
          givesUpCopies(proposal) && h('strong', null, ` But ${proposal.copyLoss?.join('; ')}.`),
        ),
    renderError(task.error),
  );
}

function formatMemberState(member: Member): string {
  const slots = `${formatCount(member.slots)} slots`;
  if (isDown(member)) return `down, ${slots}`;
  return member.state === 'in' ? slots : `${member.state}, ${slots}`;
}

/** The response of POST /v1/plan. */
interface Preview {
  readonly slots: number;
  readonly bytes?: number;
  /** The replicas that would be given up. Nodes of the previous release do not report this. */
  readonly copyLoss?: readonly string[];
}

function givesUpCopies({ copyLoss = [] }: Preview): boolean {
  return copyLoss.length > 0;
}

interface ProposedChange extends Preview {
  readonly what: string;
  /** The request body for POST /v1/plan. */
  readonly body: object;
  readonly request: { readonly method: string; readonly body?: string };
  readonly query?: string;
}

function formatMigrationPreview({ slots, bytes }: ProposedChange): string {
  if (slots === 0) return 'No slots would move.';
  if (bytes === 0) return `${formatCount(slots)} slots would move without copying any data.`;
  const size = bytes === undefined ? '' : `, about ${formatSize(bytes)}`;
  return `${formatCount(slots)} slots would move${size}.`;
}

function ShareForm({
  member,
  isBusy,
  preview,
}: {
  readonly member: Member;
  readonly isBusy: boolean;
  readonly preview: (change: Omit<ProposedChange, keyof Preview>) => void;
}): ComponentChild {
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    const capacity = Number(form.get('share'));
    preview({
      what: `The share of ${member.name} changes to ${capacity}`,
      body: { capacity: { [member.name]: capacity } },
      request: { method: 'PATCH', body: JSON.stringify({ capacity }) },
    });
  };
  const input = { name: 'share', type: 'number', min: 0.1, max: 100, step: 'any', required: true };
  return h(
    'form',
    { onSubmit: submit },
    h('label', null, 'Share ', h('input', { ...input, defaultValue: String(member.capacity) })),
    h('button', { disabled: isBusy }, 'Change …'),
  );
}
