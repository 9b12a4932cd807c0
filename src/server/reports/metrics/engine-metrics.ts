// Metrics of the storage engine.
//
// Write amplification is the sum of kvorum_engine_written_bytes_total divided by the bytes that
// clients wrote (its by="log" series). Space amplification is table bytes divided by live bytes.
// Value-file bytes that are not live are garbage.

import { countsOf, defineMetrics } from './metric-row.ts';

const ENGINE_STATES = ['open', 'disk-full', 'disk-fault', 'poisoned', 'closed'] as const;

export const ENGINE_ROWS = defineMetrics((_, node) => node?.engine, {
  'kvorum_engine_state{state}': [
    'State of the storage engine; 1 for the current state.',
    (engine) => countsOf(ENGINE_STATES, [engine.state]),
  ],
  'kvorum_engine_damaged_files{extent}': [
    'Files that are wholly or partly unreadable. Reads of the lost data fail on this node.',
    ({ damaged }) =>
      countsOf(
        ['whole', 'part'],
        damaged.map(({ extent }) => extent),
      ),
  ],
  kvorum_engine_live_drops: [
    'Dropped slot ranges whose disk space has not been fully reclaimed yet.',
    'liveDrops',
  ],
  kvorum_engine_corrupt_reads_total: ['Reads that found corrupt data.', 'corruptReads'],
  'kvorum_engine_stalls_total{result}': [
    'Writes that were delayed, or refused until the next flush, because the disk was behind.',
    (engine) => ({ delayed: engine.writesDelayed, refused: engine.writesRefused }),
  ],
  kvorum_engine_background_failures_total: [
    'Flushes and compactions that failed and were or will be retried.',
    'backgroundFailures',
  ],
  kvorum_engine_entries: [
    'Storage engine entries, including tombstones. A key counts once per table that contains it.',
    'entries',
  ],
  kvorum_memory_budget_bytes: ['The setting --memory.', 'memoryBudgetBytes'],
  'kvorum_memory_bytes{part}': ['How --memory is divided among its parts.', 'memoryByPart'],
  kvorum_engine_memory_bytes: ['Memory used by memtables.', 'memoryBytes'],
  kvorum_engine_table_memory_bytes: [
    'Memory used by tables outside the block cache.',
    'tableMemoryBytes',
  ],
  kvorum_engine_sealed_memtables: [
    'Full memtables waiting to be flushed, including the one being flushed.',
    'sealedMemtables',
  ],
  kvorum_engine_block_cache_bytes: ['Memory used by the block cache.', 'blockCacheBytes'],
  'kvorum_engine_block_cache_lookups_total{result}': [
    'Block cache lookups, by result.',
    (engine) => ({ hit: engine.blockCacheHits, miss: engine.blockCacheMisses }),
  ],
  kvorum_engine_filter_checks_total: ['Lookups in table filters.', 'filterChecks'],
  kvorum_engine_filter_false_positives_total: [
    'Table filter matches for keys that were not in the table.',
    'filterFalsePositives',
  ],
  kvorum_disk_free_bytes: [
    'Space available to the node on the disk that holds its data directory.',
    ({ disk }) => disk?.freeBytes,
  ],
  kvorum_disk_bytes: [
    'Total size of the disk that holds the data directory.',
    ({ disk }) => disk?.totalBytes,
  ],
  kvorum_disk_reserved_bytes: [
    'Free space below which the node rejects all writes except deletes.',
    'diskReservedBytes',
  ],
  kvorum_scrub_checked_timestamp_seconds: [
    'All data that was on disk at this time has since been verified; 0 before the first pass.',
    ({ scrub }) => scrub.checkedAsOfMs / 1000,
  ],
  kvorum_scrub_read_bytes_total: [
    'Bytes read from disk by the scrubber.',
    ({ scrub }) => scrub.bytesRead,
  ],
  kvorum_scrub_passes_total: [
    'Completed scrub passes over all data on disk.',
    ({ scrub }) => scrub.passes,
  ],
  kvorum_scrub_damage_found_total: [
    'Files in which the scrubber found corruption.',
    ({ scrub }) => scrub.damageFound,
  ],
  kvorum_engine_log_bytes: ['Size of the commit log on disk.', 'logBytes'],
  kvorum_engine_log_segments: ['Number of commit log segments.', 'logSegments'],
  'kvorum_engine_tables{level}': [
    'Tables on disk, by level.',
    ({ tablesPerLevel }) => ({ 0: 0, ...Object.fromEntries(tablesPerLevel.entries()) }),
  ],
  kvorum_engine_table_bytes: ['Size of all tables on disk.', 'tableBytes'],
  kvorum_engine_live_bytes: [
    'Estimated size of the tables if each key were stored only once.',
    'liveBytes',
  ],
  kvorum_engine_value_files: [
    'Number of value files (which hold large values) on disk.',
    'valueFiles',
  ],
  kvorum_engine_value_file_bytes: ['Size of all value files on disk.', 'valueFileBytes'],
  kvorum_engine_value_live_bytes: [
    'Bytes in value files that tables still reference.',
    'valueLiveBytes',
  ],
  kvorum_engine_moved_value_bytes_total: [
    'Bytes of large values that compactions rewrote to reclaim garbage.',
    'valueBytesMoved',
  ],
  kvorum_engine_dead_bytes: [
    'Estimated bytes of files whose data has expired, or was replaced or given to other nodes.',
    'deadBytes',
  ],
  kvorum_engine_stripped_bytes_total: [
    'Bytes of expired values that flushes and compactions removed, before compression.',
    'expiredBytesStripped',
  ],
  kvorum_engine_reclaimed_bytes_total: [
    'Bytes of expired, deleted and overwritten data that compactions removed from tables.',
    'compactionBytesFreed',
  ],
  'kvorum_engine_written_bytes_total{by}': [
    'Bytes written to disk, by source.',
    ({ logBytesWritten, flushBytesWritten, compactionBytesWritten }) => ({
      log: logBytesWritten,
      flush: flushBytesWritten,
      compaction: compactionBytesWritten,
    }),
  ],
  kvorum_engine_compaction_read_bytes_total: [
    'Table bytes read by compactions.',
    'compactionBytesRead',
  ],
  kvorum_engine_syncs_total: ['Syncs of the commit log to disk.', 'syncs'],
  kvorum_engine_flushes_total: ['Memtables flushed to tables.', 'flushes'],
  kvorum_engine_compactions_total: ['Completed compactions.', 'compactions'],
  kvorum_engine_compactions_running: [
    'Compactions currently running: 0 or 1.',
    'compactionsRunning',
  ],
  kvorum_engine_recovered_batches: ['Commit log batches replayed at startup.', 'batchesRecovered'],
  kvorum_engine_cut_bytes: ['Bytes truncated from a torn commit log tail at startup.', 'bytesCut'],
});
