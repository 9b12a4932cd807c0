// Runs a TypeScript file of this checkout in this process, after the checkout has been set up.
//
// The file must do its work when it is imported, and read its arguments from process.argv.

import { existsSync } from 'node:fs';
import * as nodeModule from 'node:module';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { ensureSetUp } from './setup.js';

export const CACHE = fileURLToPath(new URL('../node_modules/.cache/kvorum', import.meta.url));

/**
 * With this condition `kvorum/client` resolves to the source of the client, not to its last build.
 */
export const SOURCE_CONDITION = 'kvorum-source';

export async function runProgram(file, args) {
  if (!existsSync(file)) {
    process.stderr.write(`There is no ${file}\n`);
    process.exit(2);
  }
  await ensureSetUp({ withTools: false });
  // Without the cache, every start strips the types of all files again, which takes longer than the
  // rest of the startup.
  nodeModule.enableCompileCache(CACHE);
  process.argv = [process.execPath, file, ...args];
  await import(pathToFileURL(file).href);
}
