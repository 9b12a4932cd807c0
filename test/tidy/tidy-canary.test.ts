// Tests the tidy rules: each rule gets short texts that it must report, and similar texts that it
// must accept.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { commandNameFindings } from './command-name-rules.ts';
import * as documents from './document-rules.ts';
import { errorPageFindings, unusedCodeFindings } from './error-codes.ts';
import { fileCycleFindings } from './file-cycles.ts';
import { folderCycleFindings } from './folder-cycles.ts';
import { guaranteeFindings } from './guarantee-rules.ts';
import { layerFindings, undeclaredPackages } from './layer-rules.ts';
import { referenceFindings } from './package-rules.ts';
import { stalePathFindings } from './path-rules.ts';
import { plainFormFindings } from './plain-form-rules.ts';
import { banFindings, machineFindings, purityFindings } from './purity-rules.ts';
import { reachabilityFindings } from './reachability.ts';
import { simLayoutFindings } from './sim-layout.ts';
import * as sizes from './size-rules.ts';
import { skipFindings } from './skip-rules.ts';
import type { Finding, SourceFile } from './source-file.ts';
import { sourceFile } from './source-file.ts';
import { strippedText } from './stripped-text.ts';

type Rule = (files: readonly SourceFile[]) => Finding[];

/** A test case: a file path, the file's text, and whether the rule must report the file. */
type Case = readonly [path: string, text: string, isReported: boolean];

function canary(name: string, rule: Rule, cases: readonly Case[]): void {
  test(name, () => {
    for (const [path, text, isReported] of cases) {
      const found = rule([sourceFile(path, text)]).length > 0;
      equal(found, isReported, `${path}: ${text.slice(0, 200)}`);
    }
  });
}

const PACKED = new Map([['docs/a.md', '# A\n## Full disk\n']]);

canary('references', (files) => referenceFindings(files, PACKED), [
  ['src/a.ts', "fix('See docs/a.md#full-disk.');", false],
  ['src/a.ts', "fix('See docs/a.md#disk.');", true],
  ['src/a.ts', "fix('See b.md.');", true],
  ['src/a.ts', "fix('Try examples/b.toml');", true],
  ['src/a.ts', '// See docs/b.md.', false],
  ['deploy/a.service', 'Documentation=file:///opt/kvorum/docs/b.md', true],
]);

canary('names of commands', commandNameFindings, [
  ['src/a.ts', "const A = new Set([\n  'get',\n  // Why.\n  'client|id',\n]);", true],
  ['src/a.ts', "const A = new Map([\n  ['lpush', B],\n  ['rpush', C],\n]);", true],
  ['src/a.ts', "const A = { hget: 1, 'kv.get': 2 };", true],
  ['src/a.ts', "const A = 'incr decr'.split(' ');", true],
  ['src/a.ts', 'const A = /^(ping|quit)$/;', true],
  ['src/a.ts', "const a = name === 'del' || name === 'unlink';", true],
  ['src/a.ts', "switch (a) {\n  case 'auth':\n    return 1;\n  case 'hello':\n}", true],
  ['src/a.ts', "const a = call.command.name === 'exec';", true],
  ['src/a.ts', "const a = spec?.name.startsWith('kv.');", true],
  ['src/a.ts', 'const a = B.has(call.command.name);', true],
  ['src/a.ts', "const OPTIONS = ['nx', 'xx', 'get', 'persist', 'keepttl'];", false],
  ['src/a.ts', "const LEVELS = ['debug', 'info'];", false],
  ['src/a.ts', "// ['del', 'unlink']\nsend(['CONFIG', 'GET', command.name]);", false],
  ['src/tools/client/a.ts', "const A = ['del', 'unlink'];", false],
]);

canary('plain forms', plainFormFindings, [
  ['src/a.ts', "const a = [...['b', ']'], c];", true],
  ['src/a.ts', 'const a = [\n  ...([b[0], c] as const),\n];', true],
  ['src/a.ts', 'const a = { b, ...{ c, d } };', true],
  ['src/a.ts', 'const [a, b = 1] = [\n  c[0],\n  d,\n];', true],
  ['src/a.ts', 'if (c) [a.x, a.y] = [c, d];', true],
  ['src/a.ts', 'const a = [...[b, c].map(f), ...(d ? [e] : [])];', false],
  ['src/a.ts', 'const [a, b] = [c, d].sort();', false],
  ['src/a.ts', 'const a: [b, c] = [d, e];\nf[0] = [d, e];', false],
  ['src/a.ts', 'function f(...[a, b]: Pair) {}', false],
  ['src/a.test.ts', 'const [a, b] = [c, d];', false],
]);

test('cycles of files', () => {
  const chain = [
    sourceFile('src/a.ts', "import { b } from './b.ts';\nimport { c } from './c.ts';"),
    sourceFile('src/b.ts', "export { c } from './c.ts';"),
  ];
  const countWith = (text: string) => {
    return fileCycleFindings([...chain, sourceFile('src/c.ts', text)]).length;
  };
  equal(countWith("import { d } from './d.ts';"), 0);
  equal(countWith("import type { A } from './a.ts';"), 1);
  equal(countWith("await import('./b.ts');"), 1);
  equal(countWith("new Worker(new URL('./a.ts', import.meta.url));"), 0);
});

test('cycles of folders', () => {
  const importing = (path: string, target: string) => {
    return sourceFile(`src/a/${path}`, `import type { T } from '${target}';`);
  };
  const chain = [importing('b/x.ts', '../c/x.ts'), importing('c/y.ts', '../d/deep/x.ts')];
  const countWith = (file: SourceFile) => folderCycleFindings([...chain, file]).length;
  equal(countWith(importing('b/y.ts', '../d/y.ts')), 0);
  equal(countWith(importing('c/z.test.ts', '../b/y.ts')), 0);
  equal(countWith(importing('c/z.ts', '../b/y.ts')), 2);
  equal(countWith(importing('d/y.ts', '../b/y.ts')), 3);
});

test('guarantees', () => {
  const tests = `test('it holds', f);\n  test(\`it holds, seed \${seed}\`, f);\n// test('gone')`;
  const files = ['sim/a.test.ts', 'sim/a.release.test.ts'].map((path) => sourceFile(path, tests));
  const holds = ['sim/a.test.ts', 'it holds'] as const;
  const cases = [
    ['**A.**\n\n- An exception.', { A: [holds] }, 0],
    ['**A\nB.**', { 'A B': [['sim/a.test.ts', 'it holds, seed …']] }, 0],
    ['**A.**', { A: [holds, ['sim/a.test.ts', 'it']] }, 1],
    ['**A.**', { A: [['sim/a.test.ts', 'gone']] }, 1],
    ['**A.**', { A: [['sim/b.test.ts', 'it holds']] }, 1],
    ['**A.**', { A: [['sim/a.release.test.ts', 'it holds']] }, 1],
    ['**A.**', { A: [] }, 1],
    ['**A.**', { A: [holds], B: [holds] }, 1],
    ['**A.**\n\n**B.**', { B: [holds] }, 1],
    ['**A.**\n\n**A too.**', { A: [holds] }, 1],
    ['Nothing is lost.', {}, 1],
    ['An example.\n\n## What holds\n\nText.\n\n### C\n\nNo guarantee.', {}, 1],
  ] as const;
  for (const [section, namedTests, count] of cases) {
    const page = { path: 'docs/a.md', text: `# A\n\n## B\n\n${section}\n` };
    equal(guaranteeFindings(page, namedTests, files).length, count, section);
  }
});

const NEIGHBOURS = ['src/a/b/c.ts', 'sim/world/disk.ts'].map((path) => sourceFile(path, ''));

canary('the layout of sim/', (files) => simLayoutFindings([...NEIGHBOURS, ...files]), [
  ['sim/tests/a/x.test.ts', '', false],
  ['sim/tests/a/b/x.long.test.ts', '', false],
  ['sim/tests/b/x.test.ts', '', true],
  ['sim/tests/x.test.ts', '', true],
  ['sim/tests/a/scenario.ts', '', true],
  ['sim/world/disk.long.test.ts', '', false],
  ['sim/world/expiry.test.ts', '', true],
  ['sim/redis/expiry.test.ts', '', true],
  ['sim/models/raft/search.test.ts', '', false],
]);

canary('skipped tests', skipFindings, [
  ['test/a.test.ts', "test('a', (t) => t.skip('no server'));", true],
  ['test/a.test.ts', "test('a', { skip }, run);", true],
  ['src/dynamo/ring/a.test.ts', "test('a', { timeout: 1, skip: !isThere }, run);", true],
  ['sim/a.test.ts', "describe.skip('a', run);", true],
  ['sim/a.test.ts', "it.todo('a');", true],
  ['sim/a.test.ts', "test('a', { todo: true }, run);", true],
  ['test/fixture.ts', "owner.skip('no disk');", true],
  ['test/a.test.ts', "test('may skip', requires('redis7'), run);", false],
  ['src/dynamo/ring/a.test.ts', 'reader.skip(4);', false],
  ['test/support/tools.ts', 'return { skip: reason };', false],
]);

const REPLICATION = '../../dynamo/replication';

canary('the public files of replication', layerFindings, [
  ['src/cluster/node/a.ts', `import { A } from '${REPLICATION}/replication.ts';`, false],
  ['src/cluster/node/a.ts', `import { A } from '${REPLICATION}/repair/comparison.ts';`, true],
  ['src/cluster/keyspace/a.ts', `import { A } from '${REPLICATION}/replica/replica.ts';`, false],
  ['src/cluster/keyspace/a.ts', `import { A } from '${REPLICATION}/replica/copy-writer.ts';`, true],
  ['src/log/leader/a.ts', `import type { A } from '${REPLICATION}/replica/context.ts';`, false],
  ['src/log/leader/a.ts', `import type { A } from '${REPLICATION}/quorum/hedger.ts';`, true],
  ['src/log/leader/a.test.ts', `import { A } from '${REPLICATION}/quorum/hedger.ts';`, false],
  ['src/dynamo/objects/a.ts', `import { A } from '${REPLICATION}/replica/replica.ts';`, true],
  ['src/dynamo/replication/a.ts', "import { A } from './quorum/hedger.ts';", false],
]);

canary('layers', layerFindings, [
  ['src/server/console/a.ts', "import { a } from '../../base/data-types.ts';", true],
  ['src/server/console/a.ts', "import type { A } from '../../base/data-types.ts';", false],
  ['src/base/bytes.ts', "import { a } from '../dynamo/ring/slot.ts';", true],
  ['src/dynamo/ring/slot.ts', "import { a } from '../membership/gossip.ts';", true],
  ['src/dynamo/ring/slot.ts', "import { a } from '../../base/assert.ts';", false],
  ['src/dynamo/ring/slot.ts', "import type { Clock } from '../../base/host/host.ts';", true],
  ['src/parts/storage/engine.ts', "import { a } from '../../base/host/node-disk.ts';", true],
  ['src/parts/storage/engine.ts', "import type { Disk } from '../../base/host/host.ts';", false],
  [
    'src/dynamo/replication/replica/replica.ts',
    "import { a } from '../../../parts/storage/memtable/memtable.ts';",
    true,
  ],
  ['src/dynamo/replication/replica/replica.ts', "import { a } from '../storage/engine.ts';", false],
  ['src/server/resp/reply.ts', "import { a } from '../../dynamo/replication/replica.ts';", true],
  ['src/server/resp/reply.ts', "import { a } from '../../cluster/node/store.ts';", false],
  ['src/redis/routing/exec.ts', "import { a } from '../sessions/session.ts';", false],
  ['src/redis/sessions/session.ts', "import { a } from '../routing/exec.ts';", true],
  ['src/server/reports/reporter.ts', "import { a } from '../http/problem.ts';", true],
  ['src/redis/routing/exec.ts', "import { a } from 'node:net';", true],
  ['src/cluster/node/node.ts', "import { a } from '../../base/host/tcp-network.ts';", true],
  ['src/tools/cli/node/start.ts', "import { a } from '../host/tcp-network.ts';", false],
  ['src/tools/cli/node/start.ts', "import { a } from '../../../sim/world.ts';", true],
  ['src/cluster/node/node.ts', "import { a } from './node.test.ts';", true],
  ['src/base/host/x.ts', "import { a } from './disk.contract.ts';", true],
  ['src/base/host/x.test.ts', "import { a } from './disk.contract.ts';", false],
  ['src/attic/x.ts', "import { a } from '../base/bytes.ts';", true],
  ['src/dynamo/ring/slot.ts', "import { a } from './token';", true],
  ['src/dynamo/ring/slot.ts', "import { readFile } from 'node:fs';", true],
  ['src/base/checksum.ts', "import { crc32 } from 'node:zlib';", false],
  ['src/dynamo/ring/slot.ts', "import pino from 'pino';", true],
  ['src/base/host/node-log.ts', "import pino from 'pino';", false],
  ['src/base/host/node-log.ts', "import fastify from 'fastify';", true],
  ['src/dynamo/ring/slot.ts', "import {\n  a,\n  b,\n} from '../../cluster/node/node.ts';", true],
  ['src/dynamo/ring/slot.ts', "const later = await import('../../cluster/node/node.ts');", true],
  ['src/dynamo/ring/slot.ts', "export { a } from '../../cluster/node/node.ts';", true],
  ['src/dynamo/ring/slot.ts', "// import { a } from '../../cluster/node/node.ts';", false],
  [
    'src/dynamo/ring/slot.ts',
    "const s = `import { a } from '../../cluster/node/node.ts';`;",
    false,
  ],
]);

canary('packages', (files) => undeclaredPackages(files, new Set(['pino', '@a/b'])), [
  ['src/base/host/node-log.ts', "import pino from 'pino/file';", false],
  ['src/base/host/node-log.ts', "import b from '@a/b/c';", false],
  ['src/base/host/node-log.ts', "import c from '@a/c';", true],
]);

canary('purity', purityFindings, [
  ['src/dynamo/ring/slot.ts', 'export const a = 1;', false],
  ['src/dynamo/ring/slot.test.ts', 'const a = new Date();', false],
  ['src/dynamo/ring/slot.ts', 'export async function a() {}', true],
  ['src/dynamo/ring/slot.ts', 'export type A = Promise<void>;', true],
  ['src/dynamo/ring/slot.ts', 'const a = new Date();', true],
  ['src/dynamo/ring/slot.ts', 'const a = Math.random();', true],
  ['src/dynamo/ring/slot.ts', 'const a = process.pid;', true],
  ['src/dynamo/ring/slot.ts', 'const a = b.process + b.performance; // await Date', false],
  ['src/dynamo/replication/quorum/write-quorum.ts', "import { a } from '../coordinator.ts';", true],
  [
    'src/dynamo/replication/quorum/write-quorum.ts',
    "import type { A } from '../coordinator.ts';",
    false,
  ],
  [
    'src/dynamo/replication/quorum/write-quorum.ts',
    "import type { A } from '../../../base/host/host.ts';",
    true,
  ],
  ['src/dynamo/replication/quorum/write-quorum.ts', "import { a } from 'node:zlib';", true],
]);

canary('the host seam', machineFindings, [
  ['src/cluster/node/node.ts', 'const a = Date.now();', true],
  ['src/cluster/node/node.ts', 'const a = new Date(ms);', true],
  ['src/cluster/node/node.ts', 'setTimeout(run, 5);', true],
  ['src/cluster/node/node.ts', 'const a = globalThis.process;', true],
  ['src/cluster/node/node.ts', 'const a = clock.setTimeout(5); const process = 1;', false],
  ['src/cluster/node/node.ts', "const a = /'/; const b = Date.now(); // '", true],
  ['src/cluster/node/node.ts', "const a = b / c; const d = 'Date.now() / 2';", false],
  ['src/base/host/node-clock.ts', 'const a = Date.now();', false],
  ['sim/world.ts', 'const a = Math.random();', true],
  ['sim/main.ts', 'const a = Date.now();', false],
]);

canary('banned words', banFindings, [
  ['src/cluster/node/node.ts', 'const a: any = 1;', true],
  ['src/cluster/node/node.ts', 'const a = b as any;', true],
  ['src/cluster/node/node.ts', 'const a: Map<string, any> = b;', true],
  ['src/cluster/node/node.ts', 'const a = Promise.any(b); const c = { any: 1 }; // any', false],
  ['src/cluster/node/node.ts', 'export const enum A { B }', true],
  ['src/cluster/node/node.ts', 'export namespace A {}', true],
  ['src/cluster/node/node.ts', 'export default class A {}', true],
  ['src/cluster/node/node.ts', "export * from './other.ts';", true],
  ['src/cluster/node/node.ts', 'class A extends EventEmitter {}', true],
  ['src/base/host/disk/node-disk.ts', 'class A extends EventEmitter {}', false],
  ['src/server/resp/reply.ts', 'console.log(1);', true],
  ['src/server/resp/reply.ts', 'const a = Math.random();', true],
  ['src/base/host/heap-shrinker.ts', "v8.setFlagsFromString('--a');", true],
  ['sim/world/sim-bytes.test.ts', 'fc.assert(property);', true],
  ['sim/world/sim-bytes.test.ts', 'await fc.assert(property);', false],
  ['src/cluster/node/node.ts', '// @ts-ignore', true],
  ['src/cluster/node/node.ts', '// eslint-disable-next-line', true],
  ['src/cluster/node/node.ts', '// biome-ignore lint/style/x:', true],
  [
    'src/cluster/node/node.ts',
    '// biome-ignore lint/style/x: the type of the library is wrong',
    false,
  ],
]);

const lines = (count: number, line = 'a();') => `${line}\n`.repeat(count);

canary('sizes of files and lines', sizes.sizeFindings, [
  ['src/cluster/node/node.ts', lines(sizes.LIMITS.fileLines), false],
  ['src/cluster/node/node.ts', lines(sizes.LIMITS.fileLines + 1), true],
  ['src/cluster/node/node.test.ts', lines(sizes.LIMITS.testFileLines), false],
  ['src/cluster/node/node.test.ts', lines(sizes.LIMITS.testFileLines + 1), true],
  ['src/cluster/node/node.ts', '…'.repeat(100), false],
  ['src/cluster/node/node.ts', 'x'.repeat(101), true],
  ['src/cluster/node/node.ts', `// https://example.org/${'x'.repeat(100)}`, false],
]);

test('sizes of folders', () => {
  const named = (count: number, ending: string) =>
    Array.from({ length: count }, (_, index) =>
      sourceFile(`src/cluster/node/n${index}${ending}`, ''),
    );
  const { folderFiles } = sizes.LIMITS;
  const full = [...named(folderFiles, '.ts'), ...named(folderFiles, '.test.ts')];
  deepEqual(sizes.sizeFindings(full), []);
  equal(sizes.sizeFindings(named(folderFiles + 1, '.ts')).length, 1);
});

canary('headers', sizes.headerFindings, [
  ['src/cluster/node/node.ts', 'export const a = 1;', true],
  ['src/cluster/node/node.ts', '// What it is.\n\nexport const a = 1;', false],
  ['bin/run.js', '#!/usr/bin/env node\n\nrun();', true],
  ['bin/run.js', '#!/usr/bin/env node\n// What it is.\n\nrun();', false],
  ['src/cluster/node/node.ts', `${lines(41, '// text')}\n`, true],
]);

canary('names', sizes.nameFindings, [
  ['src/cluster/node/remotePeers.ts', '', true],
  ['src/cluster/node/remote-peers.contract.ts', '', false],
  ['src/cluster/node/string-utils.ts', '', true],
  ['src/cluster/node/index.ts', '', true],
  ['src/parts/storage/sstable-index.ts', '', false],
]);

canary('TODO comments', sizes.todoFindings, [
  ['src/cluster/node/node.ts', '// TODO: more', true],
  ['src/cluster/node/node.ts', "const a = 'TODO';", false],
]);

test('dead files', () => {
  const files = [
    sourceFile('src/tools/cli/kvorum.ts', "import '../../cluster/node/node.ts';"),
    sourceFile('src/cluster/node/node.ts', "new URL('./worker.ts', import.meta.url);"),
    sourceFile('src/cluster/node/worker.ts', ''),
    sourceFile('src/cluster/node/dead.ts', ''),
    sourceFile('src/cluster/node/dead.test.ts', "import './dead.ts'; import './wire.contract.ts';"),
    sourceFile('src/cluster/node/wire.contract.ts', ''),
    sourceFile('src/cluster/node/dead.contract.ts', ''),
  ];
  const dead = reachabilityFindings(files).map(({ path }) => path);
  deepEqual(dead, [
    'src/cluster/node/dead.ts',
    'src/cluster/node/wire.contract.ts',
    'src/cluster/node/dead.contract.ts',
  ]);
});

test('error codes', () => {
  const page = '# Errors\n\n## DISK_FULL\n\n## NO_SUCH\n';
  deepEqual(errorPageFindings(['DISK_FULL'], '## DISK_FULL\n'), []);
  equal(errorPageFindings(['DISK_FULL', 'CLOSED'], page).length, 2);
  const files = [
    sourceFile('src/cluster/node/node.ts', "throw new KvorumError('CLOSED', why, fix);"),
  ];
  equal(unusedCodeFindings(['CLOSED', 'DISK_FULL'], files).length, 1);
});

test('documents', () => {
  const page = (text: string) => [{ path: 'docs/a.md', text }];
  const paths = new Set(['docs', 'docs/a.md', 'README.md']);
  const isBroken = (text: string) => documents.linkFindings(page(text), paths).length > 0;
  equal(documents.missingDocuments(['README.md']).length, 5);
  equal(documents.titleFindings(page('text')).length, 1);
  equal(documents.titleFindings(page('# A\n# B')).length, 1);
  equal(documents.titleFindings(page('# A\n```sh\n# comment\n```\n')).length, 0);
  ok(isBroken('[b](b.md)'));
  ok(isBroken('# A page\n[a](#b-page)'));
  ok(!isBroken('# A page: `x`\n[a](#a-page-x) [r](../README.md) `[c](c.md)`'));
});

test('paths of files and folders that do not exist', () => {
  const count = (text: string) =>
    stalePathFindings([{ path: 'a', text }], ['src/dynamo/ring/slot.ts']).length;
  equal(
    count('See slot.ts, `ring/slot.ts` and src/dynamo/ring/. Reads and/or writes use dist/.'),
    0,
  );
  equal(count('See lot.ts, `base/slot.ts` and (src/base/).'), 3);
});

test('machine-specific paths and registries', () => {
  const isReported = (text: string) =>
    documents.localReferenceFindings([{ path: 'a', text }]).length > 0;
  ok(isReported(`see ${'/wo'}rk/main/src`));
  ok(isReported(`"resolved": ${'"ht'}tps://somewhere"`));
  ok(isReported(`npm config set registry https://${'registry'}.npmjs.org`));
  ok(!isReported(`src${'/wo'}rk/a.ts and .${'/ro'}ot/b.ts`));
});

test('comments and literals are separated from code', () => {
  const text = [
    `a(\`x \${b ? \`y \${c}\` : "}"} z\`);`,
    "d = 'it\\'s'; // 'e'",
    'f = /[/"]/.g / h;',
  ];
  const { code, comments } = strippedText(text.join('\n'));
  deepEqual(code.split('\n').map(squeezed), ['a( b ? c : " " );', "d = ' ';", 'f = .g / h;']);
  equal(comments.trim(), "// 'e'");
});

function squeezed(line: string): string {
  return line.replace(/ +/g, ' ').trim();
}
