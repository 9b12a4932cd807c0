// Rules for what code may use. Pure files compute without I/O; the core reaches the machine only
// through the host interface, so that a seed replays everything; and some constructs are forbidden
// everywhere.

import { type Finding, isTestMaterial, matches, type SourceFile } from './source-file.ts';

/**
 * Folders and files that use no clock, disk, network or promise. Random numbers and the time are
 * arguments.
 */
const PURE: readonly string[] = [
  'src/parts/access/',
  'src/dynamo/causality/',
  'src/dynamo/crdt/',
  'src/log/commit/',
  'src/parts/lua/',
  'src/parts/search/',
  'src/dynamo/membership/',
  'src/dynamo/protocol/messages/commit-messages.ts',
  'src/log/raft/',
  'src/log/leader/balancing/leader-plan.ts',
  'src/log/leader/balancing/leader-policy.ts',
  'src/log/leader/balancing/transfer-damper.ts',
  'src/dynamo/ring/',
  'src/base/lz4.ts',
  'src/base/size-text.ts',
  'src/dynamo/merge/canonical-json.ts',
  'src/dynamo/merge/merge-function.ts',
  'src/dynamo/merge/module-function.ts',
  'src/dynamo/merge/built-in-functions.ts',
  'src/dynamo/protocol/move-reserve.ts',
  'src/cluster/node/explanation.ts',
  'src/cluster/node/transport/pending-requests.ts',
  'src/cluster/node/served-requests.ts',
  'src/cluster/node/data-centers/stopped-commands.ts',
  'src/cluster/topology/disk-room.ts',
  'src/cluster/topology/disk-trend.ts',
  'src/cluster/topology/load-trend.ts',
  'src/cluster/topology/keyspace-copies.ts',
  'src/cluster/topology/keyspace-records.ts',
  'src/cluster/topology/partition-decision.ts',
  'src/cluster/topology/spreading-cost.ts',
  'src/cluster/topology/topology.ts',
  'src/cluster/topology/placed-topology.ts',
  'src/cluster/topology/layout.ts',
  'src/cluster/topology/missing-replicas.ts',
  'src/cluster/topology/voters.ts',
  'src/parts/datatypes/',
  'src/dynamo/protocol/consistency-level.ts',
  'src/dynamo/protocol/hash-tree.ts',
  'src/dynamo/protocol/key-digest.ts',
  'src/dynamo/protocol/keyspace.ts',
  'src/dynamo/protocol/messages/messages.ts',
  'src/dynamo/protocol/quorum-requirement.ts',
  'src/dynamo/protocol/write-guard.ts',
  'src/log/leader/leadership/batch-size.ts',
  'src/log/leader/check/check-quorum.ts',
  'src/base/lists/binary-heap.ts',
  'src/base/lists/bisect.ts',
  'src/base/lists/sums.ts',
  'src/base/lists/short-lists.ts',
  'src/log/leader/write-set/object-size.ts',
  'src/log/leader/write-set/undo-log.ts',
  'src/dynamo/admission/latency-quantile.ts',
  'src/dynamo/replication/quorum/response-times.ts',
  'src/dynamo/replication/quorum/read-quorum.ts',
  'src/dynamo/replication/register/',
  'src/dynamo/objects/change.ts',
  'src/dynamo/objects/expiry-rules.ts',
  'src/dynamo/objects/watermark-rules.ts',
  'src/cluster/keyspace/snapshot/consistent-cut.ts',
  'src/dynamo/replication/quorum/write-quorum.ts',
  'src/base/glob.ts',
  'src/parts/storage/compaction/compaction-plan.ts',
  'src/parts/storage/compaction/freeing-plan.ts',
  'src/parts/storage/compaction/key-region.ts',
  'src/parts/storage/compaction/reclaim-plan.ts',
  'src/parts/storage/compaction/relocation.ts',
  'src/parts/storage/drop-map.ts',
  'src/parts/storage/entry-span.ts',
  'src/parts/storage/expiry-filter.ts',
  'src/parts/storage/sstable/block-addresses.ts',
  'src/parts/storage/sstable/block-cache.ts',
  'src/parts/storage/sstable/block-index.ts',
  'src/parts/storage/sstable/block.ts',
  'src/parts/storage/sstable/filter.ts',
  'src/parts/storage/sstable/table-sample.ts',
  'src/parts/storage/table-entry.ts',
  'src/parts/storage/table-levels.ts',
  'src/parts/storage/values/value-pointer.ts',
];
/** The folders that may read the real clock and the figures of the process. */
const EDGES = /^src\/(tools|server|base\/host|parts\/rdb|redis\/services\/machine)\//;
/** The entry of a worker thread has no host, and reads the real clock for `os.clock`. */
const SCRIPT_THREAD = 'src/redis/commands/scripts/script-thread.ts';
const DETERMINISTIC = /^sim\/(?!main\.ts)/;

/** Matches these global names, but not properties or parts of longer words. */
function word(names: string): RegExp {
  return new RegExp(`(?<![.#\\w$])(?:${names})\\b`, 'g');
}

const IMPURE = word(
  'async|await|Promise|Date|Math\\.random|performance|process|setTimeout|setInterval|' +
    'setImmediate|queueMicrotask|crypto|fetch|globalThis',
);
const MACHINE = word(
  'Date\\.now|new\\s+Date|performance\\.|Math\\.random|setTimeout|setInterval|setImmediate|' +
    'process\\.|crypto|fetch|globalThis',
);
const NONDETERMINISTIC = word('Date\\.now|new\\s+Date|performance\\.|Math\\.random|crypto');

interface Ban {
  readonly pattern: RegExp;
  readonly rule: string;
  /** Files to which the rule applies; by default all of src. */
  readonly where?: RegExp;
}

const BANS_IN_CODE: readonly Ban[] = [
  {
    pattern: /(?<![.\w$])any\b(?!\s*[(?:])/g,
    rule: 'no `any`: use a specific type or `unknown`',
  },
  { pattern: /^\s*(export\s+)?(declare\s+)?(const\s+)?enum\s+\w/gm, rule: 'no enum: use a union' },
  {
    pattern: /^\s*(export\s+)?(declare\s+)?namespace\s+\w/gm,
    rule: 'no namespace: use a module',
  },
  { pattern: /\bexport\s+default\b/g, rule: 'no default export: use a named export' },
  { pattern: /\bexport\s+\*/g, rule: 'no `export *`: the reader must see where a name comes from' },
  {
    pattern: word('EventEmitter'),
    rule: 'no EventEmitter between our own modules: use a callback or a return value',
    where: /^src\/(?!base\/host\/|server\/(resp|http)\/)/,
  },
  {
    pattern: word('console'),
    rule: 'no console: log through the host, print through process.stdout in cli/',
  },
  {
    pattern: word('Math\\.random'),
    rule: 'no Math.random: use the host RNG, or node:crypto outside the core',
    where: /^src\/(server(?!\/console|\/api)|redis\/services|tools\/cli|base\/host)\//,
  },
  {
    pattern: /\bsetFlagsFromString\b/g,
    rule: 'no flag of V8 may change in a running process: add it to bin/start-settings.js',
    where: /^src\/(?!base\/host\/heap-governor\.ts)/,
  },
];

const BANS_IN_TESTS: readonly Ban[] = [
  {
    pattern: /(?<!await )\bfc\.assert\(/g,
    rule: 'await fc.assert(): otherwise the test ends before its property has run',
  },
];

const BANS_IN_COMMENTS: readonly Ban[] = [
  { pattern: /@ts-(ignore|nocheck)/g, rule: 'no @ts-ignore: fix the type' },
  { pattern: /eslint-disable/g, rule: 'no eslint-disable: this project uses Biome' },
  {
    pattern: /biome-ignore(?!(-\w+)?\s+\S+:\s*\S.{7})/g,
    rule: 'a biome-ignore must give its reason after the colon',
  },
];

/** The stemmer is a pure function of its argument. */
const PURE_PACKAGES = ['porter2'];

export function purityFindings(files: readonly SourceFile[]): Finding[] {
  return files.filter(({ path }) => isPure(path)).flatMap(impurities);
}

function impurities(file: SourceFile): Finding[] {
  const words = matches(
    file,
    file.code,
    IMPURE,
    'a pure file must not use clocks, promises or I/O',
  );
  const imports = file.imports
    .filter(({ specifier }) => !PURE_PACKAGES.includes(specifier))
    .filter((imported) => !isPureImport(imported.path, imported.isTypeOnly))
    .map(({ line, specifier }) => ({
      path: file.path,
      line,
      rule: `a pure file may import only pure files, base/ and types, not ${specifier}`,
    }));
  return [...words, ...imports];
}

function isPureImport(path: string | undefined, isTypeOnly: boolean): boolean {
  if (path === undefined) return false;
  if (path.startsWith('src/base/host/')) return path === 'src/base/host/clock-drift.ts';
  return isTypeOnly || path.startsWith('src/base/') || isPure(path);
}

function isPure(path: string): boolean {
  if (isTestMaterial(path)) return false;
  return PURE.some((pure) => (pure.endsWith('/') ? path.startsWith(pure) : path === pure));
}

export function machineFindings(files: readonly SourceFile[]): Finding[] {
  return files
    .filter(({ path }) => !isTestMaterial(path))
    .flatMap((file) => {
      if (DETERMINISTIC.test(file.path)) {
        return matches(
          file,
          file.code,
          NONDETERMINISTIC,
          'the simulator must depend only on its seed',
        );
      }
      if (!file.path.startsWith('src/') || EDGES.test(file.path)) return [];
      if (file.path === SCRIPT_THREAD) return [];
      return matches(
        file,
        file.code,
        MACHINE,
        'the core must access the machine through host/host.ts',
      );
    });
}

export function banFindings(files: readonly SourceFile[]): Finding[] {
  const sources = files.filter((file) => file.path.startsWith('src/'));
  const inSources = sources.flatMap((file) => [
    ...bansIn(file, file.code, isTestMaterial(file.path) ? [] : BANS_IN_CODE),
    ...bansIn(file, file.comments, BANS_IN_COMMENTS),
  ]);
  return [...inSources, ...files.flatMap((file) => bansIn(file, file.code, BANS_IN_TESTS))];
}

function bansIn(file: SourceFile, text: string, bans: readonly Ban[]): Finding[] {
  return bans
    .filter(({ where }) => where === undefined || where.test(file.path))
    .flatMap(({ pattern, rule }) => matches(file, text, pattern, rule));
}
