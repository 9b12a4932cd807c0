// Mutants of the pages of large strings.

import type { Mutant } from '../mutant.ts';

const ASSEMBLY = 'src/dynamo/replication/strings/string-assembly.ts';

export const STRING_MUTANTS: readonly Mutant[] = [
  {
    name: 'a string is assembled from pages of any revision',
    file: ASSEMBLY,
    text: 'found?.revision === revision ? found.node : peek(page, revision)',
    becomes: 'found?.node ?? peek(page, revision)',
  },
  {
    name: 'an edit of a string loses its second chunk',
    file: 'src/parts/datatypes/strings/paged-string.ts',
    text: 'for (const chunk of chunks) {',
    becomes: 'for (const chunk of chunks.slice(0, 1)) {',
  },
];
