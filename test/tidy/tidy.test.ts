// Checks the rules of CONTRIBUTING.md that a machine can check, one test per rule. The rules are in
// test/tidy/, and tidy-canary.test.ts shows that each reports violations.

import { deepEqual, fail, ok } from 'node:assert/strict';
import { lstatSync, readFileSync } from 'node:fs';
import { posix } from 'node:path';
import { test } from 'node:test';
import { NODE_MIN } from '../../bin/node-version.js';
import { ERROR_CODES } from '../../src/base/errors.ts';
import { HISTOGRAM_ROWS, METRIC_ROWS } from '../../src/server/reports/metrics/metric-table.ts';
import { commandNameFindings } from './command-name-rules.ts';
import * as documents from './document-rules.ts';
import { errorPageFindings, unusedCodeFindings } from './error-codes.ts';
import { fileCycleFindings } from './file-cycles.ts';
import { folderCycleFindings } from './folder-cycles.ts';
import { guaranteeFindings } from './guarantee-rules.ts';
import { GUARANTEE_TESTS } from './guarantee-tests.ts';
import { layerFindings, REPLICATION_API, TOP_FOLDERS, undeclaredPackages } from './layer-rules.ts';
import { isPacked, referenceFindings } from './package-rules.ts';
import { stalePathFindings } from './path-rules.ts';
import { plainFormFindings } from './plain-form-rules.ts';
import { banFindings, machineFindings, purityFindings } from './purity-rules.ts';
import { reachabilityFindings } from './reachability.ts';
import { simLayoutFindings } from './sim-layout.ts';
import * as sizes from './size-rules.ts';
import { skipFindings } from './skip-rules.ts';
import type { Finding, SourceFile } from './source-file.ts';
import { isTestMaterial, pathsUnder, ROOT, readSources } from './source-file.ts';

const FOLDERS = [
  'src',
  'sim',
  'bench',
  'test',
  'bin',
  'scripts',
  'docs',
  'examples',
  'deploy',
  '.ci',
];
const TEXT = /\.(ts|js|mjs|json|md|ya?ml|toml|sh|py|html|css)$|^\.ci\//;

const files = readSources(FOLDERS);
const paths = [...pathsUnder('.', { isDeep: false }), ...FOLDERS.flatMap((f) => pathsUnder(f))];
const texts = paths.filter((path) => TEXT.test(path)).map((path) => ({ path, text: read(path) }));
const pages = texts.filter(({ path }) => path.endsWith('.md'));

test('imports follow the layer rules', () => expectNone(layerFindings(files)));

test('replication has at most 30 public files, and other folders import each of them', () => {
  ok(REPLICATION_API.length <= 30, `${REPLICATION_API.length} files are public`);
  const imported = files
    .filter(({ path }) => /^src\/(?!dynamo\/replication\/)/.test(path) && !isTestMaterial(path))
    .flatMap(({ imports }) => imports.map(({ path }) => path));
  const unused = REPLICATION_API.filter((path) => !imported.includes(path));
  deepEqual(unused, []);
});

test('src/ has the folders of the drawing, each with a README', () => {
  const folders = paths.flatMap((path) => /^src\/([^/]+)\//.exec(path)?.[1] ?? []);
  deepEqual(new Set(folders), new Set(TOP_FOLDERS));
  const drawn = [...read('ARCHITECTURE.md').matchAll(/^│ (\w+)\/ /gm)].map(([, folder]) => folder);
  deepEqual(drawn, TOP_FOLDERS);
  const described = TOP_FOLDERS.filter((folder) => paths.includes(`src/${folder}/README.md`));
  deepEqual(described, TOP_FOLDERS);
});

test('no two files depend on each other', () => expectNone(fileCycleFindings(files)));

test('no two folders depend on each other', () => expectNone(folderCycleFindings(files)));

test('every imported package is declared', () => {
  const { dependencies } = JSON.parse(read('src/package.json'));
  const { devDependencies } = JSON.parse(read('package.json'));
  const shipped = files.filter(({ path }) => path.startsWith('src/') && !isTestMaterial(path));
  expectNone(undeclaredPackages(shipped, new Set(Object.keys(dependencies))));
  const declared = new Set(Object.keys({ ...dependencies, ...devDependencies }));
  const isLibraryTest = ({ path }: SourceFile) => path.startsWith('test/libraries/');
  expectNone(
    undeclaredPackages(
      files.filter((file) => !isLibraryTest(file)),
      declared,
    ),
  );
  const libraries = JSON.parse(read('test/libraries/package.json')).dependencies;
  expectNone(undeclaredPackages(files.filter(isLibraryTest), new Set(Object.keys(libraries))));
});

test('the package asks for the Node.js that its command needs', () => {
  deepEqual(JSON.parse(read('package.json')).engines, { node: `>=${NODE_MIN}` });
});

test('the types have no API that the oldest supported Node.js lacks', () => {
  // The third number counts the corrections of the types, not the releases of Node.js.
  const typesVersion: string = JSON.parse(read('package.json')).devDependencies['@types/node'];
  const described = typesVersion.replace(/\.\d+$/, '');
  ok(described.localeCompare(NODE_MIN, 'en', { numeric: true }) <= 0, described);
});

test('pure files perform no I/O', () => expectNone(purityFindings(files)));

test('the core uses only the host interface', () => expectNone(machineFindings(files)));

test('no banned construct is used', () => expectNone(banFindings(files)));

test('literals and declarations are written plainly', () => expectNone(plainFormFindings(files)));

test('only the rows describe commands', () => expectNone(commandNameFindings(files)));

test('only test/support/tools.ts skips tests', () => expectNone(skipFindings(files)));

test('the simulated tests follow the folders of src/', () => expectNone(simLayoutFindings(files)));

test('files, lines and folders fit the limits', () => expectNone(sizes.sizeFindings(files)));

test('files have a header comment', () => expectNone(sizes.headerFindings(files)));

test('file names are descriptive', () => expectNone(sizes.nameFindings(files)));

test('no TODO comments remain', () => expectNone(sizes.todoFindings(files)));

test('every source file is reachable', () => expectNone(reachabilityFindings(files)));

test('the error codes match the headings of docs/reference/errors.md', () => {
  expectNone(errorPageFindings(ERROR_CODES, read('docs/reference/errors.md')));
});

test('docs/reference/metrics.md lists exactly the existing metrics', () => {
  const histograms = HISTOGRAM_ROWS.map(([name]) => `${name} histogram`);
  const shown = [...METRIC_ROWS.map(({ name, type }) => `${name} ${type}`), ...histograms];
  const names = read('docs/reference/metrics.md').matchAll(/`(kvorum_\w+)/g);
  // The page states that the type of a metric follows from its name.
  const described = [...names].map(([, name = '']) => {
    if (name.endsWith('_duration_seconds')) return `${name} histogram`;
    return `${name} ${name.endsWith('_total') ? 'counter' : 'gauge'}`;
  });
  const missing = shown.filter((each) => !described.includes(each));
  const unknown = described.filter((each) => !shown.includes(each));
  deepEqual({ missing, unknown }, { missing: [], unknown: [] });
});

test('every guarantee has a test that CI runs', () => {
  const path = 'docs/concepts/guarantees.md';
  expectNone(guaranteeFindings({ path, text: read(path) }, GUARANTEE_TESTS, files));
});

test('every error code is used', () => {
  expectNone(unusedCodeFindings(ERROR_CODES, files));
});

test('the expected documentation pages exist', () => {
  expectNone(documents.missingDocuments(paths));
});

test('a page has one title', () => expectNone(documents.titleFindings(pages)));

test('no link is broken', () => {
  const folders = paths.flatMap((path) => ancestors(path));
  expectNone(documents.linkFindings(pages, new Set([...paths, ...folders])));
});

test('the paths in pages and comments exist', () => {
  const comments = files.map(({ path, comments }) => ({ path, text: comments }));
  expectNone(stalePathFindings([...pages, ...comments], paths));
});

test('links and references lead somewhere for a user who has only the package', () => {
  const entries = JSON.parse(read('package.json')).files;
  // npm packs no symbolic links.
  const packed = paths.filter((path) => {
    return isPacked(path, entries) && lstatSync(`${ROOT}/${path}`).isFile();
  });
  const contents = new Map([
    ...packed.flatMap(ancestors).map((folder) => [folder, ''] as const),
    ...packed.map((path) => [path, read(path)] as const),
  ]);
  const packedPages = pages.filter(({ path }) => contents.has(path));
  const bundled = texts.filter(
    ({ path }) => /^src\/.*\.(ts|html)$/.test(path) && !isTestMaterial(path),
  );
  const others = packed.filter((path) => /^(bin|examples|deploy)\//.test(path));
  const citing = [...bundled, ...others.map((path) => ({ path, text: read(path) }))];
  expectNone([
    ...documents.linkFindings(packedPages, new Set(contents.keys())),
    ...referenceFindings(citing, contents),
  ]);
});

test('no text is machine-specific', () => expectNone(documents.localReferenceFindings(texts)));

function read(path: string): string {
  return readFileSync(`${ROOT}/${path}`, 'utf8');
}

function ancestors(path: string): string[] {
  const parent = posix.dirname(path);
  return parent === '.' ? [] : [parent, ...ancestors(parent)];
}

function expectNone(findings: readonly Finding[]): void {
  if (findings.length === 0) return;
  const lines = findings.map(({ path, line, rule }) => `  ${path}:${line}: ${rule}`);
  fail(`${findings.length} findings\n${lines.join('\n')}`);
}
