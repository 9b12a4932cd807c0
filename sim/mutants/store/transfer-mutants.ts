// Mutants of the transfer of tables: one for each way in which a table that bypasses the log could
// lose a write, bring back a deleted key, or leave a count, a digest or an index wrong.

import type { Mutant } from '../mutant.ts';

const INGESTION = 'src/replication/transfer/table-ingestion.ts';
const TRANSFERS = 'src/storage/transfer/engine-transfers.ts';
const JOB = 'src/storage/transfer/transfer-job.ts';

export const TRANSFER_MUTANTS: readonly Mutant[] = [
  {
    name: 'a received object is not merged into the copy that was written meanwhile',
    file: INGESTION,
    text: 'await stalls.run(object.length, merge);',
    becomes: 'void merge;',
  },
  {
    name: 'a received object keeps a higher sequence than the newer copy above it',
    file: INGESTION,
    text: 'if (local.sequence < sequence)',
    becomes: 'if (local.sequence < 0)',
  },
  {
    name: 'a received object counts in the digest although a local copy hides it',
    file: INGESTION,
    text: '    sums.low ^= low;\n',
    becomes: '',
  },
  {
    name: 'writes go on while the manifest with a received table is written',
    file: 'src/replication/replica/key-locks.ts',
    text: 'const run = held && isWithin(held, at)',
    becomes: 'const run = held && !isWithin(held, at)',
  },
  {
    name: 'a table is added although the watermark has risen since it was written',
    file: INGESTION,
    text: 'this.#received.isWanted() && this.#haveSameWatermarks()',
    becomes: 'this.#received.isWanted()',
  },
  {
    name: "a table has the keys that the receiver's watermark covers",
    file: 'src/replication/transfer/table-contents.ts',
    text: 'if (context === undefined) return object;',
    becomes: 'if (context !== null) return object;',
  },
  {
    name: 'a table has the keys that its sender has dropped',
    file: JOB,
    text: 'kind === REMOVAL || drops.hides(key, sequence)',
    becomes: 'kind === REMOVAL',
  },
  {
    name: 'a table is sent before the removals in the memtable are flushed',
    file: 'src/replication/transfer/table-sender.ts',
    text: 'engine.transfers.flushUpTo(sequence)',
    becomes: 'engine.transfers.flushUpTo(0)',
  },
  {
    name: 'the large values of a received table are not verified',
    file: JOB,
    text: 'of table.info.values) await',
    becomes: 'of []) await',
  },
  {
    name: 'the pages of a received table count as keys',
    file: 'src/replication/transfer/table-contents.ts',
    text: 'deadFromMs > 0 && keyMarks !== PAGE_MARK',
    becomes: 'deadFromMs > 0',
  },
  {
    name: 'the slots of a received table get no flag for their expiring keys',
    file: INGESTION,
    text: 'if (dyingCount > 0) dead.noteUnindexed(',
    becomes: 'if (dyingCount < 0) dead.noteUnindexed(',
  },
  {
    name: 'a table is added to slots that were dropped after it was ordered',
    file: TRANSFERS,
    text: 'reception.isDropped || ',
    becomes: '',
  },
  {
    name: 'a replayed drop clears the totals of a table that was received later',
    file: TRANSFERS,
    text: 'return this.#dependencies.tables.drops.visible.findLastIn(spanOfSlots(range));',
    becomes: 'return 0;',
  },
  {
    name: 'a sealed memtable lacks the totals of a received table',
    file: 'src/storage/memtable/memtable-stack.ts',
    text: 'sealed.summary = Summary.from(sealed.summary).add(totals).sealed();',
    becomes: 'void totals;',
  },
  {
    name: 'a dropped entry hides an expiring key of a received table from the purges',
    file: 'src/storage/table-sources.ts',
    text: '(found?.sequence ?? 0) > sequence',
    becomes: 'found !== undefined && sequence > 0',
  },
  {
    name: 'a dropped entry in a table hides a received table below it',
    file: 'src/storage/tables/table-set.ts',
    text: 'return entry !== undefined && entry.sequence > sequence;',
    becomes: 'return entry !== undefined && sequence >= 0;',
  },
  {
    name: 'a removal in a flushed memtable hides a received table',
    file: 'src/storage/log-structured-engine.ts',
    text: 'KeyspaceNumber): void {\n    this.#ignoredUpTo = this.#tables.manifest.flushedSequence;',
    becomes: 'KeyspaceNumber): void {',
  },
  {
    name: 'a reader of changes misses a table whose sequence it has passed',
    file: TRANSFERS,
    text: 'since <= hiddenUpTo',
    becomes: 'since < hiddenUpTo && since < 0',
  },
];
