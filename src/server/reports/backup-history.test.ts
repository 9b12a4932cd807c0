import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import type { BackupRecord } from '../api/reports.ts';
import { mergeBackups, withoutCredentials } from './backup-history.ts';

const BACKUP = { number: 1, keys: 1, bytes: 1, tookMs: 0 };

test('backups in other locations do not displace the last point of a stopped job', () => {
  const stopped = { ...BACKUP, location: '/stopped', atMs: 0, everyMs: 1_000 };
  let records: BackupRecord[] = [stopped];
  for (let atMs = 1; atMs <= 300; atMs++) {
    const single = { ...BACKUP, location: `/single/${atMs}`, atMs };
    const point = { ...stopped, location: '/running', atMs };
    records = mergeBackups([single, point, ...records]);
  }
  deepEqual(records.at(-1), stopped);
  equal(records.filter(({ location }) => location === '/running').length, 1);
  equal(records.length, 100);
});

test('a location loses its credentials, and nothing else', () => {
  for (const url of ['s3://key:se/cr@et@bucket/a', 's3://token@bucket/a', 's3://bucket/a?key=1']) {
    equal(withoutCredentials(url), 's3://bucket/a');
  }
  for (const location of ['s3://bucket/a:b@c', '/backups/a@b?']) {
    equal(withoutCredentials(location), location);
  }
});
