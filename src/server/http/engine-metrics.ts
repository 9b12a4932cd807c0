// Metrics of the storage engine.
//
// Write amplification is the sum of kvorum_engine_written_bytes_total divided by the bytes that
// clients wrote (its by="log" series). Space amplification is table bytes divided by live bytes.
// Value-file bytes that are not live are garbage.

import type { NodeMetrics } from '../../node/metrics.ts';
import {
  counter,
  gauge,
  labelled,
  type MetricRow,
  ofNode,
  type Sample,
  unlabelled,
} from './metric-row.ts';

type EngineMetrics = NodeMetrics['engine'];

const ENGINE_STATES = ['open', 'disk-full', 'poisoned', 'closed'] as const;

const ofEngine = (value: (engine: EngineMetrics) => number): MetricRow['read'] => {
  return ofNode(({ engine }) => value(engine));
};

const labelledCounts = (
  label: string,
  counts: (engine: EngineMetrics) => Readonly<Record<string, number>>,
): MetricRow['read'] => {
  return (_, node) => (node === undefined ? [] : labelled(label, counts(node.engine)));
};

function byLevel({ tablesPerLevel }: EngineMetrics): Sample[] {
  const counts = tablesPerLevel.length === 0 ? [0] : tablesPerLevel;
  return counts.map((value, level) => ({ labels: { level: String(level) }, value }));
}

const STATE_ROWS: readonly MetricRow[] = [
  gauge(
    'kvorum_engine_state',
    'State of the storage engine; 1 for the current state.',
    (_, node) =>
      node === undefined
        ? []
        : ENGINE_STATES.map((state) => {
            return { labels: { state }, value: node.engine.state === state ? 1 : 0 };
          }),
  ),
  gauge(
    'kvorum_engine_damaged_files',
    'Files that are wholly or partly unreadable. Reads of the lost data fail on this node.',
    labelledCounts('extent', ({ damaged }) => {
      const count = (extent: string) => damaged.filter((each) => each.extent === extent).length;
      return { whole: count('whole'), part: count('part') };
    }),
  ),
  gauge(
    'kvorum_engine_live_drops',
    'Dropped slot ranges whose disk space has not been fully reclaimed yet.',
    ofEngine(({ liveDrops }) => liveDrops),
  ),
  counter(
    'kvorum_engine_corrupt_reads_total',
    'Reads that found corrupt data.',
    ofEngine(({ corruptReads }) => corruptReads),
  ),
  counter(
    'kvorum_engine_stalls_total',
    'Writes that were delayed, or refused until the next flush, because the disk was behind.',
    labelledCounts('result', ({ writesDelayed, writesRefused }) => {
      return { delayed: writesDelayed, refused: writesRefused };
    }),
  ),
  counter(
    'kvorum_engine_background_failures_total',
    'Flushes and compactions that failed and were or will be retried.',
    ofEngine(({ backgroundFailures }) => backgroundFailures),
  ),
];

const MEMORY_ROWS: readonly MetricRow[] = [
  gauge(
    'kvorum_engine_entries',
    'Storage engine entries, including tombstones. A key counts once per table that contains it.',
    ofEngine(({ entries }) => entries),
  ),
  gauge(
    'kvorum_memory_budget_bytes',
    'The setting --memory.',
    ofEngine(({ memoryBudgetBytes }) => memoryBudgetBytes),
  ),
  gauge('kvorum_memory_bytes', 'How --memory is divided among its parts.', (_, node) =>
    node === undefined ? [] : labelled('part', node.engine.memoryByPart),
  ),
  gauge(
    'kvorum_engine_memory_bytes',
    'Memory used by memtables.',
    ofEngine(({ memoryBytes }) => memoryBytes),
  ),
  gauge(
    'kvorum_engine_table_memory_bytes',
    'Memory used by table filters and indexes.',
    ofEngine(({ tableMemoryBytes }) => tableMemoryBytes),
  ),
  gauge(
    'kvorum_engine_sealed_memtables',
    'Full memtables waiting to be flushed, including the one being flushed.',
    ofEngine(({ sealedMemtables }) => sealedMemtables),
  ),
  gauge(
    'kvorum_engine_block_cache_bytes',
    'Memory used by the block cache.',
    ofEngine(({ blockCacheBytes }) => blockCacheBytes),
  ),
  counter(
    'kvorum_engine_block_cache_lookups_total',
    'Block cache lookups, by result.',
    labelledCounts('result', ({ blockCacheHits, blockCacheMisses }) => {
      return { hit: blockCacheHits, miss: blockCacheMisses };
    }),
  ),
  counter(
    'kvorum_engine_filter_checks_total',
    'Lookups in table filters.',
    ofEngine(({ filterChecks }) => filterChecks),
  ),
  counter(
    'kvorum_engine_filter_false_positives_total',
    'Table filter matches for keys that were not in the table.',
    ofEngine(({ filterFalsePositives }) => filterFalsePositives),
  ),
];

const ofDisk = (value: (disk: NonNullable<EngineMetrics['disk']>) => number): MetricRow['read'] => {
  return (_, node) => (node?.engine.disk === undefined ? [] : unlabelled(value(node.engine.disk)));
};

const SPACE_ROWS: readonly MetricRow[] = [
  gauge(
    'kvorum_disk_free_bytes',
    'Space available to the node on the disk that holds its data directory.',
    ofDisk(({ freeBytes }) => freeBytes),
  ),
  gauge(
    'kvorum_disk_bytes',
    'Total size of the disk that holds the data directory.',
    ofDisk(({ totalBytes }) => totalBytes),
  ),
  gauge(
    'kvorum_disk_reserved_bytes',
    'Free space below which the node rejects all writes except deletes.',
    ofEngine(({ diskReservedBytes }) => diskReservedBytes),
  ),
];

const SCRUB_ROWS: readonly MetricRow[] = [
  gauge(
    'kvorum_scrub_checked_timestamp_seconds',
    'All data that was on disk at this time has since been verified; 0 before the first pass.',
    ofEngine(({ scrub }) => scrub.checkedAsOfMs / 1000),
  ),
  counter(
    'kvorum_scrub_read_bytes_total',
    'Bytes read from disk by the scrubber.',
    ofEngine(({ scrub }) => scrub.bytesRead),
  ),
  counter(
    'kvorum_scrub_passes_total',
    'Completed scrub passes over all data on disk.',
    ofEngine(({ scrub }) => scrub.passes),
  ),
  counter(
    'kvorum_scrub_damage_found_total',
    'Files in which the scrubber found corruption.',
    ofEngine(({ scrub }) => scrub.damageFound),
  ),
];

const DISK_ROWS: readonly MetricRow[] = [
  gauge(
    'kvorum_engine_log_bytes',
    'Size of the commit log on disk.',
    ofEngine(({ logBytes }) => logBytes),
  ),
  gauge(
    'kvorum_engine_log_segments',
    'Number of commit log segments.',
    ofEngine(({ logSegments }) => logSegments),
  ),
  gauge('kvorum_engine_tables', 'Tables on disk, by level.', (_, node) =>
    node === undefined ? [] : byLevel(node.engine),
  ),
  gauge(
    'kvorum_engine_table_bytes',
    'Size of all tables on disk.',
    ofEngine(({ tableBytes }) => tableBytes),
  ),
  gauge(
    'kvorum_engine_live_bytes',
    'Estimated size of the tables if each key were stored only once.',
    ofEngine(({ liveBytes }) => liveBytes),
  ),
  gauge(
    'kvorum_engine_value_files',
    'Number of value files (which hold large values) on disk.',
    ofEngine(({ valueFiles }) => valueFiles),
  ),
  gauge(
    'kvorum_engine_value_file_bytes',
    'Size of all value files on disk.',
    ofEngine(({ valueFileBytes }) => valueFileBytes),
  ),
  gauge(
    'kvorum_engine_value_live_bytes',
    'Bytes in value files that tables still reference.',
    ofEngine(({ valueLiveBytes }) => valueLiveBytes),
  ),
  counter(
    'kvorum_engine_moved_value_bytes_total',
    'Bytes of large values that compactions rewrote to reclaim garbage.',
    ofEngine(({ valueBytesMoved }) => valueBytesMoved),
  ),
  gauge(
    'kvorum_engine_dead_bytes',
    'Estimated bytes of tables and large values that have expired or were replaced.',
    ofEngine(({ deadBytes }) => deadBytes),
  ),
  counter(
    'kvorum_engine_stripped_bytes_total',
    'Bytes of expired values that flushes and compactions removed, before compression.',
    ofEngine(({ expiredBytesStripped }) => expiredBytesStripped),
  ),
  counter(
    'kvorum_engine_reclaimed_bytes_total',
    'Bytes of expired, deleted and overwritten data that compactions removed from tables.',
    ofEngine(({ compactionBytesFreed }) => compactionBytesFreed),
  ),
  counter(
    'kvorum_engine_written_bytes_total',
    'Bytes written to disk, by source.',
    labelledCounts('by', ({ logBytesWritten, flushBytesWritten, compactionBytesWritten }) => {
      return { log: logBytesWritten, flush: flushBytesWritten, compaction: compactionBytesWritten };
    }),
  ),
  counter(
    'kvorum_engine_compaction_read_bytes_total',
    'Table bytes read by compactions.',
    ofEngine(({ compactionBytesRead }) => compactionBytesRead),
  ),
  counter(
    'kvorum_engine_syncs_total',
    'Syncs of the commit log to disk.',
    ofEngine(({ syncs }) => syncs),
  ),
  counter(
    'kvorum_engine_flushes_total',
    'Memtables flushed to tables.',
    ofEngine(({ flushes }) => flushes),
  ),
  counter(
    'kvorum_engine_compactions_total',
    'Completed compactions.',
    ofEngine(({ compactions }) => compactions),
  ),
  gauge(
    'kvorum_engine_compactions_running',
    'Compactions currently running: 0 or 1.',
    ofEngine(({ compactionsRunning }) => compactionsRunning),
  ),
  gauge(
    'kvorum_engine_recovered_batches',
    'Commit log batches replayed at startup.',
    ofEngine(({ batchesRecovered }) => batchesRecovered),
  ),
  gauge(
    'kvorum_engine_cut_bytes',
    'Bytes truncated from a torn commit log tail at startup.',
    ofEngine(({ bytesCut }) => bytesCut),
  ),
];

export const ENGINE_ROWS: readonly MetricRow[] = [
  ...STATE_ROWS,
  ...MEMORY_ROWS,
  ...SPACE_ROWS,
  ...SCRUB_ROWS,
  ...DISK_ROWS,
];
