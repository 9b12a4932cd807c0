// `node stand-in.js PID FILE args…` runs FILE in place of process PID, whose Node.js cannot run it;
// see program.js.

import { pathToFileURL } from 'node:url';
import { endWithParent } from '../bin/parent.js';

const [node, , parent, file, ...args] = process.argv;
endWithParent(Number(parent));
process.argv = [node, file, ...args];
await import(pathToFileURL(file).href);
