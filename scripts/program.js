// Runs a TypeScript file of this checkout: in this process if its Node.js is recent enough, and
// otherwise in a child process with the pinned Node.js.
//
// The file must do its work when it is imported, and read its arguments from process.argv.

import { existsSync } from 'node:fs';
import * as nodeModule from 'node:module';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { listInheritedDescriptors } from '../bin/descriptors.js';
import { mayRunHere, runtime } from './checkout.js';
import { ensureSetUp } from './setup.js';

const STAND_IN = fileURLToPath(new URL('stand-in.js', import.meta.url));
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
  const inherited = listInheritedDescriptors();
  await ensureSetUp({ withTools: false });
  if (mayRunHere()) {
    // Without the cache, every start strips the types of all files again, which takes longer than
    // the rest of the startup.
    nodeModule.enableCompileCache(CACHE);
    process.argv = [process.execPath, file, ...args];
    await import(pathToFileURL(file).href);
    return;
  }
  const { endAs, runChild } = await import('./child.js');
  const program = [`--conditions=${SOURCE_CONDITION}`, STAND_IN, String(process.pid), file];
  const stdio = Array.from({ length: Math.max(2, ...inherited) + 1 }, (_, fd) => {
    return fd <= 2 || inherited.includes(fd) ? fd : 'ignore';
  });
  endAs(await runChild(runtime(), [...program, ...args], { stdio }));
}
