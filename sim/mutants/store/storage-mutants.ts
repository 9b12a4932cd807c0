// Mutants of the storage engine: its log, its recovery and its tables.

import { manyKeys } from '../../workloads/shared-keys.ts';
import type { Mutant } from '../mutant.ts';

export const STORAGE_MUTANTS: readonly Mutant[] = [
  {
    name: 'compaction drops removals above the bottom',
    file: 'src/parts/storage/compaction/output-tables.ts',
    text: 'const isDone = entry.kind === REMOVAL && this.#output.isBottom;',
    becomes: 'const isDone = entry.kind === REMOVAL;',
    faultProfile: ['hasCleanRestarts'],
    load: { clients: 8, operations: [300, 400], thinkMs: [2, 10], keys: manyKeys(150) },
  },
  {
    name: 'log segments are removed before their table is written',
    file: 'src/parts/storage/flusher.ts',
    text: '    this.#written ??= await this.#write(memtable);',
    becomes:
      '    await this.#dropLog(log.firstSegmentAfter(flushedSequence));\n' +
      '    this.#written ??= await this.#write(memtable);',
    faultProfile: ['hasStalledDisks', 'hasCrashes'],
  },
  {
    name: 'the manifest names a table that is not synced',
    file: 'src/parts/storage/sstable/table-writer.ts',
    text: '    await this.#file.sync();\n',
    becomes: '',
  },
  {
    name: 'a file is replaced without a sync of its directory',
    file: 'src/parts/storage/files/whole-file.ts',
    text: '  await disk.syncDirectory();\n',
    becomes: '',
  },
  {
    name: 'a log segment is created without a sync of its directory',
    file: 'src/parts/storage/log/log-segment.ts',
    text: '      await file.sync();\n      await disk.syncDirectory();\n    } catch',
    becomes: '      await file.sync();\n    } catch',
  },
  {
    name: 'a flush counts one write too many as flushed',
    file: 'src/parts/storage/flusher.ts',
    text: 'const flushedSequence = memtable.lastSequence;',
    becomes: 'const flushedSequence = memtable.lastSequence + 1;',
  },
  {
    name: 'a replay skips the first write that is in no table',
    file: 'src/parts/storage/log/log-format.ts',
    text: 'if (sequence > after) target.apply(change, sequence);',
    becomes: 'if (sequence > after + 1) target.apply(change, sequence);',
  },
  {
    name: 'a replay accepts a batch with a wrong checksum',
    file: 'src/parts/storage/log/segment-reader.ts',
    text: 'return isGood ? batch.subarray(BATCH_HEADER_BYTES) : undefined;',
    becomes: 'return isGood || offset > 0 ? batch.subarray(BATCH_HEADER_BYTES) : undefined;',
  },
  {
    name: 'a drop hides writes that came after it',
    file: 'src/parts/storage/drop-map.ts',
    text: 'this.#sequenceOf(slotIndexOf(key)) > sequence',
    becomes: 'this.#sequenceOf(slotIndexOf(key)) > sequence - 3',
  },
  {
    name: 'a filter denies one of sixteen keys that exist',
    file: 'src/parts/storage/sstable/filter.ts',
    text: 'return found === (first & 0xff);',
    becomes: 'return found === (first & 0xff) && (hash & 15) !== 3;',
  },
];
