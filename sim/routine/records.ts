// The lasting data of a routine run, which is written before its first event and read after its
// last. It gives moves, rebuilds and repairs something to copy.

import { createHash } from 'node:crypto';
import type { Clients } from './clients.ts';
import type { Findings } from './findings.ts';

const RECORDS = Array.from({ length: 200 }, (_, index) => {
  const key = `record:${index}`;
  // Compression cannot shorten the value.
  const value = createHash('shake256', { outputLength: 500 }).update(key).digest('base64');
  return index % 10 === 0
    ? { key, value, write: ['HSET', key, 'field', value], read: ['HGET', key, 'field'] }
    : { key, value, write: ['SET', key, value], read: ['GET', key] };
});

export async function writeRecords(clients: Clients): Promise<void> {
  await clients.pipeline(RECORDS.map(({ write }) => write));
}

export async function checkRecords(clients: Clients, findings: Findings): Promise<void> {
  const values = await clients.pipeline(RECORDS.map(({ read }) => read));
  for (const [index, { key, value }] of RECORDS.entries()) {
    if (values[index] !== value) findings.add('wrong data', `${key} is ${values[index]}`);
  }
}
