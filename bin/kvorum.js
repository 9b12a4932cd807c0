#!/usr/bin/env node
// The command line: `npx kvorum …` or `node bin/kvorum.js …`. A checkout runs its source through
// program.js. An installed package runs the output of build.js.

import { existsSync } from 'node:fs';
import * as nodeModule from 'node:module';
import { fileURLToPath } from 'node:url';
import { findUnfitRuntime, NODE_MIN, requireNodeVersion } from './node-version.js';
import { endWithNpm, handleSignalsAsInit } from './parent.js';
import { applyHeapFlags, applyNodeSettings, passNodeSettings } from './start-settings.js';

const SOURCE = fileURLToPath(new URL('../src/tools/cli/kvorum.ts', import.meta.url));
/**
 * The compile cache is inside node_modules, so that only users who may change the packages can
 * write to it.
 */
const COMPILE_CACHE = fileURLToPath(new URL('../../.cache/kvorum', import.meta.url));

const [command, ...args] = process.argv.slice(2);
const unfitRuntime = findUnfitRuntime(command);
if (unfitRuntime !== undefined) {
  process.stderr.write(`error: this command needs Node.js ${NODE_MIN} or newer, not ${unfitRuntime}
  fix:  install Node.js, and run:  npx kvorum …
        (programs that import 'kvorum/client' run on ${unfitRuntime} too)\n`);
  process.exit(1);
}
requireNodeVersion();
if (command === 'start') applyNodeSettings();
if (command === 'dev' || command === 'dev-temporary') passNodeSettings();
if (command === 'backup' || (command === 'import' && args.includes('--follow'))) applyHeapFlags();
handleSignalsAsInit();
endWithNpm();
if (existsSync(SOURCE)) {
  const { runProgram } = await import('../scripts/program.js');
  await runProgram(SOURCE, process.argv.slice(2));
} else {
  process.env.NODE_COMPILE_CACHE ??= COMPILE_CACHE;
  nodeModule.enableCompileCache(process.env.NODE_COMPILE_CACHE);
  await import('../dist/program/kvorum.js');
}
