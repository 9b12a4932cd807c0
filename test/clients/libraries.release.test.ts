// Runs the main use case of popular Redis libraries against a cluster. The programs are in
// test/libraries/ and use the versions in its lock file. docs/guides/clients.md lists the
// results, and the test fails if that page differs from them.
//
//   KVORUM_WRITE_DOCS=yes npm test -- test/libraries     writes the table of that page

import { deepEqual, equal, match } from 'node:assert/strict';
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { withSection } from '../../bench/page-section.ts';
import { installLibraries, PROGRAMS } from '../support/install-libraries.ts';
import { ShapedCluster } from '../support/shapes/shaped-cluster.ts';
import { requires } from '../support/tools.ts';

const PAGE = fileURLToPath(new URL('../../docs/guides/clients.md', import.meta.url));
const EXPORTER = 'prometheus-redis-exporter';
const PROGRAM_MS_MAX = 2 * 60_000;
/** Matches a program's header comment, which gives the name of its library and its purpose. */
const HEADER = /^\/\/ (\S+): ((?:.*\n\/\/ )*.*)\n\n/;
const LAST = 2;

/** The name of a library, and whether it works. */
type Row = readonly string[];

interface Program {
  readonly file: string;
  readonly library: string;
  readonly purpose: string;
}

test('popular libraries work for their main use cases', async (t) => {
  const folder = installLibraries(t);
  const cluster = await ShapedCluster.start();
  t.after(() => cluster.stop());
  const rows: Row[] = [];
  const names = readdirSync(PROGRAMS).filter((name) => name.endsWith('.js'));
  for (const { file, library, purpose } of names.flatMap(parseProgram)) {
    const options = library === EXPORTER ? requires(EXPORTER) : {};
    await t.test(`${library}: ${purpose}`, options, async () => {
      rows.push([library, await runProgram(cluster, join(folder, file))]);
    });
  }
  const page = readFileSync(PAGE, 'utf8');
  if (process.env.KVORUM_WRITE_DOCS !== undefined) {
    writeFileSync(PAGE, withSection(page, 'libraries', formatTable(rows)));
    return;
  }
  const stated = parseRows(page).filter(([library]) => rows.some((row) => row[0] === library));
  deepEqual(stated, rows);
  equal(parseRows(page).length, names.flatMap(parseProgram).length);
});

function parseProgram(file: string): Program[] {
  const [, library, lines = ''] = HEADER.exec(readFileSync(join(PROGRAMS, file), 'utf8')) ?? [];
  const purpose = lines.replaceAll('\n// ', ' ').replace(/\.$/, '');
  return library === undefined ? [] : [{ file, library, purpose }];
}

/**
 * Runs a program and returns `yes`, the use cases that fail, or the feature that Kvorum is missing.
 * Any other failure fails the test.
 */
async function runProgram(cluster: ShapedCluster, file: string): Promise<string> {
  const ports = (port: 'port' | 'httpPort') =>
    [0, 1, LAST].map((index) => cluster.endpoint(index)[port]).join();
  const env = { KVORUM_PORTS: ports('port'), KVORUM_HTTP_PORTS: ports('httpPort') };
  const child = fork(file, {
    cwd: join(file, '..'),
    env: { ...process.env, ...env },
    silent: true,
    timeout: PROGRAM_MS_MAX,
    killSignal: 'SIGKILL',
  });
  const unsupported: string[] = [];
  // A shape with a single endpoint has no node that the clients could do without.
  const victim = cluster.endpoints.length > LAST ? cluster.nodes[LAST] : undefined;
  const stopFlushing = cluster.keepFlushing();
  child.on('message', async (request: 'kill' | 'restart' | { unsupported: string }) => {
    if (request === 'kill') await victim?.kill('SIGKILL');
    else if (request === 'restart') await victim?.start();
    else unsupported.push(request.unsupported);
    child.send('done');
  });
  child.stdout?.resume();
  const closed = once(child, 'close');
  const stderr = await text(child.stderr as NodeJS.ReadableStream);
  const [code, signal] = await closed;
  await stopFlushing();
  if (code === 0) return unsupported.length === 0 ? 'yes' : `except ${unsupported.join(', ')}`;
  const [, kind] = /Kvorum has no ([^:]+):/.exec(stderr) ?? [];
  match(String(kind), /^(?!undefined)/, `${basename(file)} ended (${code ?? signal}): ${stderr}`);
  return `no: there are no ${kind}`;
}

function formatTable(rows: readonly Row[]): string {
  const all: Row[] = [['library', 'works'], ...rows];
  const widths = [0, 1].map((column) => Math.max(...all.map((row) => row[column]!.length)));
  const lines = all.map((row) => row.map((cell, column) => cell.padEnd(widths[column]!)));
  lines.splice(
    1,
    0,
    widths.map((width) => '-'.repeat(width)),
  );
  return `\n${lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n')}\n`;
}

function parseRows(page: string): Row[] {
  const [, section = ''] = page.split(/<!-- (?:begin libraries|end) -->/);
  const lines = section.split('\n').filter((line) => line.startsWith('|'));
  return lines.slice(2).map((line) =>
    line
      .split('|')
      .slice(1, 3)
      .map((cell) => cell.trim()),
  );
}
