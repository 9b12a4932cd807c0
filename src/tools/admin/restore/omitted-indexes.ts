// Warns of the search indexes that a restore with `--into`, `--match` or `--keys-only` leaves out,
// although it writes keys into their keyspaces.

import { printable } from '../../../base/byte-text.ts';
import { nameSavedIndex } from '../backup/backup-directory.ts';
import type { RestorePlan } from './restore-plan.ts';

/** Returns a warning for each index of which the target has no index with the same name. */
export async function describeOmittedIndexes(plan: RestorePlan): Promise<string[]> {
  const { cluster, manifest } = plan.request;
  if (plan.definitions !== undefined || manifest.definitions === undefined) return [];
  const { indexes = [], keyspaces } = manifest.definitions;
  const omitted = plan.keyspaces.flatMap(({ saved }) => {
    // With --into, only the number still identifies the keyspace in the backup.
    const source = keyspaces.find(({ number }) => number === saved.number)?.name;
    const own = indexes.filter(({ keyspace }) => keyspace === source);
    return own.map(({ words }) => ({ keyspace: saved.name, words }));
  });
  if (omitted.length === 0) return [];
  const { indexes: existing = [] } = await cluster.definitions();
  return omitted.flatMap((index) => {
    const { keyspace, words } = index;
    const name = nameSavedIndex(index);
    if (existing.some((each) => each.keyspace === keyspace && nameSavedIndex(each) === name)) {
      return [];
    }
    return (
      `this restore leaves out the index ${printable(name)}. To create it, run this in keyspace ` +
      `${keyspace}: FT.CREATE ${words.map(quoteWord).join(' ')}`
    );
  });
}

/** Quotes a word as redis-cli reads it. */
function quoteWord(word: string): string {
  return /^[\w$.:@*[\]-]+$/.test(word) ? word : `"${printable(word).replaceAll('"', '\\"')}"`;
}
