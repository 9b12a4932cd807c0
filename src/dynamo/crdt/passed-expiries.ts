// An expiry that has passed acts as a DEL at its time, also for writes that have not seen it.
//
//   east   EXPIRE 10 ─────────┤ end
//   west        HSET a 1          HSET b 2   ──►   b = 2
//
// A merge has no clock, but a concurrent write after the end proves that the end has passed. The
// entries before the end are only hidden, because a third copy may have extended the key's life in
// time. The next write removes them, as does any write that finds its key expired.

import type { EntryTable, Version } from '../causality/entry-table.ts';
import { fromMillis, type HybridTime, MILLIS_MAX } from '../causality/hybrid-clock.ts';
import { compareExpiries, contentOf, isLogged, versionsOfContent } from './shown-value.ts';

/** Whether withPassedExpiries() may change a table with these versions. */
export function mayHavePassed(versions: readonly Version[]): boolean {
  return versions.length > 1 && versions.some((version) => hasPassed(version, versions));
}

/**
 * Returns the table as if a DEL had run at each passed expiry, or `table` itself if there is none.
 * The result serves to derive the value, and must not be stored.
 */
export function withPassedExpiries(table: EntryTable): EntryTable {
  const { entries, resets, versions } = table;
  if (entries.length === 0 || !mayHavePassed(versions)) return table;
  const rivals = versionsOfContent(table, contentOf(entries));
  const ended = rivals.filter((each) => hasPassed(each, versions) && !isExtended(each, rivals));
  if (ended.length === 0) return table;
  const end = Math.max(...ended.map(endOf));
  // What remains may have another expiry, which may have passed too.
  return withPassedExpiries({
    versions: versions.map((each) => ({ ...each, deleteTime: Math.max(each.deleteTime, end) })),
    entries: entries.filter((entry) => entry.time >= end && !isLogged(entry)),
    resets,
  });
}

/**
 * A write precedes the end of its own value, even if its hybrid time is ahead of the clock. A
 * client may set an expiry that is later than the last hybrid time.
 */
function endOf({ expiresAt, time }: Version): HybridTime {
  return Math.max(fromMillis(Math.min(expiresAt, MILLIS_MAX)), time + 1);
}

/** A write that has kept the same expiry has found it in the future, and so proves nothing. */
function hasPassed(version: Version, versions: readonly Version[]): boolean {
  if (version.expiresAt === 0 || version.mayBeStub) return false;
  const end = endOf(version);
  return versions.some(({ expiresAt, time }) => time >= end && expiresAt !== version.expiresAt);
}

/**
 * A version has only the first and the last of its settings. If the end lies between them, another
 * setting may have come in time, as in a session that each request extends.
 */
function isExtended(version: Version, rivals: readonly Version[]): boolean {
  const end = endOf(version);
  return rivals.some((rival) => compareExpiries(rival, version) > 0 && rival.firstExpiryTime < end);
}
