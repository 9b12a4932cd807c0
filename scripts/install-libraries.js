// Installs the third-party libraries of test/libraries/ into .kvorum/tools/libraries, in the
// versions of their lock file, unless they are there already. With the argument `runners` or
// `glide`, it installs that folder of test/ into the folder of the same name in .kvorum instead.

import { spawnSync } from 'node:child_process';
import { copyFileSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT, readIfThere } from './checkout.js';

const NAME = process.argv[2] ?? 'libraries';
const SOURCE = join(ROOT, 'test', NAME);
const FOLDER = join(ROOT, NAME === 'libraries' ? '.kvorum/tools' : '.kvorum', NAME);
const LOCK = 'package-lock.json';
/** A copy of the lock file that is made after the installation has succeeded. */
const STAMP = join(FOLDER, 'node_modules/.installed-lock.json');
const INSTALL_MS_MAX = 10 * 60_000;

if (readIfThere(STAMP) !== readIfThere(join(SOURCE, LOCK))) {
  console.log(`Installing the packages of test/${NAME} …`);
  mkdirSync(FOLDER, { recursive: true });
  for (const name of ['package.json', LOCK]) copyFileSync(join(SOURCE, name), join(FOLDER, name));
  const options = { cwd: FOLDER, timeout: INSTALL_MS_MAX, stdio: ['ignore', 'ignore', 'inherit'] };
  const args = ['ci', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error'];
  if (spawnSync('npm', args, options).status === 0) copyFileSync(join(SOURCE, LOCK), STAMP);
  else process.exitCode = 1;
}
