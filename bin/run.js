// `node bin/run.js FILE args…` runs any TypeScript file of the checkout.

import * as nodeModule from 'node:module';
import { resolve } from 'node:path';
import { runProgram, SOURCE_CONDITION } from '../scripts/program.js';
import { requireNodeVersion } from './node-version.js';

requireNodeVersion();
// Resolves 'kvorum/client' to the source, because examples import it as users do.
nodeModule.registerHooks({
  resolve(specifier, context, next) {
    if (specifier !== 'kvorum/client') return next(specifier, context);
    return next(specifier, { ...context, conditions: [...context.conditions, SOURCE_CONDITION] });
  },
});

const [file, ...args] = process.argv.slice(2);
if (file === undefined) {
  process.stderr.write('Usage: node bin/run.js FILE [argument …]\n');
  process.exit(2);
}
await runProgram(resolve(file), args);
