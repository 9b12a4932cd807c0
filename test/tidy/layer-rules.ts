// The allowed imports between folders: the layers of ARCHITECTURE.md, each with its reason.
//
// Imports go down only, and enter another folder through listed files. Tests and contract suites
// may import anything, but nothing that ships may import them.

import { type Finding, type Import, isTestMaterial, type SourceFile } from './source-file.ts';

interface Layer {
  readonly folder: string;
  /**
   * Folders (with a trailing slash) and files that the layer may import in addition to its own
   * files.
   */
  readonly may: readonly string[];
  readonly why: string;
}

/** The folders of src/, from the top of the drawing to its bottom. */
export const TOP_FOLDERS = [
  'tools',
  'server',
  'redis',
  'cluster',
  'log',
  'dynamo',
  'parts',
  'base',
];

const HOST_SEAM = [
  'src/base/host/host.ts',
  'src/base/host/clock-drift.ts',
  'src/base/host/time-slices.ts',
];
const DATA_TYPES = ['src/base/data-types.ts'];
const PACKAGE_ROOT = 'src/tools/package-root.ts';
const USERS = ['src/parts/access/user.ts', 'src/parts/access/user-shares.ts'];
const PURE = ['src/dynamo/causality/', 'src/dynamo/ring/', 'src/dynamo/membership/'];
/** The only files of storage that other folders import. */
const STORAGE_API = ['src/parts/storage/engine.ts', 'src/parts/storage/open-engine.ts'];
/** The background jobs that accept an expiry filter, and the filter's interface. */
const FILTERED_JOBS = [
  'src/parts/storage/expiry-filter.ts',
  'src/parts/storage/flush-job.ts',
  'src/parts/storage/compaction/compaction-job.ts',
  'src/parts/storage/transfer/transfer-job.ts',
];
const BELOW_PROTOCOL = [
  'src/base/',
  ...HOST_SEAM,
  ...PURE,
  'src/dynamo/crdt/',
  'src/parts/datatypes/',
  'src/parts/storage/engine.ts',
  'src/parts/storage/engine-key.ts',
  'src/parts/storage/table-transfer.ts',
  'src/dynamo/merge/merge-function.ts',
];
const BELOW_COMMANDS = [
  'src/base/',
  ...HOST_SEAM,
  'src/parts/access/',
  'src/dynamo/causality/',
  'src/parts/datatypes/',
  'src/parts/lua/lua.ts',
  'src/parts/rdb/',
  'src/parts/search/',
  'src/dynamo/ring/slot.ts',
  'src/dynamo/protocol/messages/definition-limit.ts',
  'src/dynamo/protocol/string-values.ts',
  // These files describe keyspaces, the requests on keys, and the leader's view of the keys.
  ...['execution', 'keyspace', 'payload', 'request', 'size-limit', 'messages/usage-messages'].map(
    (name) => `src/dynamo/protocol/${name}.ts`,
  ),
];
const BELOW_OBJECTS = [...BELOW_PROTOCOL, 'src/dynamo/protocol/', 'src/dynamo/merge/merger.ts'];
const BELOW_REPLICATION = [
  ...BELOW_OBJECTS,
  'src/dynamo/admission/',
  'src/dynamo/objects/',
  'src/dynamo/local-data/',
];
/** The only files of replication that other folders import. */
export const REPLICATION_API = [
  // The node loads, constructs and observes replication.
  'replication.ts',
  'replication-metrics.ts',
  'replica/replica-state.ts',
  'replica/base-context.ts',
  'replica/replica-context.ts',
  'replica/context.ts',
  // These files run requests.
  'coordinator/coordinator.ts',
  'coordinator/leader-path.ts',
  'fast-path/fast-path.ts',
  'fast-path/batched-requests.ts',
  'fast-path/batch-responder.ts',
  'strings/string-assembly.ts',
  // These files change, scan and observe the local replica.
  'replica/replica.ts',
  'replica/direct-copy.ts',
  'replica/copy-observers.ts',
  'replica/written-slots.ts',
  'replica/expiry/expiry-notifier.ts',
  'replica/live-index/live-scan.ts',
  // The log shares the leases of plain keys, and their way of confirming a read.
  'replica/leases/lease-table.ts',
  'replica/leases/grant.ts',
  'replica/leases/held-lease.ts',
  'fast-path/reads/client-read.ts',
  'fast-path/reads/vouching.ts',
  'hot-keys/hot-key-cache.ts',
  // These files repair, migrate and load slots, and detect a disk that was rolled back.
  'repair/repair-scheduler.ts',
  'repair/handover.ts',
  'transfer/table-contents.ts',
  'transfer/table-ingestion.ts',
  'replica/recovery/rollback-detector.ts',
].map((name) => `src/dynamo/replication/${name}`);
const BELOW_NODE = [
  'src/parts/search/',
  ...FILTERED_JOBS,
  ...BELOW_REPLICATION,
  ...USERS,
  ...STORAGE_API,
  ...REPLICATION_API,
  'src/log/leader/',
  'src/cluster/keyspace/',
  'src/cluster/consensus/',
  'src/cluster/topology/',
];
/** The interface of a node (node/store.ts), and the files that define its arguments and results. */
const NODE_INTERFACE = [
  'src/dynamo/causality/',
  'src/dynamo/protocol/',
  'src/dynamo/membership/failure-detector.ts',
  'src/dynamo/replication/fast-path/batched-requests.ts',
  'src/dynamo/admission/admission.ts',
  'src/dynamo/replication/replica/copy-observers.ts',
  'src/log/leader/proposals/client-queue.ts',
  'src/log/leader/proposals/proposal.ts',
  'src/cluster/keyspace/',
  'src/cluster/topology/index-records.ts',
  'src/cluster/topology/keyspace-copies.ts',
  'src/cluster/node/backup.ts',
  'src/cluster/node/conditions/condition.ts',
  'src/cluster/node/control/',
  'src/cluster/node/data-centers/read-lag-call.ts',
  'src/cluster/node/explanation.ts',
  'src/cluster/node/feed/change-feed.ts',
  'src/dynamo/replication/repair/repair-scheduler.ts',
  'src/cluster/node/search/index-definitions.ts',
  'src/cluster/node/search/search-indexes.ts',
  'src/cluster/node/search/used-fields.ts',
  'src/cluster/node/served-requests.ts',
  'src/cluster/node/server-link.ts',
  'src/cluster/node/status.ts',
  'src/cluster/node/store.ts',
];
/** The layers that serve clients know neither storage, nor quorums, nor the Raft core. */
const BELOW_SERVING = [
  'src/base/',
  'src/parts/access/',
  'src/redis/commands/',
  'src/parts/datatypes/',
  'src/parts/search/',
  ...NODE_INTERFACE,
  ...HOST_SEAM, // The host interface provides `Clock` and `Log`.
  'src/dynamo/ring/slot.ts',
];
/** These folders serve the clients of any protocol. Each may import the folders before it. */
const SERVING_FOLDERS = [
  'src/redis/auth/',
  'src/redis/sessions/',
  'src/redis/diagnostics/',
  'src/redis/services/',
  'src/redis/server-state/',
  'src/redis/routing/',
];
/** What the folders that run on the real machine may import from the layers below them. */
const BELOW_PROCESS = [
  'src/base/',
  'src/parts/access/',
  'src/base/host/',
  ...NODE_INTERFACE,
  'src/cluster/node/',
  'src/cluster/topology/topology.ts', // Allowed because a configuration names the cluster members.
  // Allowed because a configuration is checked by placing it.
  'src/cluster/topology/placed-topology.ts',
  // Allowed because a joining node starts with an encoded topology.
  'src/cluster/topology/topology-codec.ts',
  'src/server/api/',
  'src/redis/auth/',
  'src/redis/services/',
  // Allowed because a configuration names the redirect mode.
  'src/redis/server-state/server-state.ts',
  // Allowed because the limit of open files may lower that of clients.
  'src/redis/sessions/limits.ts',
  'src/server/reports/',
  'src/server/export-format/',
  'src/server/',
  'src/redis/commands/', // Allowed because an import replays commands.
  'src/tools/client/',
  'src/parts/rdb/',
  'src/parts/datatypes/', // Allowed because an import stages collections.
  'src/parts/search/', // Allowed because imports and backups move definitions of indexes.
  'src/dynamo/merge/', // Allowed because a configuration may name merge functions.
  'src/dynamo/ring/slot.ts', // Allowed because append-only files delete keys by slot.
  'src/parts/storage/open-engine.ts', // Allowed because the background job thread loads this file.
  'src/parts/storage/space-watch.ts', // Allowed because a joining node reports its reserve.
  // Allowed because the configured users are stored in the data directory.
  'src/parts/storage/files/whole-file.ts',
  // Allowed because `kvorum doctor` prints the report of the directory check.
  'src/parts/storage/directory-check.ts',
];
/** These folders run on the real machine. Each may import the folders before it. */
const PROCESS_FOLDERS = [
  'src/tools/autoscale/',
  'src/tools/config/',
  'src/tools/admin/',
  'src/tools/daemon/',
  'src/tools/cli/',
];

export const LAYERS: readonly Layer[] = [
  {
    folder: 'src/base/',
    may: [],
    why: 'it contains general utilities that are independent of the database',
  },
  {
    folder: 'src/base/host/',
    may: ['src/base/'],
    why: 'the host layer is independent of the database',
  },
  {
    folder: 'src/parts/access/',
    may: ['src/base/'],
    why: 'it is pure, and defines permissions only',
  },
  {
    folder: 'src/parts/lua/',
    may: [],
    why: 'it is a pure interpreter, independent of the database',
  },
  {
    folder: 'src/dynamo/causality/',
    may: ['src/base/'],
    why: 'it is pure, and independent of its sibling folders',
  },
  {
    folder: 'src/dynamo/crdt/',
    may: ['src/base/', 'src/dynamo/causality/', 'src/parts/datatypes/'],
    why: 'it is pure, and merges the elements of collections by their dots',
  },
  {
    folder: 'src/dynamo/ring/',
    may: ['src/base/'],
    why: 'it is pure, and receives liveness as an argument',
  },
  {
    folder: 'src/dynamo/membership/',
    may: ['src/base/'],
    why: 'it is pure, and only consumes and produces messages',
  },
  {
    folder: 'src/dynamo/merge/',
    may: ['src/base/', ...HOST_SEAM, 'src/dynamo/causality/'],
    why: 'it merges values regardless of their source',
  },
  {
    folder: 'src/parts/storage/',
    may: ['src/base/', ...HOST_SEAM],
    why: 'it only stores bytes under keys',
  },
  {
    folder: 'src/parts/datatypes/',
    may: ['src/base/'],
    why: 'it has pure operations on values and pages',
  },
  {
    folder: 'src/parts/search/',
    may: ['src/base/', 'src/parts/datatypes/'],
    why: 'it is pure, and indexes the documents that it is given',
  },
  {
    folder: 'src/parts/rdb/',
    may: ['src/base/', 'src/parts/datatypes/'],
    why: 'a file format of Redis, without I/O',
  },
  {
    folder: 'src/dynamo/protocol/',
    may: BELOW_PROTOCOL,
    why: 'it defines messages, not their senders',
  },
  {
    folder: 'src/redis/commands/',
    may: [...BELOW_COMMANDS, 'src/base/host/worker-thread.ts', 'src/base/host/heap-shrinker.ts'],
    why: 'it knows no socket, session, peer or log',
  },
  {
    folder: 'src/log/raft/',
    may: [
      'src/base/',
      'src/dynamo/causality/position.ts',
      'src/log/commit/open-records.ts',
      'src/dynamo/protocol/addressing.ts',
      'src/dynamo/protocol/messages/commit-messages.ts',
      'src/dynamo/protocol/consistency-level.ts',
      'src/dynamo/protocol/messages/log-messages.ts',
    ],
    why: 'it is pure, and only consumes and produces messages',
  },
  {
    folder: 'src/log/commit/',
    may: [
      'src/base/',
      'src/dynamo/protocol/messages/commit-messages.ts',
      'src/dynamo/protocol/group-id.ts',
    ],
    why: 'it is pure, and only consumes and produces messages',
  },
  {
    folder: 'src/dynamo/admission/',
    may: [...BELOW_PROTOCOL, 'src/dynamo/protocol/'],
    why: 'it limits and paces work without knowing what the work does',
  },
  {
    folder: 'src/dynamo/objects/',
    may: BELOW_OBJECTS,
    why: 'its rules apply with and without a leader',
  },
  {
    folder: 'src/dynamo/local-data/',
    may: [...BELOW_OBJECTS, 'src/dynamo/objects/'],
    why: 'it reads the storage engine of one node, and knows no other replica',
  },
  {
    folder: 'src/dynamo/replication/',
    may: BELOW_REPLICATION,
    why: 'it has no leaders, and uses storage only through its API',
  },
  {
    folder: 'src/log/leader/',
    may: [...BELOW_REPLICATION, 'src/log/raft/', 'src/log/commit/', ...REPLICATION_API],
    why: 'the replicated log stores its results as replicated keys',
  },
  {
    folder: 'src/cluster/keyspace/',
    may: [
      ...BELOW_REPLICATION,
      'src/log/raft/majority.ts',
      'src/parts/rdb/', // A load builds collections from their payloads.
      ...REPLICATION_API,
      'src/log/leader/',
    ],
    why: 'work on all keys uses both the quorums and the log',
  },
  {
    folder: 'src/cluster/consensus/',
    may: BELOW_REPLICATION,
    why: 'it shares messages and peers with replication',
  },
  {
    folder: 'src/cluster/topology/',
    may: [...BELOW_REPLICATION, ...USERS, 'src/cluster/consensus/'],
    why: 'the topology is a consensus register, and replication migrates the data',
  },
  {
    folder: 'src/cluster/node/',
    may: BELOW_NODE,
    why: 'it assembles a node independently of the host',
  },
  ...SERVING_FOLDERS.map((folder, index) => ({
    folder,
    may: [...BELOW_SERVING, ...SERVING_FOLDERS.slice(0, index)],
    why: `it knows no socket, and the order of these layers is ${SERVING_FOLDERS.join(', ')}`,
  })),
  {
    folder: 'src/server/reports/',
    may: [
      ...BELOW_SERVING,
      ...SERVING_FOLDERS,
      'src/server/api/',
      'src/cluster/node/metrics.ts',
      'src/dynamo/admission/latency-histogram.ts',
    ],
    why: 'it describes a node, and the servers present the result',
  },
  {
    folder: 'src/server/export-format/',
    may: ['src/base/', 'src/server/api/', 'src/parts/datatypes/', 'src/parts/rdb/'],
    why: 'it is a format that the change feed shares with the tools',
  },
  {
    folder: 'src/server/',
    may: [
      ...BELOW_SERVING,
      ...SERVING_FOLDERS,
      'src/server/reports/',
      'src/server/export-format/',
      'src/server/api/',
      'src/parts/rdb/',
      // The server uses it for the sockets that it accepts.
      'src/base/host/network/cheap-sockets.ts',
      'src/base/host/network/connection-budget.ts', // All listeners of a process share it.
      'src/base/host/network/listen-error.ts', // All listeners report the same errors.
      'src/base/host/strip-types.ts', // A checkout serves the console from its sources.
      // The console's browser bundle, which the HTTP server serves.
      'src/server/console/console.ts',
    ],
    why: 'a server accesses a node only through its interface',
  },
  {
    folder: 'src/tools/client/',
    may: ['src/base/', 'src/base/host/clock-drift.ts', 'src/dynamo/ring/slot.ts'],
    why: 'it runs in other people’s programs',
  },
  {
    folder: 'src/tools/testing/',
    may: [
      'src/base/',
      'src/server/api/dev.ts',
      'src/base/host/inherited-options.ts',
      'src/base/host/ipc-calls.ts',
      PACKAGE_ROOT,
    ],
    why: 'it runs in other people’s tests, and leaves the work to a child process',
  },
  {
    folder: 'src/server/api/',
    may: DATA_TYPES,
    why: 'it is shared with the console, which runs in browsers',
  },
  {
    folder: 'src/server/console/',
    may: ['src/server/api/', ...DATA_TYPES],
    why: 'it uses only the HTTP API',
  },
  { folder: 'src/tools/', may: [], why: 'its own file only finds the package' },
  ...PROCESS_FOLDERS.map((folder, index) => ({
    folder,
    may: [...BELOW_PROCESS, PACKAGE_ROOT, ...PROCESS_FOLDERS.slice(0, index)],
    why: `the order of these layers is ${PROCESS_FOLDERS.join(', ')}`,
  })),
];

const CONSOLE = 'src/server/console/';

/** Besides the command line, only these files import the real host. */
const REAL_HOST = /^src\/base\/host\/(\w+\/)?(node-|tcp-network)/;
const REAL_HOST_IMPORTERS = ['src/base/host/', ...PROCESS_FOLDERS];

/** Folders that may import packages; `only` lists the allowed ones. */
const PACKAGE_USERS: readonly { readonly folder: string; readonly only?: readonly string[] }[] = [
  { folder: 'src/server/reports/metrics/', only: ['prom-client'] },
  ...PROCESS_FOLDERS.map((folder) => ({ folder })),
  { folder: 'src/server/console/', only: ['preact', 'preact/hooks', 'uplot/dist/uPlot.esm.js'] },
  { folder: 'src/server/api/', only: ['typebox'] },
  { folder: 'src/server/reports/', only: [] },
  { folder: 'src/server/export-format/', only: [] },
  { folder: 'src/server/' },
  { folder: 'src/base/host/', only: ['pino'] },
  { folder: 'src/parts/search/', only: ['porter2'] },
  // rolldown is used by build.js, which runs after all dependencies are installed.
  { folder: 'scripts/', only: ['rolldown', 'rolldown/utils'] },
  { folder: 'sim/' },
  { folder: 'bench/' },
  { folder: 'test/' },
  { folder: 'examples/' },
];

/** Folders that may import modules of Node.js; others use the host interface. */
const NODE_USERS = [
  'src/base/host/',
  'src/server/',
  'src/server/reports/',
  'src/server/export-format/',
  'src/tools/',
  'src/tools/client/',
  'src/tools/testing/',
  ...PROCESS_FOLDERS,
];
const NODE_IN_CORE: Readonly<Record<string, readonly string[]>> = {
  // The core may use the zlib checksum because it is a pure function of its arguments.
  'src/base/checksum.ts': ['node:zlib'],
  // So are SHA-1 and the test for UTF-8.
  'src/redis/commands/scripts/script-cache.ts': ['node:crypto'],
  'src/redis/commands/scripts/script-engine.ts': ['node:buffer'],
  'src/redis/commands/scripts/script-values.ts': ['node:buffer'],
  // Salts must be unpredictable, and scrypt runs in the thread pool.
  'src/redis/auth/passwords.ts': ['node:crypto'],
  'src/redis/auth/access-control.ts': ['node:util'],
  // The memory budgets follow the size of the heap.
  'src/redis/sessions/limits.ts': ['node:v8'],
  // A slow script computes on a thread, which reaches keys only through the main thread.
  'src/redis/commands/scripts/script-thread.ts': ['node:worker_threads'],
  'src/redis/commands/scripts/slow-scripts.ts': ['node:worker_threads'],
};

export function layerFindings(files: readonly SourceFile[]): Finding[] {
  return files.flatMap((file) =>
    file.imports.flatMap((imported) => {
      const rule = findViolation(file.path, imported);
      return rule === undefined ? [] : [{ path: file.path, line: imported.line, rule }];
    }),
  );
}

function findViolation(from: string, imported: Import): string | undefined {
  const { specifier, path } = imported;
  if (specifier.startsWith('node:')) return findNodeViolation(from, specifier);
  if (path === undefined) return findPackageViolation(from, specifier);
  if (/^(bin|scripts)\//.test(from)) return undefined;
  if (!/\.[a-z]+$/.test(path)) return `an import must include the file extension: ${specifier}`;
  if (!from.startsWith('src/')) return undefined;
  if (isTestMaterial(from)) return undefined;
  if (!path.startsWith('src/')) return `src must not import ${path}, which is outside src`;
  if (isTestMaterial(path)) return `only tests may import ${path}`;
  if (depthOf(path) < depthOf(from)) return `no import may point up, as to ${path}`;
  if (from.startsWith(CONSOLE) && !path.startsWith(CONSOLE) && !imported.isTypeOnly) {
    return `a checkout serves only the console’s folder, so it may import only types from ${path}`;
  }
  return findLayerViolation(from, path);
}

function depthOf(path: string): number {
  return TOP_FOLDERS.findIndex((folder) => path.startsWith(`src/${folder}/`));
}

function findLayerViolation(from: string, path: string): string | undefined {
  const layer = layerOf(from);
  if (layer === undefined) return `${from} belongs to no layer: add its folder to LAYERS`;
  if (REAL_HOST.test(path) && !REAL_HOST_IMPORTERS.some((place) => from.startsWith(place))) {
    return `only the composition root imports the real host: ${path}`;
  }
  const target = layerOf(path);
  if (target === layer) return undefined;
  if (target?.folder === 'src/dynamo/replication/' && !REPLICATION_API.includes(path)) {
    return `${path} is private to replication: use a file of REPLICATION_API`;
  }
  const isAllowed = layer.may.some((may) =>
    may.endsWith('/') ? path.startsWith(may) && layerOf(may) === target : path === may,
  );
  if (isAllowed || REAL_HOST.test(path)) return undefined;
  return `${layer.folder} may not import ${path}: ${layer.why}`;
}

/** A layer does not include the layers in its subfolders. */
function layerOf(path: string): Layer | undefined {
  const containing = LAYERS.filter(({ folder }) => path.startsWith(folder));
  return containing.sort((a, b) => b.folder.length - a.folder.length)[0];
}

function findNodeViolation(from: string, specifier: string): string | undefined {
  if (!from.startsWith('src/') || isTestMaterial(from)) return undefined;
  if (NODE_USERS.includes(layerOf(from)?.folder ?? '')) return undefined;
  if (NODE_IN_CORE[from]?.includes(specifier)) return undefined;
  return `the core must access the machine through host/host.ts, not through ${specifier}`;
}

function findPackageViolation(from: string, specifier: string): string | undefined {
  if (from.startsWith('src/') && isTestMaterial(from)) return undefined;
  const user = PACKAGE_USERS.find(({ folder }) => from.startsWith(folder));
  if (user !== undefined && (user.only === undefined || user.only.includes(specifier))) {
    return undefined;
  }
  return `only servers, the command line and tests may import packages: ${specifier}`;
}

/** Examples import the client by this package name, as users do. */
const OWN_PACKAGE = 'kvorum';

/** Packages that are imported but missing in package.json. */
export function undeclaredPackages(
  files: readonly SourceFile[],
  declared: ReadonlySet<string>,
): Finding[] {
  return files.flatMap((file) =>
    file.imports
      .filter(({ specifier, path }) => path === undefined && !specifier.startsWith('node:'))
      .filter(({ specifier }) => ![...declared, OWN_PACKAGE].includes(packageOf(specifier)))
      .map(({ line, specifier }) => ({
        path: file.path,
        line,
        rule: `an imported package must be a dependency in package.json: ${specifier}`,
      })),
  );
}

function packageOf(specifier: string): string {
  const parts = specifier.split('/');
  return specifier.startsWith('@') ? parts.slice(0, 2).join('/') : (parts[0] as string);
}
