// Mutants of the strings that are stored in pages.

import type { Mutant } from '../mutant.ts';

const ASSEMBLY = 'src/replication/strings/string-assembly.ts';
const BATCH = 'src/leader/write-set/batch-strings.ts';

export const STRING_MUTANTS: readonly Mutant[] = [
  {
    name: 'a string is assembled from pages of any revision',
    file: ASSEMBLY,
    text: 'found?.revision === revision ? found.node : undefined',
    becomes: 'found?.node',
  },
  {
    name: 'a replica does not send the pages of a string that have changed',
    file: 'src/replication/strings/page-responder.ts',
    text: 'if (revision <= request.revision) continue;',
    becomes: 'if (revision > 0) continue;',
  },
  {
    name: 'the read of a string keeps its first head',
    file: ASSEMBLY,
    text: 'if (subsumes(this.#object, theirs)) return;',
    becomes: 'if (theirs) return;',
  },
  {
    name: 'read repair gives a replica the head of a string without its pages',
    file: 'src/replication/quorum/quorum-reader.ts',
    text: 'quorum.got > 1 && !isHead',
    becomes: 'quorum.got > 1',
  },
  {
    name: 'the read of a range gives its node the head of a string without its pages',
    file: ASSEMBLY,
    text: 'if (!isCurrent && ranges !== undefined) return;',
    becomes: '',
  },
  {
    name: 'a string gets pages where it could get siblings',
    file: BATCH,
    text: "keyspace.conflictRule !== 'latest'",
    becomes: 'false',
  },
  {
    name: 'a paged string grows beyond object-max',
    file: BATCH,
    text: '!(fits || keepsLength)',
    becomes: 'false',
  },
  {
    name: 'a direct write copies the head of a string',
    file: 'src/replication/replica/replica.ts',
    text: 'value: whole.value, isCollection: undefined',
    becomes: 'isCollection: undefined',
  },
  {
    name: 'an edit of a string loses its second segment',
    file: 'src/datatypes/strings/paged-string.ts',
    text: 'for (const segment of segments) {',
    becomes: 'for (const segment of segments.slice(0, 1)) {',
  },
];
