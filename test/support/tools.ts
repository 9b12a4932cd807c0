// Finds the outside programs and the machine features that tests need. This is the only place where
// a test may be skipped: on a developer's machine a missing requirement skips the test with a
// reason, and under CI=true it fails the test file, so that a green run has run every test.
//
//   test('…', requires('redis8', 'redis-cli'), () => spawn(toolPath('redis8'), args));
//
// An environment variable overrides the location of each program: TEST_TOOL_REDIS8,
// TEST_TOOL_REDIS_CLI, and so on. `.ci/install` installs all of them.

import { spawnSync } from 'node:child_process';
import { accessSync, constants, mkdtempSync, rmdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { NODE_MIN } from '../../bin/node-version.js';

const INSTALLED = fileURLToPath(new URL('../../.kvorum/tools', import.meta.url));

interface Program {
  /** The name of the executable, if it differs from the name of the tool. */
  readonly file?: string;
  /** A directory that is searched before PATH. */
  readonly directory?: string;
  /**
   * Arguments with which the program must succeed and print `output`. The probe distinguishes it
   * from other programs with the same name.
   */
  readonly probe?: { readonly args: readonly string[]; readonly output: RegExp };
}

const version = (output: RegExp) => ({ args: ['--version'], output });

/** Returns the system's Python, because only that interpreter finds the system's packages. */
function pythonWith(module: string): Program {
  const probe = { args: ['-c', `import ${module}; print("found")`], output: /found/ };
  return { file: 'python3', directory: '/usr/bin', probe };
}

function nodeOfVersion(number: string): Program {
  const directory = join(INSTALLED, `node-${number}/node_modules/.bin`);
  return { file: 'node', directory, probe: version(new RegExp(`^v${number}\\s`)) };
}

const PROGRAMS = {
  oldestNode: nodeOfVersion(`${NODE_MIN}.0`),
  bun: { directory: join(INSTALLED, 'bun/bin') },
  deno: { directory: join(INSTALLED, 'deno/bin') },
  redis7: { file: 'redis-server', probe: version(/^Redis server v=7\./) },
  redis8: {
    file: 'redis-server',
    directory: join(INSTALLED, 'redis8/bin'),
    probe: version(/^Redis server v=8\./),
  },
  valkey9: {
    file: 'valkey-server',
    directory: join(INSTALLED, 'valkey9/bin'),
    probe: version(/^Valkey server v=9\./),
  },
  kvrocks: { directory: join(INSTALLED, 'kvrocks/bin'), probe: version(/^kvrocks version /) },
  seaweedfs: { file: 'weed', directory: join(INSTALLED, 'seaweedfs/bin') },
  'redis-cli': {},
  'redis-benchmark': {},
  'redis-py': pythonWith('redis'),
  celery: pythonWith('celery'),
  rq: pythonWith('rq'),
  ruby: { directory: '/usr/bin' },
  'redis-rb': {
    file: 'ruby',
    directory: '/usr/bin',
    probe: { args: ['-r', 'redis', '-e', 'puts "found"'], output: /found/ },
  },
  predis: {
    file: 'php',
    probe: { args: ['-r', 'require "Predis/Autoloader.php"; echo "found";'], output: /found/ },
  },
  sidekiq: { directory: '/usr/bin' },
  bash: {},
  btrfs: {},
  chromium: {},
  curl: {},
  faketime: {},
  fish: {},
  haproxy: { directory: '/usr/sbin' },
  'mkfs.btrfs': { directory: '/usr/sbin' },
  nginx: { directory: '/usr/sbin' },
  nft: { directory: '/usr/sbin' },
  openssl: {},
  prometheus: {},
  'prometheus-redis-exporter': {},
  promtool: {},
  'systemd-analyze': {},
  zsh: {},
  etcd: { directory: join(INSTALLED, 'kubernetes/bin') },
  'kube-apiserver': { directory: join(INSTALLED, 'kubernetes/bin') },
  'kube-controller-manager': { directory: join(INSTALLED, 'kubernetes/bin') },
  'kube-scheduler': { directory: join(INSTALLED, 'kubernetes/bin') },
  helm: { directory: join(INSTALLED, 'helm/bin') },
  kubectl: { directory: join(INSTALLED, 'kubernetes/bin') },
} satisfies Record<string, Program>;

/** Each check returns whether this machine, and this user, have the feature. */
const FEATURES = {
  linux: () => process.platform === 'linux',
  root: () => process.geteuid?.() === 0,
  'the right to mount a tmpfs': () => {
    const directory = mkdtempSync(join(tmpdir(), 'kvorum-mount-'));
    const isMounted = succeeds('mount', '-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', directory);
    if (isMounted) succeeds('umount', directory);
    rmdirSync(directory);
    return isMounted;
  },
  'network namespaces with VXLAN': () => {
    const name = `kvorum-probe-${process.pid}`;
    if (!succeeds('ip', 'netns', 'add', name)) return false;
    const tunnel = ['peer', 'type', 'vxlan', 'id', '1', 'dstport', '4789'];
    const hasTunnel = succeeds('ip', '-n', name, 'link', 'add', ...tunnel);
    succeeds('ip', 'netns', 'delete', name);
    return hasTunnel;
  },
  'process namespaces': () => succeeds('unshare', '--pid', '--fork', '--mount-proc', 'true'),
  '20,000 open files': () => {
    const limit = spawnSync('sh', ['-c', 'ulimit -Hn'], { encoding: 'utf8' }).stdout.trim();
    return limit === 'unlimited' || Number(limit) >= 20_000;
  },
  'the git history': () => succeeds('git', '-C', import.meta.dirname, 'cat-file', '-e', '0a0594dd'),
} satisfies Record<string, () => boolean>;

export type Tool = keyof typeof PROGRAMS;
export type Requirement = Tool | keyof typeof FEATURES;

const paths = new Map<Tool, string | undefined>();

/** Returns the options for a test or suite that cannot run without all of `requirements`. */
export function requires(...requirements: readonly Requirement[]): { skip: string | false } {
  const missing = requirements.filter((requirement) => !isAvailable(requirement));
  return { skip: missing.length > 0 && `needs ${missing.join(', ')}` };
}

/**
 * Returns whether a requirement is met, for set-up code and for tests with optional parts. Under
 * CI=true it throws instead of returning false.
 */
export function isAvailable(requirement: Requirement): boolean {
  const isMet = isTool(requirement) ? find(requirement) !== undefined : FEATURES[requirement]();
  if (!isMet && process.env.CI === 'true') throw missingError(requirement);
  return isMet;
}

/** Returns the path of the executable. Throws if it is missing: guard the test with requires(). */
export function toolPath(tool: Tool): string {
  const path = find(tool);
  if (path === undefined) throw missingError(tool);
  return path;
}

function missingError(requirement: Requirement): Error {
  const fix = isTool(requirement)
    ? `Run .ci/install, or set ${variableOf(requirement)} to the path of the program.`
    : 'Run the tests as root on Linux, in a full clone.';
  return new Error(`This test needs ${requirement}, which is missing. ${fix}`);
}

function isTool(requirement: Requirement): requirement is Tool {
  return requirement in PROGRAMS;
}

function variableOf(tool: Tool): string {
  return `TEST_TOOL_${tool.toUpperCase().replaceAll('-', '_')}`;
}

function find(tool: Tool): string | undefined {
  if (paths.has(tool)) return paths.get(tool);
  const { file = tool, directory = '', probe }: Program = PROGRAMS[tool];
  const directories = [directory, ...(process.env.PATH ?? '').split(delimiter)];
  const override = process.env[variableOf(tool)];
  const candidates = override
    ? [resolve(override)]
    : directories.filter((each) => each !== '').map((each) => join(each, file));
  const path = candidates.filter(isExecutable).find((candidate) => {
    if (probe === undefined) return true;
    const { status, stdout } = spawnSync(candidate, probe.args, { encoding: 'utf8' });
    return status === 0 && probe.output.test(stdout);
  });
  paths.set(tool, path);
  return path;
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

function succeeds(command: string, ...args: readonly string[]): boolean {
  return spawnSync(command, args, { stdio: 'ignore' }).status === 0;
}
