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

const HOST_SEAM = ['src/host/host.ts'];
const DATA_TYPES = ['src/base/data-types.ts'];
const USERS = ['src/access/user.ts'];
const PURE = ['src/causality/', 'src/ring/', 'src/membership/'];
/** The only files of storage that other folders import. */
const STORAGE_API = ['src/storage/engine.ts', 'src/storage/open-engine.ts'];
/** The background jobs that accept an expiry filter, and the filter's interface. */
const FILTERED_JOBS = [
  'src/storage/expiry-filter.ts',
  'src/storage/flush-job.ts',
  'src/storage/compaction/compaction-job.ts',
  'src/storage/transfer/transfer-job.ts',
];
const BELOW_PROTOCOL = [
  'src/base/',
  ...HOST_SEAM,
  ...PURE,
  'src/datatypes/',
  'src/storage/engine.ts',
  'src/storage/engine-key.ts',
  'src/storage/table-transfer.ts',
  'src/merge/merge-function.ts',
];
const BELOW_COMMANDS = [
  'src/base/',
  ...HOST_SEAM,
  'src/access/',
  'src/causality/',
  'src/datatypes/',
  'src/lua/lua.ts',
  'src/rdb/',
  'src/ring/slot.ts',
  'src/protocol/string-values.ts',
  // These files describe keyspaces, the requests on keys, and the leader's view of the keys.
  ...['execution', 'keyspace', 'payload', 'request', 'size-limit', 'messages/usage-messages'].map(
    (name) => `src/protocol/${name}.ts`,
  ),
];
const BELOW_REPLICATION = [...BELOW_PROTOCOL, 'src/protocol/', 'src/merge/merger.ts'];
const BELOW_NODE = [
  ...FILTERED_JOBS,
  ...BELOW_REPLICATION,
  ...USERS,
  ...STORAGE_API,
  'src/replication/',
  'src/leader/',
  'src/keyspace/',
  'src/consensus/',
  'src/topology/',
];
/** The interface of a node (node/store.ts), and the files that define its arguments and results. */
const NODE_INTERFACE = [
  'src/causality/',
  'src/protocol/',
  'src/membership/failure-detector.ts',
  'src/replication/fast-path/batched-requests.ts',
  'src/replication/load/admission.ts',
  'src/replication/load/pause-detector.ts',
  'src/replication/replica/copy-observers.ts',
  'src/leader/proposals/client-queue.ts',
  'src/leader/proposals/proposal.ts',
  'src/keyspace/',
  'src/topology/keyspace-copies.ts',
  'src/node/backup.ts',
  'src/node/conditions/condition.ts',
  'src/node/control/',
  'src/node/explanation.ts',
  'src/node/feed/change-feed.ts',
  'src/node/repair-scheduler.ts',
  'src/node/served-requests.ts',
  'src/node/server-link.ts',
  'src/node/status.ts',
  'src/node/store.ts',
];
/** The layers that serve clients know neither storage, nor quorums, nor the Raft core. */
const BELOW_SERVING = [
  'src/base/',
  'src/access/',
  'src/commands/',
  'src/datatypes/',
  ...NODE_INTERFACE,
  ...HOST_SEAM, // The host interface provides `Clock` and `Log`.
  'src/ring/slot.ts',
];
/** These folders serve the clients of any protocol. Each may import the folders before it. */
const SERVING_FOLDERS = [
  'src/auth/',
  'src/sessions/',
  'src/diagnostics/',
  'src/services/',
  'src/server-state/',
  'src/routing/',
];
/** What the folders that run on the real machine may import from the layers below them. */
const BELOW_PROCESS = [
  'src/base/',
  'src/access/',
  'src/host/',
  ...NODE_INTERFACE,
  'src/node/',
  'src/topology/topology.ts', // Allowed because a configuration names the cluster members.
  'src/topology/placed-topology.ts', // Allowed because a configuration is checked by placing it.
  // Allowed because a joining node starts with an encoded topology.
  'src/topology/topology-codec.ts',
  'src/api/',
  'src/auth/',
  'src/services/',
  'src/server-state/server-state.ts', // Allowed because a configuration names the redirect mode.
  'src/sessions/limits.ts', // Allowed because the limit of open files may lower that of clients.
  'src/reports/',
  'src/export-format/',
  'src/server/',
  'src/commands/', // Allowed because an import replays commands.
  'src/client/',
  'src/rdb/',
  'src/datatypes/', // Allowed because an import stages collections.
  'src/merge/', // Allowed because a configuration may name merge functions.
  'src/ring/slot.ts', // Allowed because append-only files delete keys by slot.
  'src/storage/open-engine.ts', // Allowed because the background job thread loads this file.
  // Allowed because the configured users are stored in the data directory.
  'src/storage/files/whole-file.ts',
  // Allowed because `kvorum doctor` prints the report of the directory check.
  'src/storage/directory-check.ts',
];
/** These folders run on the real machine. Each may import the folders before it. */
const PROCESS_FOLDERS = ['src/autoscale/', 'src/config/', 'src/admin/', 'src/daemon/', 'src/cli/'];

export const LAYERS: readonly Layer[] = [
  {
    folder: 'src/base/',
    may: [],
    why: 'it contains general utilities that are independent of the database',
  },
  { folder: 'src/host/', may: ['src/base/'], why: 'the host layer is independent of the database' },
  { folder: 'src/access/', may: ['src/base/'], why: 'it is pure, and defines permissions only' },
  { folder: 'src/lua/', may: [], why: 'it is a pure interpreter, independent of the database' },
  {
    folder: 'src/causality/',
    may: ['src/base/'],
    why: 'it is pure, and independent of its sibling folders',
  },
  {
    folder: 'src/ring/',
    may: ['src/base/'],
    why: 'it is pure, and receives liveness as an argument',
  },
  {
    folder: 'src/membership/',
    may: ['src/base/'],
    why: 'it is pure, and only consumes and produces messages',
  },
  {
    folder: 'src/merge/',
    may: ['src/base/', ...HOST_SEAM, 'src/causality/'],
    why: 'it merges values regardless of their source',
  },
  {
    folder: 'src/storage/',
    may: ['src/base/', ...HOST_SEAM],
    why: 'it only stores bytes under keys',
  },
  {
    folder: 'src/datatypes/',
    may: ['src/base/'],
    why: 'it has pure operations on values and pages',
  },
  {
    folder: 'src/rdb/',
    may: ['src/base/', 'src/datatypes/'],
    why: 'a file format of Redis, without I/O',
  },
  { folder: 'src/protocol/', may: BELOW_PROTOCOL, why: 'it defines messages, not their senders' },
  {
    folder: 'src/commands/',
    may: [...BELOW_COMMANDS, 'src/host/worker-thread.ts', 'src/host/heap-shrinker.ts'],
    why: 'it knows no socket, session, peer or log',
  },
  {
    folder: 'src/raft/',
    may: [
      'src/base/',
      'src/causality/position.ts',
      'src/commit/open-records.ts',
      'src/protocol/addressing.ts',
      'src/protocol/messages/commit-messages.ts',
      'src/protocol/consistency-level.ts',
      'src/protocol/messages/log-messages.ts',
    ],
    why: 'it is pure, and only consumes and produces messages',
  },
  {
    folder: 'src/commit/',
    may: ['src/base/', 'src/protocol/messages/commit-messages.ts', 'src/protocol/group-id.ts'],
    why: 'it is pure, and only consumes and produces messages',
  },
  {
    folder: 'src/replication/',
    may: BELOW_REPLICATION,
    why: 'it has no leaders, and uses storage only through its API',
  },
  {
    folder: 'src/leader/',
    may: [...BELOW_REPLICATION, 'src/raft/', 'src/commit/', 'src/replication/'],
    why: 'the replicated log stores its results as replicated keys',
  },
  {
    folder: 'src/keyspace/',
    may: [...BELOW_REPLICATION, 'src/raft/majority.ts', 'src/replication/', 'src/leader/'],
    why: 'work on all keys uses both the quorums and the log',
  },
  {
    folder: 'src/consensus/',
    may: BELOW_REPLICATION,
    why: 'it shares messages and peers with replication',
  },
  {
    folder: 'src/topology/',
    may: [...BELOW_REPLICATION, ...USERS, 'src/consensus/'],
    why: 'the topology is a consensus register, and replication migrates the data',
  },
  { folder: 'src/node/', may: BELOW_NODE, why: 'it assembles a node independently of the host' },
  ...SERVING_FOLDERS.map((folder, index) => ({
    folder,
    may: [...BELOW_SERVING, ...SERVING_FOLDERS.slice(0, index)],
    why: `it knows no socket, and the order of these layers is ${SERVING_FOLDERS.join(', ')}`,
  })),
  {
    folder: 'src/reports/',
    may: [...BELOW_SERVING, ...SERVING_FOLDERS, 'src/api/', 'src/node/metrics.ts'],
    why: 'it describes a node, and the servers present the result',
  },
  {
    folder: 'src/export-format/',
    may: ['src/base/', 'src/api/', 'src/datatypes/', 'src/rdb/'],
    why: 'it is a format that the change feed shares with the tools',
  },
  {
    folder: 'src/server/',
    may: [
      ...BELOW_SERVING,
      ...SERVING_FOLDERS,
      'src/reports/',
      'src/export-format/',
      'src/api/',
      'src/rdb/',
      'src/host/network/cheap-sockets.ts', // The server uses it for the sockets that it accepts.
      'src/host/network/connection-budget.ts', // All listeners of a process share it.
      'src/host/network/listen-error.ts', // All listeners report the same errors.
      'src/host/strip-types.ts', // A checkout serves the console from its sources.
      'src/console/console.ts', // The console's browser bundle, which the HTTP server serves.
    ],
    why: 'a server accesses a node only through its interface',
  },
  {
    folder: 'src/client/',
    may: ['src/base/', 'src/host/network/certificate-host.ts', 'src/ring/slot.ts'],
    why: 'it runs in other people’s programs',
  },
  {
    folder: 'src/testing/',
    may: ['src/base/', 'src/api/dev.ts', 'src/host/inherited-options.ts', 'src/host/ipc-calls.ts'],
    why: 'it runs in other people’s tests, and leaves the work to a child process',
  },
  {
    folder: 'src/api/',
    may: DATA_TYPES,
    why: 'it is shared with the console, which runs in browsers',
  },
  { folder: 'src/console/', may: ['src/api/', ...DATA_TYPES], why: 'it uses only the HTTP API' },
  ...PROCESS_FOLDERS.map((folder, index) => ({
    folder,
    may: [...BELOW_PROCESS, ...PROCESS_FOLDERS.slice(0, index)],
    why: `the order of these layers is ${PROCESS_FOLDERS.join(', ')}`,
  })),
];

/** Besides the command line, only these files import the real host. */
const REAL_HOST = /^src\/host\/(\w+\/)?(node-|tcp-network)/;
const REAL_HOST_IMPORTERS = ['src/host/', ...PROCESS_FOLDERS];

/** Folders that may import packages; `only` lists the allowed ones. */
const PACKAGE_USERS: readonly { readonly folder: string; readonly only?: readonly string[] }[] = [
  { folder: 'src/server/' },
  { folder: 'src/reports/metrics/', only: ['prom-client'] },
  ...PROCESS_FOLDERS.map((folder) => ({ folder })),
  { folder: 'src/console/', only: ['preact', 'preact/hooks', 'uplot/dist/uPlot.esm.js'] },
  { folder: 'src/api/', only: ['typebox'] },
  { folder: 'src/host/', only: ['pino'] },
  // rolldown is used by build.js, which runs after all dependencies are installed.
  { folder: 'scripts/', only: ['rolldown', 'rolldown/utils'] },
  { folder: 'sim/' },
  { folder: 'bench/' },
  { folder: 'test/' },
  { folder: 'examples/' },
];

/** Folders that may import modules of Node.js; others use the host interface. */
const NODE_USERS = [
  'src/host/',
  'src/server/',
  'src/reports/',
  'src/export-format/',
  'src/client/',
  'src/testing/',
  ...PROCESS_FOLDERS,
];
const NODE_IN_CORE: Readonly<Record<string, readonly string[]>> = {
  // The core may use the zlib checksum because it is a pure function of its arguments.
  'src/base/checksum.ts': ['node:zlib'],
  // So are SHA-1 and the test for UTF-8.
  'src/commands/scripts/script-cache.ts': ['node:crypto'],
  'src/commands/scripts/script-engine.ts': ['node:buffer'],
  'src/commands/scripts/script-values.ts': ['node:buffer'],
  // Salts must be unpredictable, and scrypt runs in the thread pool.
  'src/auth/passwords.ts': ['node:crypto'],
  'src/auth/access-control.ts': ['node:util'],
  // The memory budgets follow the size of the heap.
  'src/sessions/limits.ts': ['node:v8'],
  // A slow script computes on a thread, which reaches keys only through the main thread.
  'src/commands/scripts/script-thread.ts': ['node:worker_threads'],
  'src/commands/scripts/slow-scripts.ts': ['node:worker_threads'],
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
  return findLayerViolation(from, path);
}

function findLayerViolation(from: string, path: string): string | undefined {
  const layer = LAYERS.find(({ folder }) => from.startsWith(folder));
  if (layer === undefined) return `${from} belongs to no layer: add its folder to LAYERS`;
  if (REAL_HOST.test(path) && !REAL_HOST_IMPORTERS.some((place) => from.startsWith(place))) {
    return `only the composition root imports the real host: ${path}`;
  }
  if (path.startsWith(layer.folder)) return undefined;
  const isAllowed = layer.may.some((may) =>
    may.endsWith('/') ? path.startsWith(may) : path === may,
  );
  if (isAllowed || REAL_HOST.test(path)) return undefined;
  return `${layer.folder} may not import ${path}: ${layer.why}`;
}

function findNodeViolation(from: string, specifier: string): string | undefined {
  if (!from.startsWith('src/') || isTestMaterial(from)) return undefined;
  if (NODE_USERS.some((folder) => from.startsWith(folder))) return undefined;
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
