// Rules for what code may use. Pure files compute without I/O; the core reaches the machine only
// through the host interface, so that a seed replays everything; and some constructs are forbidden
// everywhere.

import { type Finding, isTestMaterial, matches, type SourceFile } from './source-file.ts';

/**
 * Folders and files that use no clock, disk, network or promise. Random numbers and the time are
 * arguments.
 */
const PURE: readonly string[] = [
  'src/access/',
  'src/causality/',
  'src/commit/',
  'src/lua/',
  'src/membership/',
  'src/protocol/messages/commit-messages.ts',
  'src/raft/',
  'src/leader/balancing/leader-plan.ts',
  'src/leader/balancing/leader-policy.ts',
  'src/leader/balancing/transfer-damper.ts',
  'src/ring/',
  'src/base/lz4.ts',
  'src/base/size-text.ts',
  'src/merge/canonical-json.ts',
  'src/merge/merge-function.ts',
  'src/merge/module-function.ts',
  'src/merge/built-in-functions.ts',
  'src/node/explanation.ts',
  'src/node/transport/pending-requests.ts',
  'src/node/served-requests.ts',
  'src/topology/keyspace-copies.ts',
  'src/topology/keyspace-records.ts',
  'src/topology/partition-decision.ts',
  'src/topology/spreading-cost.ts',
  'src/topology/topology.ts',
  'src/topology/placed-topology.ts',
  'src/topology/layout.ts',
  'src/topology/voters.ts',
  'src/datatypes/',
  'src/protocol/consistency-level.ts',
  'src/protocol/hash-tree.ts',
  'src/protocol/key-digest.ts',
  'src/protocol/keyspace.ts',
  'src/protocol/messages/messages.ts',
  'src/protocol/quorum-requirement.ts',
  'src/leader/leadership/batch-size.ts',
  'src/leader/check/check-quorum.ts',
  'src/base/lists/short-lists.ts',
  'src/leader/write-set/object-size.ts',
  'src/leader/write-set/undo-log.ts',
  'src/replication/load/latency-quantile.ts',
  'src/replication/quorum/response-times.ts',
  'src/replication/quorum/read-quorum.ts',
  'src/replication/register/',
  'src/replication/replica/change.ts',
  'src/keyspace/snapshot/consistent-cut.ts',
  'src/replication/quorum/write-quorum.ts',
  'src/base/glob.ts',
  'src/storage/compaction/compaction-plan.ts',
  'src/storage/compaction/freeing-plan.ts',
  'src/storage/compaction/key-region.ts',
  'src/storage/compaction/reclaim-plan.ts',
  'src/storage/compaction/relocation.ts',
  'src/storage/drop-map.ts',
  'src/storage/expiry-filter.ts',
  'src/storage/sstable/block-addresses.ts',
  'src/storage/sstable/block-cache.ts',
  'src/storage/sstable/block-index.ts',
  'src/storage/sstable/block.ts',
  'src/storage/sstable/filter.ts',
  'src/storage/sstable/table-sample.ts',
  'src/storage/table-entry.ts',
  'src/storage/table-levels.ts',
  'src/storage/values/value-pointer.ts',
];
/** The folders that may read the real clock and the figures of the process. */
const EDGES = new RegExp(
  '^src/(client|testing|console|host|server|cli|daemon|admin|config|autoscale|rdb|' +
    'reports|export-format|services/machine)/',
);
/** The entry of a worker thread has no host, and reads the real clock for `os.clock`. */
const SCRIPT_THREAD = 'src/commands/scripts/script-thread.ts';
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
    where: /^src\/(?!host\/|server\/)/,
  },
  {
    pattern: word('console'),
    rule: 'no console: log through the host, print through process.stdout in cli/',
  },
  {
    pattern: word('Math\\.random'),
    rule: 'no Math.random: use the host RNG, or node:crypto outside the core',
    where: /^src\/(server|reports|export-format|services|cli|host)\//,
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
    .filter((imported) => !isPureImport(imported.path, imported.isTypeOnly))
    .map(({ line, specifier }) => ({
      path: file.path,
      line,
      rule: `a pure file may import only pure files, base/ and types, not ${specifier}`,
    }));
  return [...words, ...imports];
}

function isPureImport(path: string | undefined, isTypeOnly: boolean): boolean {
  if (path === undefined || path.startsWith('src/host/')) return false;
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
  return sources.flatMap((file) => [
    ...bansIn(file, file.code, isTestMaterial(file.path) ? [] : BANS_IN_CODE),
    ...bansIn(file, file.comments, BANS_IN_COMMENTS),
  ]);
}

function bansIn(file: SourceFile, text: string, bans: readonly Ban[]): Finding[] {
  return bans
    .filter(({ where }) => where === undefined || where.test(file.path))
    .flatMap(({ pattern, rule }) => matches(file, text, pattern, rule));
}
