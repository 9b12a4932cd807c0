// Warns of the search indexes that a restore with `--keys-only` leaves out.

import { printable } from '../../../base/byte-text.ts';
import { nameSavedIndex } from '../backup/backup-directory.ts';
import type { RestorePlan } from './restore-plan.ts';

/** Returns a warning for each index of which the target has no index with the same name. */
export async function describeOmittedIndexes(plan: RestorePlan): Promise<string[]> {
  if (!plan.request.isKeysOnly || plan.indexes.length === 0) return [];
  const { indexes: existing = [] } = await plan.request.cluster.definitions();
  return plan.indexes.flatMap((index) => {
    const { aliases = [], keyspace, words } = index;
    const name = nameSavedIndex(index);
    if (existing.some((each) => each.keyspace === keyspace && nameSavedIndex(each) === name)) {
      return [];
    }
    const commands = [
      ['FT.CREATE', ...words],
      ...aliases.map((alias) => ['FT.ALIASADD', alias, name]),
    ];
    return (
      `this restore leaves out the index ${printable(name)}. To create it, run this in keyspace ` +
      `${keyspace}: ${commands.map((command) => command.map(quoteWord).join(' ')).join(', then ')}`
    );
  });
}

/** Quotes a word as redis-cli reads it. */
function quoteWord(word: string): string {
  return /^[\w$.:@*[\]-]+$/.test(word) ? word : `"${printable(word).replaceAll('"', '\\"')}"`;
}
