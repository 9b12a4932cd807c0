// Helpers for the tests of imports that load tables.

import { equal } from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import type { RespConnection } from '../../../src/tools/client/resp-connection.ts';
import type { BulkKeys } from '../clients/bulk-keys.ts';

/** Returns how many commands with which an import writes keys have reached these nodes. */
export async function countKeyWrites(connections: readonly RespConnection[]): Promise<number> {
  let count = 0;
  for (const connection of connections) {
    const info = String(await connection.send('INFO', 'commandstats'));
    const rows = info.matchAll(/^cmdstat_(?:m?set|restore|rpush|kv\.put):calls=(\d+)/gm);
    for (const [, calls] of rows) count += Number(calls);
  }
  return count;
}

/** Removes the lines that a slow import prints about its progress. */
export function withoutProgress(stderr: string): string {
  return stderr.replaceAll(/^(read|written): .*\n/gm, '');
}

export function writeExport(path: string, keys: BulkKeys): Promise<void> {
  const lines = Array.from({ length: keys.count }, (_, n) => {
    const value = { base64: keys.value(n).toString('base64') };
    return `${JSON.stringify({ key: keys.key(n), value })}\n`;
  });
  return writeFile(path, lines);
}

export async function assertHasKeys(connection: RespConnection, keys: BulkKeys): Promise<void> {
  for (let n = 0; n < keys.count; n++) {
    const value = await connection.send('GET', keys.key(n));
    equal(Buffer.isBuffer(value) && value.equals(keys.value(n)), true, keys.key(n));
  }
}
