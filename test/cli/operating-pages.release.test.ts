// Runs the shell blocks of the operating pages that need no servers, each page beside its own
// `kvorum dev`. Every command must succeed. The last test names the tests of the other pages.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { cleanEnvironment, PROGRAM, READY_MS_MAX } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { listShellLines } from '../support/printed-commands.ts';
import { requires } from '../support/tools.ts';
import { until } from '../support/until.ts';

interface Page {
  /** The flags of `kvorum dev`, or undefined if the page starts its own nodes. */
  readonly devFlags?: string;
  /** What the text of the page asks for before the first line that matches. */
  readonly steps?: readonly (readonly [line: RegExp, step: (shell: Shell) => Promise<void>])[];
}

const FOLDER = join(import.meta.dirname, '../../docs/operating');
/** Four processes take the ports of fifty nodes. */
const PORTS = 50;
/** These lines need other machines or a service. The tests of production and of S3 have them. */
const NEEDS_MORE = /\b10\.0\.0\.|s3:\/\/|^export AWS_/;
/** A command that runs until it is stopped, and what it prints when it is at work. */
const LASTING = [
  [/^kvorum (dev|start)\b/, /^ready/m],
  [/ --every /, /\bkeys?\b/],
] as const;

const PAGES: Readonly<Record<string, Page>> = {
  'access.md': { devFlags: '--nodes 1' },
  'backup.md': {
    devFlags: '--nodes 2 --data original',
    steps: [
      [/^kvorum backup/, (shell) => shell.run('kvorum put tenant:42:name Ada')],
      [/^kvorum restore \S+$/, (shell) => shell.run('redis-cli -p 7001 flushall')],
      [/^kvorum clone/, copyStoppedNodes],
    ],
  },
  'keyspaces.md': { devFlags: '--dcs east=3,west=3' },
  'monitor.md': { devFlags: '' },
  'processes.md': {},
  'scale.md': { devFlags: '' },
  'troubleshoot.md': {
    devFlags: '',
    steps: [[/^kvorum explain/, (shell) => shell.run('kvorum put KEY value')]],
  },
};

const TESTED_ELSEWHERE: Readonly<Record<string, string>> = {
  'data-centers.md': 'test/cli/tutorial.long.test.ts',
  'install.md': 'test/deploy/production.release.test.ts',
  'kubernetes.md': 'test/deploy/helm.release.test.ts',
  'production.md': 'test/deploy/production.release.test.ts',
  'tls.md': 'test/upgrade/upgrade-page.release.test.ts',
  'upgrade.md': 'test/upgrade/upgrade-page.release.test.ts',
};

async function copyStoppedNodes(shell: Shell): Promise<void> {
  await shell.stopAll();
  await shell.run('mkdir copy cluster && cp -r original/n1 original/n2 copy');
  await shell.run('echo secret > cluster/password');
}

/** The terminals of a reader, in one directory, with free ports in place of those of the page. */
class Shell {
  readonly directory = mkdtempSync(join(tmpdir(), 'kvorum-page-'));
  readonly #port: number;
  readonly #running = new Set<ChildProcess>();

  constructor(port: number) {
    this.#port = port;
  }

  async run(line: string): Promise<void> {
    const readyText = LASTING.find(([command]) => command.test(line))?.[1];
    const script = `curl() { command curl --fail --silent "$@"; }
      kvorum() { ${readyText ? 'exec' : ''} "$NODE" "$PROGRAM" "$@"; }
      redis-cli() { command redis-cli -e "$@"; }
      exec 2>&1
      ${this.#localize(line)}`;
    const address = `127.0.0.1:${this.#port}`;
    const env = { ...cleanEnvironment(), NODE: process.execPath, PROGRAM, KVORUM_URL: address };
    const child = spawn('bash', ['--norc', '-c', script], {
      cwd: this.directory,
      env,
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    this.#running.add(child);
    let output = '';
    child.stdout.setEncoding('utf8').on('data', (text) => (output += text));
    child.once('close', () => this.#running.delete(child));
    const isDone = () => !this.#running.has(child) || readyText?.test(output) === true;
    await until(line, isDone, { msMax: READY_MS_MAX });
    equal(child.exitCode, readyText ? null : 0, `${line}\n${output}`);
  }

  async stopAll(): Promise<void> {
    const ends = [...this.#running].map((child) => {
      child.kill('SIGINT');
      return once(child, 'close');
    });
    await Promise.all(ends);
  }

  /** Nobody answers questions here, restore points are only seconds old, and ports differ. */
  #localize(line: string): string {
    return line
      .replace(/^kvorum keyspace drop \w+/, '$& --yes')
      .replace(/^kvorum dev\b/, '$& --port 7001')
      .replace(/^kvorum start(?!.*--(listen|cluster))/, '$& --listen 127.0.0.1:7001')
      .replace(/--at ("[^"]*"|\S+)/, `--at ${new Date().toISOString()}`)
      .replace(/\b([78])([01])0(\d)\b/g, (_, thousands, hundreds, units) => {
        const offset = 1_000 * (Number(thousands) - 7) + 10 * Number(hundreds) + Number(units) - 1;
        return String(this.#port + offset);
      });
  }
}

function readLines(name: string): string[] {
  return listShellLines(readFileSync(join(FOLDER, name), 'utf8'));
}

for (const [name, { devFlags, steps = [] }] of Object.entries(PAGES)) {
  test(`the commands of ${name} succeed`, requires('curl', 'openssl', 'redis-cli'), async (t) => {
    const shell = new Shell(await freePorts(PORTS));
    t.after(async () => {
      await shell.stopAll();
      rmSync(shell.directory, { recursive: true });
    });
    const lines = readLines(name).filter((line) => !NEEDS_MORE.test(line));
    ok(lines.length > 0, 'the page has commands');
    if (devFlags !== undefined) await shell.run(`kvorum dev ${devFlags}`);
    for (const line of lines) {
      for (const [pattern, step] of steps) {
        if (line === lines.find((each) => pattern.test(each))) await step(shell);
      }
      await shell.run(line);
    }
  });
}

test('every operating page with commands has a test', () => {
  const untested = readdirSync(FOLDER).filter((name) => {
    if (name in PAGES || readLines(name).length === 0) return false;
    return !existsSync(join(FOLDER, '../..', TESTED_ELSEWHERE[name] ?? 'none'));
  });
  deepEqual(untested, []);
});
