// Refuses an import that may bring back what clients have deleted. The target does not remember
// deleted keys, so the evidence is indirect: it has some keys of the source, as after an earlier
// import, and lacks other keys, function libraries or indexes of that source.

import { setImmediate as nextTick } from 'node:timers/promises';
import { printable } from '../../../../base/byte-text.ts';
import { badOption, hasCode } from '../../../../base/errors.ts';
import { isExpiredKey } from '../../entries/entry.ts';
import type { PlacedIndex } from '../../entries/moved-index.ts';
import { excerpt } from '../../entries/omissions.ts';
import type { SourceContent } from '../../entries/source-content.ts';
import { type ImportPlan, KEYS_PER_TICK } from './import-plan.ts';
import type { ImportTarget } from './import-target.ts';
import type { KeyspaceLoads } from './keyspace-loads.ts';
import { readLibrary } from './library-writer.ts';
import { TargetIndexes } from './target-indexes.ts';

/** This many keys are looked up concurrently. */
const PROBED_KEYS = 512;
/** The reply of PEXPIRETIME for a missing key. An import needs that command in any case. */
const MISSING = -2;
const FIX =
  'Nothing was written. Add --missing to write all that the target lacks, also to continue an ' +
  'interrupted import. --check lists the differences.';

interface PlannedImport {
  readonly content: SourceContent;
  readonly plan: ImportPlan;
  readonly target: ImportTarget;
  readonly loads: KeyspaceLoads;
  readonly indexes: readonly PlacedIndex[];
}

/** A key of the source that the target has, and a key that it lacks. */
interface Examples {
  present?: Buffer;
  absent?: Buffer;
}

/** Rejects with BAD_OPTION, or if the target fails. */
export async function refuseRepeatedImport(planned: PlannedImport): Promise<void> {
  const { present, absent } = await findExamples(planned);
  if (present === undefined) return;
  const lacking = absent ? `the key ${excerpt(absent)}` : await findAbsentDefinition(planned);
  if (lacking === undefined) return;
  const why =
    `the target has keys of ${planned.content.name}, such as ${excerpt(present)}, but lacks ` +
    `${lacking}, which a client may have deleted after an earlier import`;
  throw badOption(why, FIX);
}

async function findExamples(planned: PlannedImport): Promise<Examples> {
  const { plan, target } = planned;
  const examples: Examples = {};
  for (const source of plan.counts.keys()) {
    const keyspace = plan.destinationOf(source) as string;
    const isEmpty = await wasEmpty(planned, keyspace);
    const probe = async (key: Buffer) => {
      const request = { key, words: ['PEXPIRETIME', key], isRead: true };
      const isAbsent = isEmpty || Number(await target.send(keyspace, request)) === MISSING;
      examples[isAbsent ? 'absent' : 'present'] ??= key;
    };
    for await (const keys of listImportableKeys(planned, source)) {
      await Promise.all(keys.map(probe));
      if (examples.absent && examples.present) return examples;
      if (isEmpty) break;
    }
  }
  return examples;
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

/** Keys that clients have written since the load of an empty keyspace began do not count. */
async function wasEmpty({ loads, target }: PlannedImport, keyspace: string): Promise<boolean> {
  if (await loads.hasBegunEmpty(keyspace)) return true;
  try {
    const request = { key: undefined, words: ['DBSIZE'], isRead: true };
    return Number(await target.send(keyspace, request)) === 0;
  } catch (error) {
    // The count needs another right and more nodes than the import.
    if (hasCode(error, 'NOT_PERMITTED') || hasCode(error, 'NO_ANSWER')) return false;
    throw error;
  }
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
