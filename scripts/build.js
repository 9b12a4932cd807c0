// Builds dist/, the contents of the npm package: JavaScript, because Node.js does not strip types
// under node_modules, with all packages bundled, so that users install nothing else.
//
//   program/kvorum.js, …    the command line and the node; modules that load together share a file
//   client/client.js .cjs   `kvorum/client` for import and for require, one file each
//   client/client.d.ts …    its declarations
//   testing/testing.js …    the same for `kvorum/testing`
//   examples/….mjs          the programs in examples/, to be run where they are installed
//   licenses.txt            licences of the bundled packages
//
// `node scripts/build.js FOLDER` builds the program only, into that folder: for tests and
// benchmarks. It adds source maps, through which profiles name the source files.

import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { rolldown } from 'rolldown';
import { minifySync } from 'rolldown/utils';
import { ROOT } from './checkout.js';
import { runChild } from './child.js';
import { licensesOf } from './licenses.js';

const DIST = join(ROOT, 'dist');
/** Files that declare the types of the client; each may import earlier ones. */
const CLIENT_DECLARATIONS = [
  'base/errors.d.ts',
  'tools/client/kv-reply.d.ts',
  'tools/client/request-options.d.ts',
  'tools/client/change.d.ts',
  'tools/client/session.d.ts',
  'tools/client/codecs.d.ts',
  'tools/client/contention-error.d.ts',
  'tools/client/key-handle.d.ts',
  'tools/client/value-handles.d.ts',
  'tools/client/collection-handles.d.ts',
  'tools/client/stream-handle.d.ts',
  'tools/client/commands.d.ts',
  'tools/client/transaction.d.ts',
  'tools/client/subscriber.d.ts',
  'tools/client/lock.d.ts',
  'tools/client/kvorum-client.d.ts',
];
/** The modules that the package exports. The last declaration file is that of the entry. */
const LIBRARIES = [
  { name: 'client', entry: 'src/tools/client/kvorum-client.ts', declarations: CLIENT_DECLARATIONS },
  {
    name: 'testing',
    entry: 'src/tools/testing/start-cluster.ts',
    declarations: ['tools/testing/start-cluster.d.ts'],
  },
];
/**
 * Matches `new URL('../bin/x.ts', import.meta.url)`, which refers to a module for a worker thread
 * or the browser, or to another browser asset.
 */
const FILE_URL = /new URL\('(\.[^']+\.(?:ts|html|css))', import\.meta\.url\)/g;

/**
 * Globals that the bundle imports explicitly, because as globals they are getters that run on every
 * access.
 */
const GLOBALS = { Buffer: ['node:buffer', 'Buffer'] };

/**
 * A plugin that emits each file matched by FILE_URL as a separate output file and rewrites the URL.
 */
const namedFiles = {
  name: 'named-files',
  transform(code, id) {
    if (!id.startsWith(join(ROOT, 'src'))) return undefined;
    const rewritten = code.replace(FILE_URL, (_, specifier) => {
      const path = fileURLToPath(new URL(specifier, pathToFileURL(id)));
      const file = path.endsWith('.ts')
        ? this.emitFile({ type: 'chunk', id: path })
        : this.emitFile({
            type: 'asset',
            name: basename(path),
            source: readFileSync(path),
          });
      return `new URL(import.meta.ROLLUP_FILE_URL_${file})`;
    });
    // No line moves, so the source map stays valid.
    return { code: rewritten, map: null };
  },
};

/** A plugin that shortens the script of the console. It keeps the names, for stack traces. */
const compactConsole = {
  name: 'compact-console',
  generateBundle(_, files) {
    const file = files['console.js'];
    if (file === undefined) return;
    file.code = minifySync(file.fileName, file.code, { compress: true, mangle: false }).code;
  },
};

/**
 * A plugin that escapes all characters beyond ASCII. A single one makes V8 keep the whole source of
 * a file with two bytes for each character, which costs a node 4 MB.
 */
const asciiOnly = {
  name: 'ascii-only',
  generateBundle(_, files) {
    const escapeUnit = (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
    for (const file of Object.values(files)) {
      if (file.type === 'chunk') file.code = file.code.replace(/[\u0080-\uffff]/g, escapeUnit);
    }
  },
};

/**
 * A plugin that gets the modules of Node.js without an import. An import reads every export, and
 * many exports are getters that load further modules, such as all of undici for node:http.
 */
const builtinsWithoutImports = {
  name: 'builtins-without-imports',
  generateBundle(_, files) {
    const declare = (_, names, specifier) => {
      const builtin = `globalThis.process.getBuiltinModule(${specifier})`;
      return `const ${names.replaceAll(' as ', ': ')} = ${builtin};`;
    };
    for (const file of Object.values(files)) {
      if (file.type !== 'chunk') continue;
      file.code = file.code.replace(/^import (\{.*\}|[\w$]+) from ("node:.*");$/gm, declare);
    }
  },
};

const [folder] = process.argv.slice(2);
if (folder === undefined) await buildPackage();
else await buildProgram(folder, { sourcemap: 'hidden', sourcemapExcludeSources: true });

async function buildPackage() {
  rmSync(DIST, { recursive: true, force: true });
  const program = await buildProgram(join(DIST, 'program'));
  for (const { name, entry } of LIBRARIES) {
    await bundle(entry, { file: join(DIST, name, `${name}.js`) });
    await bundle(entry, { file: join(DIST, name, `${name}.cjs`), format: 'cjs' });
  }
  await writeDeclarations();
  writeFileSync(join(DIST, 'licenses.txt'), licensesOf(program));
  for (const name of readdirSync(join(ROOT, 'examples')).filter((each) => each.endsWith('.ts'))) {
    const file = join(DIST, 'examples', name.replace(/\.ts$/, '.mjs'));
    await bundle(`examples/${name}`, { file });
  }
}

/** Builds kvorum.js and its dependencies. Returns the paths of all bundled modules. */
function buildProgram(dir, output = {}) {
  const names = {
    entryFileNames: '[name].js',
    chunkFileNames: '[name].js',
    assetFileNames: '[name][extname]',
  };
  return bundle('src/tools/cli/kvorum.ts', { dir, ...names, ...output }, [builtinsWithoutImports]);
}

/** Returns the paths of all bundled modules. */
async function bundle(entry, output, plugins = []) {
  const input = join(ROOT, entry);
  const bundler = await rolldown({
    input,
    cwd: ROOT,
    platform: 'node',
    external: ['kvorum/client'],
    plugins: [namedFiles, compactConsole, asciiOnly, ...plugins],
    transform: { inject: GLOBALS },
    treeshake: { moduleSideEffects: mayHaveSideEffects },
  });
  try {
    const written = await bundler.write({ format: 'esm', comments: false, ...output });
    return written.output.flatMap((chunk) => chunk.moduleIds ?? []);
  } finally {
    await bundler.close();
  }
}

/**
 * No module of src/ is imported for its side effects. So a command that takes a constant from a
 * module does not load all modules that this module imports. Packages declare their own side
 * effects.
 */
function mayHaveSideEffects(id) {
  return id.startsWith(join(ROOT, 'src')) && id.endsWith('.ts') ? false : undefined;
}

/**
 * Merges the type declarations of each library into one file, because files that import each other
 * would work only with import or only with require.
 */
async function writeDeclarations() {
  const folder = mkdtempSync(join(tmpdir(), 'kvorum-types-'));
  try {
    const tsc = join(ROOT, 'node_modules/typescript/bin/tsc');
    const args = [tsc, '-p', join(ROOT, 'tsconfig.client.json'), '--outDir', folder];
    const { code } = await runChild(process.execPath, args);
    if (code !== 0) throw new Error('could not generate the type declarations');
    for (const { name, declarations } of LIBRARIES) {
      const texts = declarations.map((file) => readFileSync(join(folder, file), 'utf8'));
      const merged = mergeDeclarations(texts, texts.at(-1));
      for (const suffix of ['d.ts', 'd.cts'])
        writeFileSync(join(DIST, name, `${name}.${suffix}`), merged);
    }
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** Joins `texts` into one module that exports only what `entryText`, one of the texts, exports. */
function mergeDeclarations(texts, entryText) {
  const declared = [...entryText.matchAll(/^export (?:declare \w+|interface|type) (\w+)/gm)];
  const types = [...entryText.matchAll(/^export type \{([^}]*?),?\s*\} from/gm)];
  const mixed = [...entryText.matchAll(/^export \{(.*)\} from/gm)];
  const names = [
    ...[...declared, ...mixed].flatMap(([, found]) => found.split(',')),
    ...types.flatMap(([, found]) => found.split(',').map((name) => `type ${name.trim()}`)),
  ];
  const body = texts
    .join('')
    .replace(/^(import|export) .* from '.*';\n/gm, '')
    .replace(/^export \{\};\n/gm, '')
    .replace(/^export /gm, '');
  // `await using` needs Symbol.asyncDispose, which projects with an older target do not declare.
  const library = '/// <reference lib="esnext.disposable" />\n';
  return `${library}${body}export { ${names.map((name) => name.trim()).join(', ')} };\n`;
}
