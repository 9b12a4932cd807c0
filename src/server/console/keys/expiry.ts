// Shows expiries, and has the fields and the dialogs with which the user sets the expiry of a key.

import { clusterMs } from '../api/node-api.ts';
import { runCommand } from '../api/redis.ts';
import { formatDateTime, formatDuration } from '../text/formatting.ts';
import { field } from '../ui/components.ts';
import { confirm, openForm } from '../ui/dialog.ts';
import type { FormValues } from '../ui/hooks.ts';
import { type Child, div, input, option, select, span } from '../ui/tags.ts';

const UNITS_MS = { seconds: 1_000, minutes: 60_000, hours: 3_600_000, days: 86_400_000 } as const;

interface ExpiringKey {
  readonly keyspace: string;
  readonly keyBytes: Uint8Array;
  readonly reload: () => void;
}

export function renderTimeLeft(expiresAt: number): Child {
  const leftMs = Math.max(0, expiresAt - clusterMs());
  return span({ title: formatDateTime(expiresAt) }, formatDuration(leftMs, 2));
}

/** The placeholder says what an empty field means. */
export function expiryFields(placeholder: string): Child {
  const units = Object.entries(UNITS_MS).map(([name, ms]) => option({ value: ms }, name));
  return div(
    { class: 'row' },
    field('Expires in', input({ name: 'ttl', type: 'number', min: 1, step: 'any', placeholder })),
    field('Unit', select({ name: 'unit' }, units)),
  );
}

/** Returns the time to live in milliseconds; undefined if its field is empty. */
export function ttlOfForm(values: FormValues): number | undefined {
  return values('ttl') === ''
    ? undefined
    : Math.round(Number(values('ttl')) * Number(values('unit')));
}

export function openExpiryDialog({ keyspace, keyBytes, reload }: ExpiringKey): void {
  openForm({
    title: 'Change the expiry',
    body: expiryFields('Unchanged'),
    submitText: 'Save expiry',
    async submit(values) {
      const ttlMs = ttlOfForm(values);
      if (ttlMs === undefined) return 'Nothing was changed';
      const reply = await runCommand(['PEXPIRE', keyBytes, ttlMs], { keyspace });
      reload();
      if (reply === 0n) throw new Error('The key does not exist any more');
      return 'Expiry saved';
    },
  });
}

export function confirmExpiryRemoval({ keyspace, keyBytes, reload }: ExpiringKey): void {
  const text = 'The key will stay until it is deleted.';
  confirm({ title: 'Remove the expiry?', text, submitText: 'Remove' }, async () => {
    const reply = await runCommand(['PERSIST', keyBytes], { keyspace });
    reload();
    if (reply === 0n) throw new Error('The key has no expiry, or does not exist any more');
    return 'The key does not expire';
  });
}
