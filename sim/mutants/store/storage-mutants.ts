// Mutants of the storage engine: log, recovery, memtables, tables, compaction, drops, summaries.

import { manyKeys } from '../../workloads/shared-keys.ts';
import type { Mutant } from '../mutant.ts';

export const STORAGE_MUTANTS: readonly Mutant[] = [
  {
    name: 'a deferred object refers to the last object of its entry',
    file: 'src/leader/log/apply.ts',
    text: 'excerpt && { ...excerpt }',
    becomes: 'excerpt',
  },
  {
    name: 'a rotation separates queued references from their sources',
    file: 'src/storage/log/commit-log.ts',
    text: 'this.#queue.some(({ hasReferences }) => hasReferences)',
    becomes: 'false',
  },
  {
    name: 'a reference names a source in an earlier segment',
    file: 'src/storage/log/shared-window.ts',
    text: 'number > this.#clearedNumber',
    becomes: 'number > 0',
  },
  {
    name: 'a reference names a source that has left the window',
    file: 'src/storage/log/shared-window.ts',
    text: 'distance < WINDOW_VALUES',
    becomes: 'distance <= WINDOW_VALUES',
  },
  {
    name: 'a reference names a source in an earlier memtable',
    file: 'src/storage/memtable/memtable.ts',
    text: 'excerpt.source.sequence >= this.#firstSequence',
    becomes: 'excerpt.source.sequence > 0',
  },
  {
    name: 'a shared value is overwritten in place',
    file: 'src/storage/memtable/record-arena.ts',
    text: 'form !== SHARED && ',
    becomes: '',
  },
  {
    name: 'a long reference reuses the record of a short value',
    file: 'src/storage/memtable/record-arena.ts',
    text: 'wasLong === isLong && ',
    becomes: '',
  },
  {
    name: 'references are logged before all members are upgraded',
    file: 'src/leader/log/log-store.ts',
    text: 'this.#view?.hasRelease(LOG_REFERENCES_RELEASE)',
    becomes: 'true',
  },
  {
    name: 'compaction drops removals above the bottom',
    file: 'src/storage/compaction/output-tables.ts',
    text: 'const isDone = entry.kind === REMOVAL && this.#output.isBottom;',
    becomes: 'const isDone = entry.kind === REMOVAL;',
    faultProfile: ['hasCleanRestarts'],
    load: { clients: 8, operations: [300, 400], thinkMs: [2, 10], keys: manyKeys(150) },
  },
  {
    name: 'compaction keeps the older of two writes',
    file: 'src/storage/compaction/compaction-job.ts',
    text: 'return order !== 0 ? order < 0 : one.head.sequence > other.head.sequence;',
    becomes: 'return order !== 0 ? order < 0 : one.head.sequence < other.head.sequence;',
  },
  {
    name: 'a write that the memtables have no room for is rejected at once',
    file: 'src/replication/load/write-stalls.ts',
    text: 'this.#bytes >= STALLED_BYTES_MAX) throw',
    becomes: 'true) throw',
  },
  {
    name: 'a read asks the oldest memtable first',
    file: 'src/storage/memtable/memtable-stack.ts',
    text: 'return [this.#active, ...this.#sealed.map(({ memtable }) => memtable).reverse()];',
    becomes: 'return [this.#active, ...this.#sealed.map(({ memtable }) => memtable)].reverse();',
  },
  {
    name: 'a scan shows the older of two writes',
    file: 'src/storage/scan-merge.ts',
    text: 'order === 0 && head.sequence > (other as TableEntry).sequence',
    becomes: 'order === 0 && head.sequence < (other as TableEntry).sequence',
  },
  {
    name: 'log segments are removed before their table is written',
    file: 'src/storage/flusher.ts',
    text: '    this.#written ??= await this.#write(memtable);',
    becomes:
      '    await this.#dropLog(log.firstSegmentAfter(flushedSequence));\n' +
      '    this.#written ??= await this.#write(memtable);',
    faultProfile: ['hasStalledDisks', 'hasCrashes'],
  },
  {
    name: 'the manifest names a table that is not synced',
    file: 'src/storage/sstable/table-writer.ts',
    text: '    await this.#file.sync();\n',
    becomes: '',
  },
  {
    name: 'a file is replaced without a sync of its directory',
    file: 'src/storage/files/whole-file.ts',
    text: '  await disk.syncDirectory();\n',
    becomes: '',
  },
  {
    name: 'a log segment is created without a sync of its directory',
    file: 'src/storage/log/log-segment.ts',
    text: '      await file.sync();\n      await disk.syncDirectory();\n    } catch',
    becomes: '      await file.sync();\n    } catch',
  },
  {
    name: 'a flush counts one write too many as flushed',
    file: 'src/storage/flusher.ts',
    text: 'const flushedSequence = memtable.lastSequence;',
    becomes: 'const flushedSequence = memtable.lastSequence + 1;',
  },
  {
    name: 'a replay skips the first write that is in no table',
    file: 'src/storage/log/log-format.ts',
    text: 'if (sequence > after) target.apply(change, sequence);',
    becomes: 'if (sequence > after + 1) target.apply(change, sequence);',
  },
  {
    name: 'a replay skips drops of slots',
    file: 'src/storage/log/log-format.ts',
    text: 'if (sequence > after) target.drop(range, sequence);',
    becomes: '',
    faultProfile: ['hasCrashes', 'hasStalledDisks'],
    load: { flushChance: 0.2 },
  },
  {
    name: 'a replay does not update the counts of live keys',
    file: 'src/storage/log/log-format.ts',
    text: 'change.growth = growth;',
    becomes: 'change.growth = 0;',
  },
  {
    name: 'a replay accepts a batch with a wrong checksum',
    file: 'src/storage/log/segment-reader.ts',
    text: 'return isGood ? batch.subarray(BATCH_HEADER_BYTES) : undefined;',
    becomes: 'return isGood || offset > 0 ? batch.subarray(BATCH_HEADER_BYTES) : undefined;',
  },
  {
    name: 'a drop hides writes that came after it',
    file: 'src/storage/drop-map.ts',
    text: 'this.#sequenceOf(slotIndexOf(key)) > sequence',
    becomes: 'this.#sequenceOf(slotIndexOf(key)) > sequence - 3',
  },
  {
    name: 'the manifest forgets drops that tables still need',
    file: 'src/storage/tables/table-store.ts',
    text: 'const drops = this.drops.upTo(reached.flushedSequence).neededBy(infosOf(set)).drops();',
    becomes: 'const drops: ReturnType<DropMap["drops"]> = [];',
    faultProfile: ['hasCrashes', 'hasCleanRestarts'],
    load: { flushChance: 0.06 },
  },
  {
    name: 'a drop keeps the counts of its slots',
    file: 'src/storage/slot-summary.ts',
    text: '    this.counts.clear(range);\n',
    becomes: '',
  },
  {
    name: 'the summary of a sealed memtable goes on changing',
    file: 'src/storage/memtable/memtable-stack.ts',
    text: 'this.#sealed.push({ memtable: this.#active, summary: this.summary.sealed() });',
    becomes: `const now = this.summary;
      this.#sealed.push({ memtable: this.#active, get summary() { return now.sealed(); } });`,
  },
  {
    name: 'a filter denies one of sixteen keys that exist',
    file: 'src/storage/sstable/filter.ts',
    text: 'return found === (first & 0xff);',
    becomes: 'return found === (first & 0xff) && (hash & 15) !== 3;',
  },
  {
    name: 'two writers work on a key at the same time',
    file: 'src/replication/replica/key-locks.ts',
    text: 'const result = before === undefined ? run() : before.then(run, run);',
    becomes: 'const result = run();',
  },
  {
    name: 'a suffix is shared without a comparison',
    file: 'src/storage/memtable/memtable.ts',
    text: 'value.subarray(-suffix.length).equals(suffix)',
    becomes: 'value.length >= suffix.length',
  },
  {
    name: 'a suffix names a source in an earlier segment',
    file: 'src/storage/memtable/memtable.ts',
    text: 'sequence >= sequenceMin',
    becomes: 'sequence > 0',
  },
  {
    name: 'a suffix names a source that its own write replaces',
    file: 'src/storage/memtable/memtable-stack.ts',
    text: '!writesKey(changes.slice(0, index), key)',
    becomes: 'true',
  },
  {
    name: 'two keys write their prefixes into one block',
    file: 'src/storage/memtable/suffix-blocks.ts',
    text: 'block.owner === key',
    becomes: 'true',
  },
  {
    name: 'an overwritten key keeps the block of its old suffix',
    file: 'src/storage/memtable/memtable.ts',
    text: 'this.#blocks.forget(address)',
    becomes: 'void 0',
  },
];
