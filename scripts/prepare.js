// npm runs this before it packs, and after it has installed the packages of a checkout, also when
// Kvorum is installed from git. It builds dist/.
//
// `npm start` and `npm test` do not need dist/ in a checkout, and an image made with --omit=dev has
// no tools to build it: both run the source.

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { requireNodeVersion } from '../bin/node-version.js';
import { IN_SETUP, ROOT } from './checkout.js';
import { endAs, runChild } from './child.js';
import { ensureSetUp } from './setup.js';

const isPacking = ['pack', 'publish'].includes(process.env.npm_command);
if (isPacking) await ensureSetUp({ withTools: true });
const hasTools = existsSync(join(ROOT, 'node_modules/rolldown'));
if (hasTools && process.env[IN_SETUP] === undefined) {
  requireNodeVersion();
  endAs(await runChild(process.execPath, [fileURLToPath(new URL('build.js', import.meta.url))]));
}
