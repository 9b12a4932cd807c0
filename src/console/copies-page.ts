// The Copies page shows the health of the data: hints, rebuilds, repair, scrubbing, and free disk
// and memory.

import { type ComponentChild, h } from 'preact';
import { useState } from 'preact/hooks';
import { bar, panel, renderError, table, useTask } from './components.ts';
import { formatAgo, formatCount, formatDuration, formatList, formatSize } from './formatting.ts';
import { currentOrigin, requestNode, type Status } from './node-api.ts';

interface Repair {
  readonly id: number;
  readonly isRunning: boolean;
  readonly slotsTotal: number;
  readonly slotsDone: number;
  readonly keys: number;
  readonly bytes: number;
  readonly leftMs?: number;
  readonly missed: readonly string[];
}

const POLL_MS = 500;

export function CopiesPage({ status }: { readonly status: Status }): ComponentChild {
  const { engine, self, members, sync } = status;
  const { disk, scrub, damaged } = engine;
  const hintingMembers = members.filter(({ health }) => health.load.hints > 0);
  const rebuilt = members.filter(({ health }) => health.load.isRebuilding);
  const checked =
    scrub.checkedAsOfMs > 0
      ? `the last full pass covers all data as of ${formatAgo(scrub.checkedAsOfMs)}`
      : 'the first pass is in progress';
  return h(
    'div',
    { class: 'page' },
    h('h1', null, 'Copies'),
    panel(
      'Are all replicas in sync?',
      h('p', null, `${self.name} continuously compares its replicas with the other nodes.`),
      table(
        ['With', 'Last in sync', 'Slots that differed'],
        Object.entries(sync).map(([name, { inSyncMs, slotsDiffering }]) => [
          name,
          inSyncMs > 0 ? formatAgo(inSyncMs) : 'not yet',
          formatCount(slotsDiffering),
        ]),
      ),
      h(RepairForm, {}),
    ),
    panel(
      'Hints',
      hintingMembers.length === 0
        ? h('p', null, 'No node has missed a write.')
        : hintingMembers.map(({ name, health }) =>
            h(
              'p',
              { key: name },
              `${name} stores ${formatCount(health.load.hints)} writes for nodes that missed them.`,
            ),
          ),
      rebuilt.length > 0 &&
        h(
          'p',
          null,
          'Rebuilding lost replicas from other nodes: ' +
            `${formatList(rebuilt.map(({ name }) => name))}.`,
        ),
    ),
    panel(
      `Disk and memory of ${self.name}`,
      disk !== undefined && [
        bar(1 - disk.freeBytes / disk.totalBytes, 'disk used'),
        h('p', null, `${formatSize(disk.freeBytes)} of ${formatSize(disk.totalBytes)} are free.`),
      ],
      h(
        'p',
        null,
        `Tables ${formatSize(engine.tableBytes)}, large values ` +
          `${formatSize(engine.valueFileBytes)}, log ${formatSize(engine.logBytes)}. Memtables ` +
          `use ${formatSize(engine.memoryBytes)} of memory.`,
      ),
      h('p', null, `Files are scrubbed periodically: ${checked}.`),
      damaged.length > 0 &&
        h(
          'p',
          { class: 'trouble' },
          `${damaged.length} files are corrupt: their slots are being restored from other nodes.`,
        ),
    ),
  );
}

function RepairForm(): ComponentChild {
  const [repair, setRepair] = useState<Repair>();
  const task = useTask();
  const start = () =>
    task.run(async () => {
      // Keep polling the same node, because only that node knows the repair.
      const node = currentOrigin();
      let latest: Repair = await (
        await requestNode(node, '/v1/repairs', { method: 'POST' })
      ).json();
      setRepair(latest);
      while (latest.isRunning) {
        await new Promise((resolve) => setTimeout(resolve, POLL_MS));
        latest = await (await requestNode(node, `/v1/repairs/${latest.id}`)).json();
        setRepair(latest);
      }
    });
  return h(
    'div',
    null,
    h(
      'button',
      { type: 'button', disabled: task.isRunning, onClick: start },
      'Compare and repair now',
    ),
    repair !== undefined &&
      bar(repair.slotsDone / Math.max(repair.slotsTotal, 1), 'slots compared'),
    repair !== undefined && h('p', { role: 'status' }, formatRepair(repair)),
    renderError(task.error),
  );
}

function formatRepair({ isRunning, keys, bytes, leftMs, missed }: Repair): string {
  const found =
    keys === 0 ? 'No key differed' : `${formatCount(keys)} keys differed (${formatSize(bytes)})`;
  if (isRunning)
    return leftMs === undefined ? 'Comparing …' : `Comparing, ${formatDuration(leftMs)} left …`;
  const unseen = missed.length > 0 ? ` ${formatList(missed)} could not be compared.` : '';
  return `Done. ${found}.${unseen}`;
}
