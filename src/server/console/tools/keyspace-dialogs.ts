// The dialogs that create, alter and drop a keyspace. An alteration shows its plan first.

import { useState } from 'preact/hooks';
import type {
  ChangeResponse,
  DropResponse,
  ReportResponse as Keyspace,
} from '../../api/keyspaces.ts';
import { keyspacePath } from '../api/key-access.ts';
import { sendJson } from '../api/node-api.ts';
import { describeMigration, diskTable } from '../cluster/membership.ts';
import { capitalize, formatAmount, formatDuration, formatList } from '../text/formatting.ts';
import { dropdown, field, notice, whenLoaded } from '../ui/components.ts';
import { dialog } from '../ui/dialog.ts';
import { onText, useLoaded } from '../ui/hooks.ts';
import { table } from '../ui/table.ts';
import { type Child, code, div, input, p, tag } from '../ui/tags.ts';

type Plan = ChangeResponse['plan'];

/** An option of a keyspace, its label, and either its choices or an example. */
type OptionField = readonly [option: string, label: string, choices: readonly string[] | string];

const MAIN_FIELDS: readonly (readonly OptionField[])[] = [
  [
    ['consistency', 'Consistency', ['eventual', 'linearizable']],
    ['conflict-rule', 'Conflict rule', ['latest', 'siblings']],
    ['preset', 'Preset', ['local-quorum', 'active-active']],
  ],
  [
    ['n', 'Copies', '3'],
    ['r', 'Read quorum', 'majority'],
    ['w', 'Write quorum', 'majority'],
  ],
];
const MORE_FIELDS: readonly (readonly OptionField[])[] = [
  [
    ['durability', 'Durability', ['fsync', 'interval']],
    ['quorum', 'Quorum', ['sloppy', 'strict']],
    ['partition', 'Partitioning', ['auto', 'slots', 'none']],
  ],
  [
    ['ttl', 'Default expiry', '30m or never'],
    ['merge', 'Merge function', 'none'],
    ['order', 'Order', ['connection', 'key']],
  ],
  [
    ['maxmemory', 'Size limit', '1gb'],
    ['maxmemory-policy', 'Eviction policy', 'noeviction'],
  ],
];

/** Copies per data center are written as `east=3, west=2`. */
function formatOption(value: unknown): string {
  if (typeof value !== 'object' || value === null) return String(value ?? '');
  return Object.entries(value)
    .map((pair) => pair.join('='))
    .join(', ');
}

function parseOption(option: string, text: string): unknown {
  if (/^\d+$/.test(text)) return Number(text);
  if (option !== 'n' || !text.includes('=')) return text;
  const pairs = text.split(',').map((pair) => pair.split('=').map((part) => part.trim()));
  return Object.fromEntries(pairs.map(([name, count]) => [name, Number(count)]));
}

interface KeyspaceDialogProps {
  /** Undefined for a new keyspace. */
  readonly keyspace: Keyspace | undefined;
  readonly onChange: () => void;
}

export function KeyspaceDialog({ keyspace, onChange }: KeyspaceDialogProps): Child {
  const [name, setName] = useState(keyspace?.name ?? '');
  /** Only edited options are sent, so that the cluster derives the others. */
  const [edits, setEdits] = useState<Readonly<Record<string, string>>>({});
  const [plan, setPlan] = useState<Plan>();
  const current = (option: string) => formatOption(keyspace?.options[option]);
  const changed = Object.entries(edits).filter(
    ([option, text]) => text.trim() !== '' && text !== current(option),
  );
  const options = Object.fromEntries(
    changed.map(([option, text]) => [option, parseOption(option, text.trim())]),
  );
  const renderField = ([option, label, choices]: OptionField) => {
    const value = edits[option] ?? current(option);
    const set = (text: string) => {
      setEdits((before) => ({ ...before, [option]: text }));
      setPlan(undefined);
    };
    if (typeof choices === 'string')
      return field(label, input({ value, onInput: onText(set), placeholder: choices }));
    const offered = [...new Set([current(option), ...choices])];
    return field(
      label,
      dropdown(
        offered.map((choice) => [choice, choice || 'default']),
        value,
        set,
      ),
    );
  };
  const renderRows = (rows: typeof MAIN_FIELDS) =>
    rows.map((row) => div({ class: 'row' }, row.map(renderField)));
  const isLossy = plan !== undefined && plan.copyLoss.length > 0;
  const lacksRoom = (plan?.shortages ?? []).length > 0;
  const submit = async () => {
    const alter = (query: string) => {
      return sendJson<ChangeResponse>('PATCH', `${keyspacePath(name)}?${query}`, options);
    };
    if (keyspace === undefined) await sendJson('POST', '/v1/keyspaces', { name, ...options });
    else if (plan === undefined) {
      setPlan((await alter('dryRun=true')).plan);
      return undefined;
    } else await alter(`force=${isLossy || lacksRoom}`);
    onChange();
    return keyspace === undefined ? 'Keyspace created' : 'Keyspace altered';
  };

  const applyText = lacksRoom ? 'Apply anyway' : 'Apply';
  const nextStep = plan === undefined ? 'Show plan' : isLossy ? 'Give up the replicas' : applyText;
  return dialog({
    title: keyspace === undefined ? 'New keyspace' : `Alter the keyspace ${keyspace.name}`,
    submitText: keyspace === undefined ? 'Create' : nextStep,
    submit,
    isDangerous: isLossy || lacksRoom,
    isDisabled: keyspace !== undefined && changed.length === 0,
    body: [
      keyspace === undefined &&
        field(
          'Name',
          input({ value: name, onInput: onText(setName), required: true, placeholder: 'locks' }),
        ),
      renderRows(MAIN_FIELDS),
      tag('details')(
        tag('summary')('More options'),
        div({ class: 'stack' }, renderRows(MORE_FIELDS)),
      ),
      plan && renderPlan(plan),
    ],
  });
}

function renderPlan(plan: Plan): Child {
  const { changes, durationMs, waitsFor, warnings, copyLoss, shortages = [] } = plan;
  const duration =
    durationMs === undefined || plan.slots === 0
      ? ''
      : ` That takes about ${formatDuration(Math.max(durationMs, 1_000))}.`;
  const waiting = waitsFor.length === 0 ? [] : `it cannot finish without ${formatList(waitsFor)}`;
  return [
    table(changes, [
      { title: 'Option', cell: ({ option }) => code(option) },
      { title: 'From', cell: ({ from }) => from },
      { title: 'To', cell: ({ to }) => to },
    ]),
    p(describeMigration(plan) + duration),
    diskTable(plan),
    [waiting, warnings, copyLoss, shortages]
      .flat()
      .map((text) => notice('warning', `${capitalize(text.replace(/\.$/, ''))}.`)),
  ];
}

export function DropDialog({
  name,
  onChange,
}: {
  readonly name: string;
  readonly onChange: () => void;
}): Child {
  const [typed, setTyped] = useState('');
  const path = keyspacePath(name);
  const preview = useLoaded(() => sendJson<DropResponse>('DELETE', `${path}?dryRun=true`), []);
  const describe = ({ keys }: DropResponse) => {
    const lost = keys === undefined ? 'all its keys' : `its ${formatAmount(keys, 'key')}`;
    return notice(
      'warning',
      `This deletes the keyspace and ${lost} on all nodes. It cannot be undone.`,
    );
  };
  return dialog({
    title: `Drop the keyspace ${name}?`,
    body: [
      whenLoaded(preview, describe),
      field('Type its name to confirm', input({ value: typed, onInput: onText(setTyped) })),
    ],
    submitText: 'Drop',
    isDangerous: true,
    isDisabled: typed !== name,
    async submit() {
      await sendJson('DELETE', `${path}?${new URLSearchParams({ confirm: typed })}`);
      onChange();
      return 'Keyspace dropped';
    },
  });
}
