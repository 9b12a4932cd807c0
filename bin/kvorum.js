#!/usr/bin/env node
// The command line: `npx kvorum …` or `node bin/kvorum.js …`. A checkout runs its source through
// program.js. An installed package runs the output of build.js.

import { existsSync } from 'node:fs';
import * as nodeModule from 'node:module';
import { fileURLToPath } from 'node:url';
import { applyAllocatorSettings, passAllocatorSettings } from './allocator.js';
import { findUnfitRuntime, isAbleNode, NODE_MIN } from './node-version.js';
import { endWithNpm, handleSignalsAsInit } from './parent.js';

const SOURCE = fileURLToPath(new URL('../src/tools/cli/kvorum.ts', import.meta.url));
/**
 * The compile cache is inside node_modules, so that only users who may change the packages can
 * write to it.
 */
const COMPILE_CACHE = fileURLToPath(new URL('../../.cache/kvorum', import.meta.url));

const unfitRuntime = findUnfitRuntime(process.argv[2]);
if (unfitRuntime !== undefined) {
  process.stderr.write(`error: this command needs Node.js ${NODE_MIN} or newer, not ${unfitRuntime}
  fix:  install Node.js, and run:  npx kvorum …
        (programs that import 'kvorum/client' run on ${unfitRuntime} too)\n`);
  process.exit(1);
}
if (process.argv[2] === 'start') applyAllocatorSettings();
if (['dev', 'dev-temporary'].includes(process.argv[2])) passAllocatorSettings();
handleSignalsAsInit();
endWithNpm();
if (existsSync(SOURCE)) {
  const { runProgram } = await import('../scripts/program.js');
  await runProgram(SOURCE, process.argv.slice(2));
} else if (isAbleNode()) {
  process.env.NODE_COMPILE_CACHE ??= COMPILE_CACHE;
  nodeModule.enableCompileCache(process.env.NODE_COMPILE_CACHE);
  await import('../dist/program/kvorum.js');
} else {
  const what = `kvorum needs Node.js ${NODE_MIN} or newer, and this is ${process.version}`;
  process.stderr.write(`error: ${what}
  fix:  install a newer Node.js, or run one with npx:  npx -p node@26 kvorum …\n`);
  process.exitCode = 1;
}
