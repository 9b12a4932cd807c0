// Runs the bootstrap scripts in bin/ and scripts/ as processes. The scripts pass on arguments,
// signals and exit codes, two installations cannot run concurrently, and a failed installation
// prints an explanation.

import { deepEqual, equal, match } from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { cp, mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { HEAP_FLAGS } from '../../bin/start-settings.js';
import { requires } from '../support/tools.ts';

const BIN = fileURLToPath(new URL('../../bin', import.meta.url));
const SCRIPTS = join(BIN, '../scripts');

interface ProcessResult {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdout: string;
  readonly stderr: string;
}

/**
 * Runs Node.js with `args`. `onOutput` may act on the child as soon as it has written something.
 */
function node(
  args: readonly string[],
  onOutput?: (kill: (signal: NodeJS.Signals) => void) => void,
) {
  return new Promise<ProcessResult>((resolve) => {
    // Keeps npm offline in case a script unexpectedly installs packages.
    const env = { ...process.env, npm_config_offline: 'true' };
    const child = spawn(process.execPath, args, { env, stdio: ['ignore', 'pipe', 'pipe'] });
    let stdout = '';
    let stderr = '';
    child.stdout.on('data', (chunk) => {
      stdout += chunk;
      onOutput?.((signal) => child.kill(signal));
    });
    child.stderr.on('data', (chunk) => {
      stderr += chunk;
    });
    child.on('close', (code, signal) => resolve({ code, signal, stdout, stderr }));
  });
}

function script(text: string): string[] {
  return ['--input-type=module', '-e', text];
}

async function withDirectory(body: (directory: string) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-bootstrap-'));
  try {
    await body(directory);
  } finally {
    await rm(directory, { recursive: true });
  }
}

test('arguments and the exit code are forwarded', () =>
  withDirectory(async (directory) => {
    const file = join(directory, 'program.ts');
    await writeFile(
      file,
      'const n: number = 3; console.log(process.argv.slice(2)); process.exit(n)',
    );
    const { code, stdout } = await node([join(BIN, 'run.js'), file, '--nodes', '5']);
    equal(stdout, "[ '--nodes', '5' ]\n");
    equal(code, 3);
  }));

test('a missing program is reported by name', async () => {
  const { code, stderr } = await node([join(BIN, 'run.js'), '/no/such.ts']);
  equal(stderr, 'There is no /no/such.ts\n');
  equal(code, 2);
});

test('signals are forwarded, and the parent exits the same way as its child', async () => {
  const child = (program: string) =>
    script(`import { endAs, runChild } from '${SCRIPTS}/child.js';
      endAs(await runChild(process.execPath, ['-e', ${JSON.stringify(program)}]));`);
  const forever = "setInterval(() => {}, 1000); console.log('up');";
  const polite = `process.on('SIGTERM', () => process.exit(7)); ${forever}`;
  equal((await node(child(polite), (kill) => kill('SIGTERM'))).code, 7);
  equal((await node(child(forever), (kill) => kill('SIGTERM'))).signal, 'SIGTERM');
  equal((await node(child(forever), (kill) => kill('SIGINT'))).signal, 'SIGINT');
});

const FIRST = ['unshare', '--pid', '--fork', '--mount-proc', '--kill-child'];

test('process 1 exits like its child', requires('process namespaces'), () => {
  const program = script(`import { endAs, runChild } from '${SCRIPTS}/child.js';
    const killed = 'process.kill(process.pid, "SIGKILL")';
    endAs(await runChild(process.execPath, ['-e', killed]));
    setTimeout(() => {}, 5_000);`);
  const [command = '', ...args] = [...FIRST, process.execPath, ...program];
  equal(spawnSync(command, args).status, 128 + 9);
});

test('process 1 exits on SIGTERM during startup', requires('process namespaces'), () => {
  const program = script(`import { handleSignalsAsInit } from '${BIN}/parent.js';
    import { spawn } from 'node:child_process';
    handleSignalsAsInit();
    spawn('kill', ['1']);
    setTimeout(() => {}, 5_000);`);
  const [command = '', ...args] = [...FIRST, process.execPath, ...program];
  equal(spawnSync(command, args).status, 128 + 15);
});

test('a process shuts down cleanly when its parent exits', () =>
  withDirectory(async (directory) => {
    const file = join(directory, 'program.js');
    await writeFile(
      file,
      `process.on('SIGTERM', () => { console.log('stopped'); process.exit(); });
      setTimeout(() => console.log('left alone'), 20_000);
      console.log('up');`,
    );
    const underNpm = `import { endWithNpm } from '${BIN}/parent.js';
      endWithNpm();
      await import('${file}');`;
    const starter = script(`import { spawn } from 'node:child_process';
      const env = { ...process.env, npm_lifecycle_script: 'node scripts/start.js' };
      spawn(process.execPath, ${JSON.stringify(script(underNpm))}, { stdio: 'inherit', env });`);
    equal((await node(starter, (kill) => kill('SIGKILL'))).stdout, 'up\nstopped\n');
  }));

test('each entry point reports a Node.js that is too old', async () => {
  const runAs = (version: string, args: readonly string[]) => {
    const pretend = `Object.defineProperty(process.versions, 'node', { value: '${version}' });`;
    return node(['--import', `data:text/javascript,${encodeURIComponent(pretend)}`, ...args]);
  };
  const runMissing = [join(BIN, 'run.js'), '/no/such.ts'];
  for (const args of [
    [join(BIN, 'kvorum.js'), '--version'],
    runMissing,
    [join(SCRIPTS, 'start.js'), '--help'],
    [join(SCRIPTS, 'test.js'), 'no-such-test'],
  ]) {
    const { code, stderr } = await runAs('26.9.0', args);
    match(stderr, /needs Node.js 26.10 or newer.*\n *fix: /);
    equal(code, 1);
  }
  match((await runAs('26.10.0', runMissing)).stderr, /There is no/);
  match((await runAs('27.0.0', runMissing)).stderr, /There is no/);
});

test('setups are mutually exclusive, and a stale lock is ignored', () =>
  withDirectory(async (directory) => {
    // This number is larger than any process id, so no running process has it.
    const dead = 2 ** 30;
    await mkdir(join(directory, 'setup-lock'));
    await writeFile(join(directory, 'setup-lock', 'pid'), String(dead));
    // Each process fails if it finds another process's marker file.
    const both = script(`import { withSetupLock } from '${SCRIPTS}/setup-lock.js';
      import { rmSync, writeFileSync } from 'node:fs';
      const inside = '${directory}/inside';
      await withSetupLock('${directory}', async () => {
        writeFileSync(inside, '', { flag: 'wx' });
        await new Promise((resolve) => setTimeout(resolve, 100));
        rmSync(inside);
      }, () => {});`);
    const results = await Promise.all([node(both), node(both), node(both)]);
    deepEqual(
      results.map(({ code, stderr }) => ({ code, stderr })),
      results.map(() => ({ code: 0, stderr: '' })),
    );
    deepEqual(await readdir(directory), []);
  }));

test('an image without dev tools is not reinstalled', () =>
  withDirectory(async (directory) => {
    await cp(BIN, join(directory, 'bin'), { recursive: true });
    await cp(SCRIPTS, join(directory, 'scripts'), { recursive: true });
    await mkdir(join(directory, 'src/tools/cli'), { recursive: true });
    await writeFile(join(directory, 'src/tools/cli/kvorum.ts'), "console.log('runs');");
    await mkdir(join(directory, 'node_modules/commander'), { recursive: true });
    const packages = { 'node_modules/commander': { version: '1.0.0' } };
    const tools = { 'node_modules/typescript': { version: '7.0.0', dev: true } };
    const lockFile = JSON.stringify({ packages: { ...packages, ...tools } });
    await writeFile(join(directory, 'package-lock.json'), lockFile);
    const installed = join(directory, 'node_modules/.package-lock.json');
    await writeFile(installed, JSON.stringify({ packages }));
    const program = join(directory, 'bin/kvorum.js');
    equal((await node([program])).stdout, 'runs\n');
  }));

test('a failed installation is explained', async () => {
  const explained = async (output: string) => {
    const text = `import { explain } from '${SCRIPTS}/install-failure.js';
      console.log(explain(${JSON.stringify(output)}));`;
    return (await node(script(text))).stdout;
  };
  match(await explained('npm error code ENOTFOUND'), /ENOTFOUND[\s\S]*offline[\s\S]*What to do/);
  match(await explained('npm error code ENOSPC'), /the disk is full/);
  match(await explained('npm error code EUSAGE'), /package-lock.json disagree/);
  match(await explained('something else'), /something else[\s\S]*manually/);
});

test('a node gets its start settings, and keeps its process ID', requires('linux'), () =>
  withDirectory(async (directory) => {
    const file = join(directory, 'program.mjs');
    await writeFile(
      file,
      `import { readFileSync } from 'node:fs';
      import { applyNodeSettings } from '${BIN}/start-settings.js';
      applyNodeSettings();
      const atStart = readFileSync('/proc/self/environ', 'utf8').split('\\0');
      const settings = atStart.filter((each) => /^MALLOC_(ARENA|MMAP)/.test(each)).sort();
      console.log(process.pid, typeof gc, process.execArgv.join(), process.argv[2], ...settings);`,
    );
    const env = { MALLOC_ARENA_MAX: '3' };
    const args = ['--no-addons', file, 'start'];
    const { pid, stderr, stdout } = spawnSync(process.execPath, args, { env, encoding: 'utf8' });
    const flags = [...HEAP_FLAGS, '--no-addons'].join();
    const settings = 'MALLOC_ARENA_MAX=3 MALLOC_MMAP_THRESHOLD_=262144';
    equal(stdout, `${pid} function ${flags} start ${settings}\n`);
    equal(stderr, '');
  }),
);

test('a profiled node is not replaced by another process', requires('linux'), () =>
  withDirectory(async (directory) => {
    const file = join(directory, 'program.mjs');
    await writeFile(
      file,
      `import { applyNodeSettings } from '${BIN}/start-settings.js';
      console.log('started');
      applyNodeSettings();`,
    );
    const countStarts = (flags: string[], env = {}) => {
      const options = { cwd: directory, env, encoding: 'utf8' } as const;
      const { status, stdout } = spawnSync(process.execPath, [...flags, file], options);
      equal(status, 0);
      return stdout.match(/started/g)?.length;
    };
    equal(countStarts([]), 2);
    equal(countStarts(['--cpu-prof']), 1);
    equal(countStarts(['--prof']), 1);
    equal(countStarts([], { NODE_OPTIONS: '--no-addons --cpu-prof' }), 1);
    const agent = join(directory, 'agent.cjs');
    await writeFile(
      agent,
      `const session = new (require('node:inspector').Session)();
      session.connect();
      session.post('Profiler.enable');
      session.post('Profiler.start');`,
    );
    equal(countStarts(['--require', agent]), 1);
  }),
);

test('another runtime is told to use Node.js', async () => {
  for (const [runtime, command] of [
    ['deno', 'status'],
    ['bun', 'start'],
  ] as const) {
    const pretend = `data:text/javascript,process.versions.${runtime}='2'`;
    const { code, stderr } = await node(['--import', pretend, join(BIN, 'kvorum.js'), command]);
    equal(code, 1);
    match(stderr, new RegExp(`needs Node.js .* not ${runtime}\n.*npx kvorum`, 'i'));
  }
});
