// The notes about search indexes. An export or an import copies their documents, which are ordinary
// keys, but not their definitions.

import { printable } from '../../../base/byte-text.ts';

const ADVICE =
  'Their documents are copied, but not their definitions: run FT.CREATE on the target, unless ' +
  'your application does so when it starts.';

/** `place` begins the sentence. Without names, the note says where to find them. */
export function describeOmittedIndexes(place: string, names: readonly Buffer[]): string {
  const list = names.map((name) => printable(name)).join(', ');
  return `${place} has search indexes (${list || 'FT._LIST on the server names them'}). ${ADVICE}`;
}

export function describeUnlistedIndexes(place: string, failure: string): string {
  return `${place} may have search indexes, but FT._LIST has failed (${failure}). ${ADVICE}`;
}
