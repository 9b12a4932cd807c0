// The notes on search indexes that an export or an import cannot even name.

const ADVICE = 'Run FT.CREATE on the target, unless your application does so when it starts.';

export const UNREAD_INDEXES_NOTE =
  'The snapshot of the source has search indexes in a format that Kvorum cannot read. Their ' +
  `documents are copied, but not their definitions, which FT._LIST on the server names. ${ADVICE}`;

export const UNLISTED_ALIASES_NOTE =
  'The source does not list the aliases of its indexes, which needs FT.ALIASLIST of Redis 8.10. ' +
  'If it has any, run FT.ALIASADD on the target, or import an RDB file, which has them.';

/** `place` begins the sentence. */
export function describeUnlistedIndexes(place: string, failure: string): string {
  return `${place} may have search indexes, but listing them has failed (${failure}). ${ADVICE}`;
}
