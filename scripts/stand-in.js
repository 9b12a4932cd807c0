// `node stand-in.js PID FILE args…` runs FILE on behalf of process PID, whose Node.js is too old to
// run it; see program.js.

import { pathToFileURL } from 'node:url';
import { endWithParent } from '../bin/parent.js';

const [node, , parent, file, ...args] = process.argv;
endWithParent(Number(parent));
process.argv = [node, file, ...args];
await import(pathToFileURL(file).href);
