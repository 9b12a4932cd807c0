// Bugs in the consumers of the change feed. Each leaves a gap in a copy, or deletes foreign keys.

import type { Mutant } from '../mutant.ts';

const IMPORT = 'src/admin/import/feed/feed-import.ts';
const WRITER = 'src/admin/import/feed/change-writer.ts';
const CLIENT = 'src/client/change-feed.ts';

export const CONSUMER_MUTANTS: readonly Mutant[] = [
  {
    name: 'an export confirms lines that are still in the pipe',
    file: 'src/admin/export/feed-export.ts',
    text: 'await waitForReader({ ...job, cursorFile }, cursor);',
    becomes: '',
  },
  {
    name: 'an import saves its cursor before its writes are acknowledged',
    file: IMPORT,
    text: '= run;\n  await settle(run);',
    becomes: '= run;',
  },
  {
    name: 'an import keeps its cursor through a reset',
    file: IMPORT,
    text: 'await saveCursor(run, undefined);',
    becomes: '',
  },
  {
    name: 'an import resumes into a Redis that has restarted',
    file: IMPORT,
    text: 'saved?.cursor !== undefined',
    becomes: 'false',
  },
  {
    name: 'an import empties a foreign database without --mirror',
    file: IMPORT,
    text: 'isMirror ? undefined',
    becomes: 'true ? undefined',
  },
  {
    name: 'an import reorders the states of a key',
    file: WRITER,
    text: "this.#unsettled.has(key.toString('latin1'))",
    becomes: 'false',
  },
  {
    name: 'an import keeps the value that an expired state replaces',
    file: WRITER,
    text: "outcome === 'expired'",
    becomes: 'false',
  },
  {
    name: 'the client resumes a feed from before its reset',
    file: CLIENT,
    text: 'cursor = undefined;',
    becomes: '',
  },
  {
    name: 'a feed has caught up after a pass that began before it',
    file: CLIENT,
    text: 'untilCaughtUp ? 2',
    becomes: 'untilCaughtUp ? 1',
  },
  {
    name: 'an import empties a Redis that another import follows',
    file: 'src/admin/import/feed/feed-target.ts',
    text: "replicas?.includes(' name=kvorum-import')",
    becomes: 'false',
  },
];
