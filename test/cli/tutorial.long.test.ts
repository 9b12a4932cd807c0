// Runs the commands of the tutorial and of other pages in a shell, as a reader would, and compares
// their output with the pages. In the pages, `…` stands for any text.

import { match, ok, throws } from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { cleanEnvironment, PROGRAM } from '../support/cluster-fixture.ts';
import { freePorts } from '../support/free-ports.ts';
import { requires, toolPath } from '../support/tools.ts';
import { until } from '../support/until.ts';

interface Step {
  readonly command: string;
  readonly output: string;
}

const PAGES = [
  'start.md',
  'guides/recipes.md',
  'guides/merge-functions.md',
  'concepts/overview.md',
  'guides/search.md',
];
const START = /^(npx )?kvorum dev( --|$)/;
const NODES_MAX = 9;
/** The commands that observe background work, so that their output needs time to settle. */
const OBSERVATION = /^(npx )?kvorum (status|explain|repair|data-center list)|\/metrics|# after a/;
/** Each attempt starts a process. */
const OBSERVATION_POLLING = { everyMs: 1_000 };
const FUNCTIONS = `
  kvorum() { "$NODE" "$PROGRAM" "$@"; }
  npx() { "$@"; }
  redis-cli() { command "$REDIS_CLI" --no-raw "$@"; }`;

function readPage(name: string): Promise<string> {
  return readFile(new URL(`../../docs/${name}`, import.meta.url), 'utf8');
}

/** Returns the commands that follow a `$` prompt, each with the output below it. */
function parseSteps(page: string): Step[] {
  const blocks = [...page.matchAll(/^```sh\n(\$ [\s\S]*?)^```/gm)].map(([, block]) => `${block}`);
  return blocks.flatMap((block) => {
    return block
      .split(/^\$ /m)
      .slice(1)
      .map((step) => {
        const [command = '', ...output] = step.split('\n');
        return { command, output: output.join('\n') };
      });
  });
}

/**
 * Builds a pattern for the expected output. All runs of white space are equivalent, because column
 * widths depend on the values.
 */
function patternOf(expected: string): RegExp {
  const parts = expected.split('…').map((part) => {
    const words = part.trim().split(/\s+/);
    return words.map((word) => RegExp.escape(word)).join('\\s+');
  });
  return new RegExp(`^\\s*${parts.join('[\\s\\S]*')}\\s*$`);
}

/** The two terminals of the reader: one runs the cluster, and the other runs all other commands. */
class Terminals {
  readonly #directory: string;
  readonly #port: number;
  #cluster: ChildProcess | undefined;
  #clusterOutput = '';

  constructor(directory: string, port: number) {
    this.#directory = directory;
    this.#port = port;
  }

  async follow(step: Step): Promise<void> {
    const command = this.#localize(step.command);
    const expected = patternOf(this.#localize(step.output));
    if (START.test(command)) return match(await this.#startCluster(command), expected);
    if (OBSERVATION.test(command)) {
      let output = '';
      const isExpected = async () => {
        output = await this.#run(command);
        return expected.test(output);
      };
      await until(`the output ${expected}`, isExpected, OBSERVATION_POLLING).catch(() =>
        match(output, expected, `${command} has printed:\n${output}`),
      );
    } else match(await this.#run(command), expected, command);
  }

  async stopCluster(): Promise<void> {
    if (this.#cluster === undefined || this.#cluster.exitCode !== null) return;
    this.#cluster.kill('SIGINT');
    await once(this.#cluster, 'close');
  }

  /** Replaces the ports and the process id of the page with those of this run. */
  #localize(text: string): string {
    const [, pid = ''] = /^n2 +\S+ +\S+ +(\d+)/m.exec(this.#clusterOutput) ?? [];
    return text
      .replace(/\b[78]00[1-9]\b/g, (port) => String(Number(port) - 7001 + this.#port))
      .replace('PID_OF_N2', pid);
  }

  async #startCluster(command: string): Promise<string> {
    await this.stopCluster();
    // With exec, the signal that stops the cluster reaches it, and not only its shell.
    const flags = `${command.replace(START, '$2')} --port ${this.#port}`;
    const script = `${FUNCTIONS}\nexec "$NODE" "$PROGRAM" dev ${flags}`;
    const cluster = spawn('bash', ['--norc', '-c', script], {
      cwd: this.#directory,
      env: { ...cleanEnvironment(), NODE: process.execPath, PROGRAM },
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    this.#cluster = cluster;
    this.#clusterOutput = '';
    cluster.stdout.setEncoding('utf8').on('data', (text) => (this.#clusterOutput += text));
    await until('a ready cluster', () => /^ready$/m.test(this.#clusterOutput), { msMax: 120_000 });
    return this.#clusterOutput;
  }

  /** Runs one command. The tutorial's shell variable is saved in a file between commands. */
  #run(command: string): Promise<string> {
    const script = `${FUNCTIONS}
      exec 2>&1
      SEEN=$(cat seen 2>/dev/null)
      ${command}
      echo "$SEEN" > seen`;
    const env = {
      PATH: process.env.PATH,
      NODE: process.execPath,
      PROGRAM,
      REDIS_CLI: toolPath('redis-cli'),
      KVORUM_URL: `redis://127.0.0.1:${this.#port}`,
    };
    return new Promise((resolve) => {
      const options = { cwd: this.#directory, env };
      execFile('bash', ['--norc', '-c', script], options, (_, output) => resolve(output));
    });
  }
}

async function followPages(t: TestContext, names: readonly string[]): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-tutorial-'));
  const terminals = new Terminals(directory, await freePorts(NODES_MAX));
  t.after(async () => {
    await terminals.stopCluster();
    await rm(directory, { recursive: true });
  });
  for (const name of names) {
    const steps = parseSteps(await readPage(name));
    ok(steps.length >= 5, 'the page has commands');
    for (const step of steps) await terminals.follow(step);
  }
}

test(
  'the tutorial, three guides and the overview print what their pages show',
  requires('redis-cli', 'curl'),
  (t) => followPages(t, PAGES),
);

test('the procedures for data centers print what their page shows', requires('redis-cli'), (t) => {
  return followPages(t, ['operating/data-centers.md']);
});

test('the guide to active-active prints what its page shows', requires('redis-cli'), (t) => {
  return followPages(t, ['guides/active-active.md']);
});

test('a difference in the output is detected', () => {
  match('a  b\nmore\nready\n', patternOf('a b\n…\nready\n'));
  throws(() => match('(nil)\n', patternOf('OK\n')));
  throws(() => match('OK\n', patternOf('')));
});
