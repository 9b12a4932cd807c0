// The parts through which a snapshot and a stream change the copy in the cluster.

import { badOption, hasCode } from '../../../../base/errors.ts';
import { isMovable, type PlacedIndex } from '../../entries/moved-index.ts';
import type { SourceContent } from '../../entries/source-content.ts';
import type { KeyspaceLoads } from '../target/keyspace-loads.ts';
import { readLibrary, writeLibraries } from '../target/library-writer.ts';
import { describeOutcome, TargetIndexes, writeIndexes } from '../target/target-indexes.ts';
import type { BatchWriter } from './batch-writer.ts';
import type { ExpirySchedule } from './expiry-schedule.ts';
import { FENCE_KEY, type FencedTarget } from './fenced-target.ts';
import type { KeyspaceClaims } from './keyspace-claims.ts';

export interface Copy {
  readonly target: FencedTarget;
  readonly claims: KeyspaceClaims;
  readonly schedule: ExpirySchedule;
  readonly writer: BatchWriter;
  readonly loads: KeyspaceLoads;
  /** The keys of the snapshot until they are loaded, and the source's libraries and indexes. */
  readonly content: SourceContent;
}

/**
 * Loads the source's function libraries, and deletes the libraries that it had earlier. All
 * keyspaces share the libraries, so those of other applications are left alone.
 */
export async function copyLibraries({ target, claims, content }: Copy): Promise<void> {
  const { libraries, omissions } = content;
  const recordNames = async () => {
    const words = ['HSET', FENCE_KEY, 'libraries', [...claims.libraries].join(' ')];
    for (const keyspace of target.keyspaces) await target.commit(keyspace, [words]);
  };
  for (const [name, code] of claims.isMirror ? [] : libraries) {
    if (claims.libraries.has(name)) continue;
    const existing = await target.retry(() => readLibrary(target.clients, name));
    if (existing === undefined || existing.equals(code)) continue;
    const fix = 'Delete it with FUNCTION DELETE, or add --mirror to replace it.';
    throw badOption(`the cluster has another function library with the name ${name}`, fix);
  }
  for (const name of libraries.keys()) claims.libraries.add(name);
  await recordNames();
  for (const name of claims.libraries) {
    if (libraries.has(name)) continue;
    const request = { words: ['FUNCTION', 'DELETE', name], isRead: false };
    try {
      await target.retry(() => target.clients.sendToAny(request));
    } catch (error) {
      if (!hasCode(error, 'BAD_OPTION') || !/not found/i.test(error.message)) throw error;
    }
    claims.libraries.delete(name);
    await recordNames();
  }
  const options = { overwrites: true, omissions };
  await target.retry(() => writeLibraries(libraries, target.clients, options));
  refuseOmissions(content);
}

/**
 * Applies what has changed in the source's indexes since `before`. An index that the cluster cannot
 * take gets a note, and does not stop the import, because its documents are still worth copying.
 */
export async function copyIndexes(
  { claims, content, target }: Copy,
  { before, onNote }: { readonly before: readonly PlacedIndex[]; onNote(text: string): void },
): Promise<void> {
  const { indexes } = content;
  for (const former of before.filter(isMovable)) {
    const { aliases, keyspace: database, name } = former;
    const keyspace = claims.keyspaceOf(database);
    if (keyspace === undefined || indexes.find(database, name) === former) continue;
    await target.retry(async () => {
      const existing = new TargetIndexes(target.clients, { keyspace, overwrites: true });
      const current = indexes.find(database, name);
      if (current === undefined) return await existing.drop(name);
      for (const alias of isMovable(current) ? aliases : []) {
        if (indexes.find(database, alias) === undefined) await existing.deleteAlias(alias, name);
      }
    });
  }
  const unchanged = new Set(before);
  const changed = indexes.list().flatMap((index) => {
    const keyspace = claims.keyspaceOf(index.keyspace);
    return keyspace === undefined || unchanged.has(index) ? [] : { ...index, keyspace };
  });
  const write = () => writeIndexes(changed, target.clients, { overwrites: true });
  const outcomes = await target.retry(write);
  for (const note of outcomes.flatMap((each) => describeOutcome(each) ?? [])) onNote(note);
}

export function refuseOmissions({ omissions }: SourceContent): void {
  if (omissions.count === 0) return;
  throw badOption(
    `the source has data that Kvorum cannot store: ${omissions.lines().join(', ')}`,
    'Move it to another server and start again. To leave it out, stop the writers and import ' +
      'with --mirror --skip-unsupported instead of --follow.',
  );
}
