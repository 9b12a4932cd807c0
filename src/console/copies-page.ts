// The Copies page shows the health of the data: hints, rebuilds, repair, scrubbing, and free disk
// and memory.

import { type ComponentChild, h } from 'preact';
import { useState } from 'preact/hooks';
import { askAt, askedOrigin, type Status } from './node-api.ts';
import { bar, panel, table, trouble, useTask } from './parts.ts';
import { agoText, countText, listText, sizeText, spanText } from './words.ts';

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

const ASK_MS = 500;

export function CopiesPage({ status }: { readonly status: Status }): ComponentChild {
  const { engine, self, members, sync } = status;
  const { disk, scrub, damaged } = engine;
  const holders = members.filter(({ health }) => health.load.hints > 0);
  const rebuilt = members.filter(({ health }) => health.load.isRebuilding);
  const checked =
    scrub.checkedAsOfMs > 0
      ? `all was checked ${agoText(scrub.checkedAsOfMs)}`
      : 'the first round is under way';
  return h(
    'div',
    { class: 'page' },
    h('h1', null, 'Copies'),
    panel(
      'Are all copies the same?',
      h('p', null, `${self.name} compares its copies with the other nodes all the time.`),
      table(
        ['With', 'Known to be the same', 'Slots that differed'],
        Object.entries(sync).map(([name, { inSyncMs, slotsDiffering }]) => [
          name,
          inSyncMs > 0 ? agoText(inSyncMs) : 'not yet',
          countText(slotsDiffering),
        ]),
      ),
      h(RepairForm, {}),
    ),
    panel(
      'Kept for others',
      holders.length === 0
        ? h('p', null, 'No node has missed a write.')
        : holders.map(({ name, health }) =>
            h(
              'p',
              { key: name },
              `${name} keeps ${countText(health.load.hints)} writes for nodes that missed them.`,
            ),
          ),
      rebuilt.length > 0 &&
        h(
          'p',
          null,
          `${listText(rebuilt.map(({ name }) => name))} refill lost copies from the others.`,
        ),
    ),
    panel(
      `Disk and memory of ${self.name}`,
      disk !== undefined && [
        bar(1 - disk.freeBytes / disk.totalBytes, 'disk used'),
        h('p', null, `${sizeText(disk.freeBytes)} of ${sizeText(disk.totalBytes)} are free.`),
      ],
      h(
        'p',
        null,
        `Tables ${sizeText(engine.tableBytes)}, large values ${sizeText(engine.valueFileBytes)}, ` +
          `log ${sizeText(engine.logBytes)}. ` +
          `Memtables take ${sizeText(engine.memoryBytes)} of memory.`,
      ),
      h('p', null, `Files are read again now and then: ${checked}.`),
      damaged.length > 0 &&
        h(
          'p',
          { class: 'trouble' },
          `${damaged.length} files are damaged: their slots are restored from other nodes.`,
        ),
    ),
  );
}

function RepairForm(): ComponentChild {
  const [repair, setRepair] = useState<Repair>();
  const task = useTask();
  const start = () =>
    task.run(async () => {
      const node = askedOrigin(); // only this node knows the repair
      let latest: Repair = await (await askAt(node, '/v1/repairs', { method: 'POST' })).json();
      setRepair(latest);
      while (latest.isRunning) {
        await new Promise((resolve) => setTimeout(resolve, ASK_MS));
        latest = await (await askAt(node, `/v1/repairs/${latest.id}`)).json();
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
    repair !== undefined && h('p', { role: 'status' }, repairText(repair)),
    trouble(task.error),
  );
}

function repairText({ isRunning, keys, bytes, leftMs, missed }: Repair): string {
  const found =
    keys === 0 ? 'No key differed' : `${countText(keys)} keys differed (${sizeText(bytes)})`;
  if (isRunning)
    return leftMs === undefined ? 'Comparing …' : `Comparing, ${spanText(leftMs)} left …`;
  const unseen = missed.length > 0 ? ` ${listText(missed)} could not be compared.` : '';
  return `Done. ${found}.${unseen}`;
}
