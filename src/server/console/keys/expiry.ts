// Shows expiries, and has the fields and the dialog with which the user sets the expiry of a key.

import { clusterMs } from '../api/node-api.ts';
import { runCommand } from '../api/redis.ts';
import { formatDateTime, formatDuration } from '../text/formatting.ts';
import { field } from '../ui/components.ts';
import { openForm } from '../ui/dialog.ts';
import type { FormValues } from '../ui/hooks.ts';
import { type Child, div, input, option, select, span } from '../ui/tags.ts';

const UNITS_MS = { seconds: 1_000, minutes: 60_000, hours: 3_600_000, days: 86_400_000 } as const;

export function renderTimeLeft(expiresAt: number): Child {
  const leftMs = Math.max(0, expiresAt - clusterMs());
  return span({ title: formatDateTime(expiresAt) }, formatDuration(leftMs, 2));
}

export function expiryFields(): Child {
  const units = Object.entries(UNITS_MS).map(([name, ms]) => option({ value: ms }, name));
  return div(
    { class: 'row' },
    field(
      'Expires in',
      input({ name: 'ttl', type: 'number', min: 1, step: 'any', placeholder: 'No expiry' }),
    ),
    field('Unit', select({ name: 'unit' }, units)),
  );
}

/** Returns the time to live in milliseconds; undefined if its field is empty. */
export function ttlOfForm(values: FormValues): number | undefined {
  return values('ttl') === ''
    ? undefined
    : Math.round(Number(values('ttl')) * Number(values('unit')));
}

export function openExpiryDialog(keyspace: string, key: Uint8Array, onChange: () => void): void {
  openForm({
    title: 'Change the expiry',
    body: expiryFields(),
    submitText: 'Save expiry',
    async submit(values) {
      const ttlMs = ttlOfForm(values);
      const reply = await runCommand(
        ttlMs === undefined ? ['PERSIST', key] : ['PEXPIRE', key, ttlMs],
        { keyspace },
      );
      onChange();
      if (ttlMs !== undefined && reply === 0n) throw new Error('The key does not exist any more');
      return ttlMs === undefined ? 'The key does not expire' : 'Expiry saved';
    },
  });
}
