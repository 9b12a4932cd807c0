// Runs a test file against a mutant of the product, to see whether a test fails. An empty mutant
// name runs the unmodified product.
//
//   node bin/run.js sim/mutants/failing-test.ts "NAME OF THE BUG" dynamo/merge/merge.test.ts

import { flushCompileCache } from 'node:module';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import '../../test/support/test-process.ts';
import { loadWithMutant } from './mutant-loader.ts';
import { mutantNamed } from './mutants.ts';

const [name, file] = process.argv.slice(2) as [string, string];
if (name !== '') loadWithMutant(mutantNamed(name));
await import(pathToFileURL(resolve(file)).href);
// Node.js would write the cache on exit, but the process is killed at the first failure.
flushCompileCache();
