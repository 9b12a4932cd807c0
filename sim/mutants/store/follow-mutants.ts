// Bugs in following a live Redis.

import type { Mutant } from '../mutant.ts';

export const FOLLOW_MUTANTS: readonly Mutant[] = [
  {
    name: 'an importer ignores its fence',
    file: 'src/admin/import/follow/fenced-target.ts',
    text: 'parseHash(fence).commit !== attempt.before',
    becomes: 'false',
  },
  {
    name: 'an importer overlooks an expiry that it has not postponed in time',
    file: 'src/admin/import/follow/batch-writer.ts',
    text: 'if (schedule.isOverdue)',
    becomes: 'if (false)',
  },
  {
    name: 'an importer lets the cluster expire keys',
    file: 'src/admin/import/follow/expiry-schedule.ts',
    text: 'return expiresAt + POSTPONEMENT_MS;',
    becomes: 'return expiresAt;',
  },
  {
    name: 'a new snapshot leaves deleted keys in the copy',
    file: 'src/admin/import/follow/load-snapshot.ts',
    text: 'await deleteSurplusKeys(copy);',
    becomes: '',
  },
  {
    name: 'an importer overwrites a keyspace after its cutover',
    file: 'src/admin/import/follow/keyspace-claims.ts',
    text: 'fence.source === sourceName',
    becomes: 'true',
  },
  {
    name: 'an importer with --mirror overwrites live data',
    file: 'src/admin/import/follow/keyspace-claims.ts',
    text: 'if (fence.source === undefined)',
    becomes: 'if (fence.source === undefined && !isMirror)',
  },
  {
    name: 'an importer takes a lost reply for a success',
    file: 'src/admin/import/follow/fenced-target.ts',
    text: 'if (commit === attempt.after) return undefined;',
    becomes: 'if (commit === attempt.after) return [];',
  },
  {
    name: 'an importer repeats any write after a lost reply',
    file: 'src/admin/import/follow/fenced-target.ts',
    text: 'commands.every(isIdempotent)',
    becomes: 'true',
  },
  {
    name: 'an importer tears a transaction',
    file: 'src/admin/import/follow/command-stream.ts',
    text: "isInMulti = name === 'multi'",
    becomes: 'isInMulti = false',
  },
  {
    name: 'a cutover takes the deletions of clients for expiries',
    file: 'src/admin/import/follow/expiry-schedule.ts',
    text: 'AND reviewAt IS NULL',
    becomes: 'AND false',
  },
  {
    name: 'the way back empties a source before its cutover',
    file: 'src/admin/import/feed/feed-target.ts',
    text: 'if (header.awaitsCutover)',
    becomes: 'if (false)',
  },
];
