// `npm start` runs a cluster of real processes on this machine. It accepts the options of `kvorum
// dev`: `npm start -- --nodes 5`.

import { join } from 'node:path';
import { endWithNpm } from '../bin/parent.js';
import { passNodeSettings } from '../bin/start-settings.js';
import { ROOT } from './checkout.js';
import { runProgram } from './program.js';

endWithNpm();
passNodeSettings();
await runProgram(join(ROOT, 'src/tools/cli/kvorum.ts'), ['dev', ...process.argv.slice(2)]);
