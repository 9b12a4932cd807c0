// Refuses an import that may bring back what clients have deleted. The target does not remember
// deleted keys, but it records which import has finished last in a keyspace (import-records.ts). An
// import repeats that import if it has the same keys, or if the keyspace has any of its keys. It
// may then add keys only if the keyspace still has all keys of the record, as when the source has
// grown.
//
// An import that adds keys ends the record first, so it is never refused after an interruption.

import { setImmediate as nextTick } from 'node:timers/promises';
import { printable } from '../../../../base/byte-text.ts';
import { badOption, hasCode } from '../../../../base/errors.ts';
import { isExpiredKey } from '../../entries/entry.ts';
import type { PlacedIndex } from '../../entries/moved-index.ts';
import { excerpt } from '../../entries/omissions.ts';
import type { SourceContent } from '../../entries/source-content.ts';
import { type ImportPlan, KEYS_PER_TICK } from './import-plan.ts';
import { type ImportRecords, updateChecksum } from './import-records.ts';
import type { ImportTarget } from './import-target.ts';
import { readLibrary } from './library-writer.ts';
import { TargetIndexes } from './target-indexes.ts';

/** This many keys are looked up concurrently. */
const PROBED_KEYS = 512;
/** The reply of PEXPIRETIME for a missing key. An import needs that command in any case. */
const MISSING = -2;
const FIX =
  'Nothing was written. Add --missing to write all that the target lacks. --check lists the ' +
  'differences.';

interface PlannedImport {
  readonly content: SourceContent;
  readonly plan: ImportPlan;
  readonly target: ImportTarget;
  readonly records: ImportRecords;
  readonly indexes: readonly PlacedIndex[];
}

/** What the target has of the importable keys of some source keyspaces. */
interface Comparison {
  hasAnyKey: boolean;
  /** The checksum of the keys that the target has, or that have expired. */
  checksum: number;
  absentKey?: Buffer;
}

/**
 * Returns the keyspaces whose records must end before the first write. Rejects with BAD_OPTION, or
 * if the target fails.
 */
export async function refuseRepeatedImport(planned: PlannedImport): Promise<string[]> {
  const { content, plan, records } = planned;
  const refuse = (keyspace: string, lacking: string) => {
    const why =
      `an earlier import into keyspace ${keyspace} has finished, and the target lacks ${lacking} ` +
      `of ${content.name}, which a client may have deleted since`;
    return badOption(why, FIX);
  };
  const outdated: string[] = [];
  for (const [keyspace, sources] of listWrittenKeyspaces(plan)) {
    const recorded = await records.read(keyspace);
    if (recorded === undefined) continue;
    const { absentKey, checksum, hasAnyKey } = await compareKeys(planned, sources);
    if (absentKey !== undefined) outdated.push(keyspace);
    if (!hasAnyKey && plan.checksumOf(sources) !== recorded) continue;
    if (absentKey !== undefined && checksum !== recorded) {
      throw refuse(keyspace, `the key ${excerpt(absentKey)}`);
    }
    const destinations = sources.map((source) => plan.destinationOf(source));
    const indexes = planned.indexes.filter((index) => destinations.includes(index.keyspace));
    const definition = await findAbsentDefinition({ ...planned, indexes });
    if (definition !== undefined) throw refuse(keyspace, definition);
  }
  return outdated;
}

export async function recordFinishedImport({ plan, records }: PlannedImport): Promise<void> {
  for (const [keyspace, sources] of listWrittenKeyspaces(plan)) {
    await records.write(keyspace, plan.checksumOf(sources));
  }
}

/** Lists the target keyspaces that get keys, each with its source keyspaces. */
function listWrittenKeyspaces(plan: ImportPlan) {
  return [...plan.sources].filter(([, sources]) => sources.some((each) => plan.counts.get(each)));
}

async function compareKeys(planned: PlannedImport, sources: readonly string[]) {
  const { plan, target } = planned;
  const comparison: Comparison = { hasAnyKey: false, checksum: plan.checksumOf(sources) };
  for (const source of sources) {
    const keyspace = plan.destinationOf(source) as string;
    const probe = async (key: Buffer) => {
      const request = { key, words: ['PEXPIRETIME', key], isRead: true };
      if (Number(await target.send(keyspace, request)) === MISSING) {
        comparison.absentKey ??= key;
        comparison.checksum = updateChecksum(comparison.checksum, key, -1);
      } else comparison.hasAnyKey = true;
    };
    for await (const keys of listImportableKeys(planned, source)) {
      await Promise.all(keys.map(probe));
    }
  }
  return comparison;
}

/** Yields the keys of a source keyspace in batches, none of which is empty. */
async function* listImportableKeys({ content, plan }: PlannedImport, keyspace: string) {
  let keys: Buffer[] = [];
  let visited = 0;
  for (const found of content.keys.all({ keyspace, hasValues: plan.needsValues(keyspace) })) {
    if (++visited % KEYS_PER_TICK === 0) await nextTick();
    if (isExpiredKey(found, Date.now()) || plan.reasonToSkip(found) !== undefined) continue;
    keys.push(Buffer.from(found.key));
    if (keys.length < PROBED_KEYS) continue;
    yield keys;
    keys = [];
  }
  if (keys.length > 0) yield keys;
}

async function findAbsentDefinition({ content, indexes, target }: PlannedImport) {
  for (const name of content.libraries.keys()) {
    const code = await readLibrary(target, name).catch((error) => {
      // Then the import cannot load the library either, and reports that.
      if (hasCode(error, 'NOT_PERMITTED')) return null;
      throw error;
    });
    if (code === undefined) return `the function library ${printable(name)}`;
  }
  for (const [keyspace, own] of Map.groupBy(indexes, (index) => index.keyspace)) {
    const existing = new TargetIndexes(target, { keyspace, overwrites: false });
    for (const index of own) {
      const absent = await existing.describeAbsent(index);
      if (absent !== undefined) return absent;
    }
  }
  return undefined;
}
