// The allowed imports between folders: the layers of ARCHITECTURE.md, each with its reason.
//
// Imports go down only, and enter another folder through listed files. Tests and contract suites
// may import anything, but nothing that ships may import them.

import { type Finding, type Import, isTestMaterial, type SourceFile } from './source-file.ts';

interface Layer {
  readonly folder: string;
  /** Folders (with a slash at the end) and files that it may import besides its own. */
  readonly may: readonly string[];
  readonly why: string;
}

const HOST_SEAM = ['src/host/host.ts'];
const USERS = ['src/access/user.ts'];
const PURE = ['src/causality/', 'src/ring/', 'src/membership/'];
/** The only files of storage that other folders import. */
const STORAGE_DOORS = ['src/storage/engine.ts', 'src/storage/open-engine.ts'];
/** The background jobs that take an expiry filter, and its interface. */
const FILTERED_JOBS = [
  'src/storage/expiry-filter.ts',
  'src/storage/flush-job.ts',
  'src/storage/compaction/compaction-job.ts',
];
const BELOW_PROTOCOL = [
  'src/base/',
  ...HOST_SEAM,
  ...PURE,
  'src/datatypes/',
  'src/storage/engine.ts',
  'src/storage/engine-key.ts',
  'src/merge/merge-function.ts',
];
const BELOW_REPLICATION = [...BELOW_PROTOCOL, 'src/protocol/', 'src/merge/merger.ts'];
const BELOW_NODE = [
  ...FILTERED_JOBS,
  ...BELOW_REPLICATION,
  ...USERS,
  ...STORAGE_DOORS,
  'src/replication/',
  'src/consensus/',
  'src/topology/',
];
/** What the folders that run on the real machine may import from the layers below them. */
const BELOW_PROCESS = [
  'src/base/',
  'src/access/',
  'src/host/',
  'src/node/',
  'src/topology/topology.ts', // the members that a configuration names
  'src/topology/topology-codec.ts', // the topology with which a joining node starts
  'src/server/',
  'src/client/',
  'src/rdb/',
  'src/merge/', // the merge functions that a configuration may name
  'src/protocol/keyspace.ts', // the presets that a configuration may name
  'src/protocol/size-limit.ts', // the eviction policies that a configuration may name
  'src/ring/slot.ts', // append-only files delete keys by slot
  'src/storage/open-engine.ts', // loaded by the thread of background jobs
  'src/storage/whole-file.ts', // the configured users, kept in the data directory
  'src/storage/directory-check.ts', // the report of `kvorum doctor`
];
/** These folders run on the real machine. Each may import the folders before it. */
const PROCESS_FOLDERS = ['src/autoscale/', 'src/config/', 'src/admin/', 'src/daemon/', 'src/cli/'];

export const LAYERS: readonly Layer[] = [
  { folder: 'src/base/', may: [], why: 'small tools without an opinion about databases' },
  { folder: 'src/host/', may: ['src/base/'], why: 'the machine knows nothing of the database' },
  { folder: 'src/access/', may: ['src/base/'], why: 'pure: what a user may do, not who asks' },
  { folder: 'src/lua/', may: [], why: 'pure: a language, which knows nothing of the database' },
  { folder: 'src/causality/', may: ['src/base/'], why: 'pure, and of no concern to its siblings' },
  { folder: 'src/ring/', may: ['src/base/'], why: 'pure: who is alive is an argument' },
  { folder: 'src/membership/', may: ['src/base/'], why: 'pure: gossip is messages in and out' },
  {
    folder: 'src/merge/',
    may: ['src/base/', ...HOST_SEAM, 'src/causality/'],
    why: 'it makes one value of several, wherever they come from',
  },
  { folder: 'src/storage/', may: ['src/base/', ...HOST_SEAM], why: 'bytes under keys, no more' },
  {
    folder: 'src/datatypes/',
    may: ['src/base/', 'src/causality/'],
    why: 'pure operations on values',
  },
  { folder: 'src/rdb/', may: ['src/base/'], why: 'a file format of Redis, without I/O' },
  { folder: 'src/protocol/', may: BELOW_PROTOCOL, why: 'it defines messages, not who sends them' },
  { folder: 'src/replication/', may: BELOW_REPLICATION, why: 'storage only by its door' },
  {
    folder: 'src/consensus/',
    may: BELOW_REPLICATION,
    why: 'it shares messages and peers with replication',
  },
  {
    folder: 'src/topology/',
    may: [...BELOW_REPLICATION, ...USERS, 'src/consensus/'],
    why: 'the topology is a register of consensus, moved by replication',
  },
  { folder: 'src/node/', may: BELOW_NODE, why: 'it composes a node, on whatever host' },
  {
    folder: 'src/server/',
    may: [
      'src/base/',
      'src/access/',
      'src/rdb/',
      'src/node/store.ts', // the narrow interface of a node; it names the types of lower layers
      'src/node/metrics.ts',
      'src/lua/lua.ts', // the language of scripts
      ...HOST_SEAM, // Clock and Log
      'src/host/cheap-sockets.ts', // for the sockets that it accepts
      'src/ring/slot.ts', // Redis Cluster clients ask for the slot of a key
      'src/console/console.ts', // a file that it serves
    ],
    why: 'a door sees a node only through node/store.ts',
  },
  {
    folder: 'src/client/',
    may: ['src/base/', 'src/ring/slot.ts'],
    why: 'it runs in other people’s programs',
  },
  { folder: 'src/console/', may: [], why: 'it runs in browsers, and knows the HTTP API alone' },
  ...PROCESS_FOLDERS.map((folder, index) => ({
    folder,
    may: [...BELOW_PROCESS, ...PROCESS_FOLDERS.slice(0, index)],
    why: `the order of these layers is ${PROCESS_FOLDERS.join(', ')}`,
  })),
];

/** Besides the command line, only these files import the real host. */
const REAL_HOST = /^src\/host\/(node-|tcp-network)/;
const REAL_HOST_IMPORTERS = ['src/host/', ...PROCESS_FOLDERS];

/** Folders that may import packages; `only` lists the allowed ones. */
const PACKAGE_USERS: readonly { readonly folder: string; readonly only?: readonly string[] }[] = [
  { folder: 'src/server/' },
  ...PROCESS_FOLDERS.map((folder) => ({ folder })),
  { folder: 'src/console/', only: ['preact', 'preact/hooks', 'uplot/dist/uPlot.esm.js'] },
  { folder: 'src/host/', only: ['pino'] },
  { folder: 'scripts/', only: ['rolldown'] }, // of build.js, which runs when all is installed
  { folder: 'sim/' },
  { folder: 'bench/' },
  { folder: 'test/' },
  { folder: 'examples/' },
];

/** Folders that may import modules of Node.js; others use the host interface. */
const NODE_USERS = ['src/host/', 'src/server/', 'src/client/', ...PROCESS_FOLDERS];
const NODE_IN_CORE: Readonly<Record<string, readonly string[]>> = {
  'src/base/checksum.ts': ['node:zlib'], // a pure function of its arguments
};

export function layerFindings(files: readonly SourceFile[]): Finding[] {
  return files.flatMap((file) =>
    file.imports.flatMap((imported) => {
      const rule = broken(file.path, imported);
      return rule === undefined ? [] : [{ path: file.path, line: imported.line, rule }];
    }),
  );
}

function broken(from: string, imported: Import): string | undefined {
  const { specifier, path } = imported;
  if (specifier.startsWith('node:')) return brokenByNode(from, specifier);
  if (path === undefined) return brokenByPackage(from, specifier);
  if (/^(bin|scripts)\//.test(from)) return undefined;
  if (!/\.[a-z]+$/.test(path)) return `an import names its file with the ending: ${specifier}`;
  if (!from.startsWith('src/')) return undefined;
  if (isTestMaterial(from)) return undefined;
  if (!path.startsWith('src/')) return `nothing in src imports ${path}: it stands outside`;
  if (isTestMaterial(path)) return `only tests import ${path}`;
  return brokenByLayer(from, path);
}

function brokenByLayer(from: string, path: string): string | undefined {
  const layer = LAYERS.find(({ folder }) => from.startsWith(folder));
  if (layer === undefined) return `${from} lies in no layer: add its folder to the table`;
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

function brokenByNode(from: string, specifier: string): string | undefined {
  if (!from.startsWith('src/') || isTestMaterial(from)) return undefined;
  if (NODE_USERS.some((folder) => from.startsWith(folder))) return undefined;
  if (NODE_IN_CORE[from]?.includes(specifier)) return undefined;
  return `the core reaches the machine through host/host.ts, not through ${specifier}`;
}

function brokenByPackage(from: string, specifier: string): string | undefined {
  if (from.startsWith('src/') && isTestMaterial(from)) return undefined;
  const user = PACKAGE_USERS.find(({ folder }) => from.startsWith(folder));
  if (user !== undefined && (user.only === undefined || user.only.includes(specifier))) {
    return undefined;
  }
  return `packages are for servers, command line and tests, not here: ${specifier}`;
}

/** Examples import the client like its users. */
const OURS = 'kvorum';

/** Packages that are imported but missing in package.json. */
export function undeclaredPackages(
  files: readonly SourceFile[],
  declared: ReadonlySet<string>,
): Finding[] {
  return files.flatMap((file) =>
    file.imports
      .filter(({ specifier, path }) => path === undefined && !specifier.startsWith('node:'))
      .filter(({ specifier }) => ![...declared, OURS].includes(packageOf(specifier)))
      .map(({ line, specifier }) => ({
        path: file.path,
        line,
        rule: `an imported package is a dependency in package.json: ${specifier}`,
      })),
  );
}

function packageOf(specifier: string): string {
  const parts = specifier.split('/');
  return specifier.startsWith('@') ? parts.slice(0, 2).join('/') : (parts[0] as string);
}
