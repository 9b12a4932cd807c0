// Mutants of the transfer of tables. A table bypasses the log, so it could lose a write or bring
// back a deleted key.

import type { Mutant } from '../mutant.ts';

const INGESTION = 'src/dynamo/replication/transfer/table-ingestion.ts';

export const TRANSFER_MUTANTS: readonly Mutant[] = [
  {
    name: 'a received object is not merged into the copy that was written meanwhile',
    file: INGESTION,
    text: 'await stalls.run(object.length, merge);',
    becomes: 'void merge;',
  },
  {
    name: 'a table is added although the watermark has risen since it was written',
    file: INGESTION,
    text: 'this.#received.isWanted() && this.#haveSameWatermarks()',
    becomes: 'this.#received.isWanted()',
  },
  {
    name: "a table has the keys that the receiver's watermark covers",
    file: 'src/dynamo/replication/transfer/table-contents.ts',
    text: 'if (context === undefined) return true;',
    becomes: 'if (context !== null) return true;',
  },
];
