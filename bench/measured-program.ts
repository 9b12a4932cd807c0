// Selects the program that the benchmarks start: the file that --program names, or else a build of
// this checkout, so that they measure what users install. This module must be imported before the
// cluster fixture, which reads TESTED_PROGRAM once.

import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('..', import.meta.url));
/**
 * The build folder. It is two levels below the root because the program finds its compile cache by
 * a relative path.
 */
const BUILD = join(ROOT, '.kvorum/program');

/** The command-line arguments without --program. */
export const args = process.argv.slice(2).flatMap((arg) => {
  return arg.startsWith('--program=') ? ['--program', arg.slice('--program='.length)] : [arg];
});

const index = args.indexOf('--program');
if (index >= 0) {
  const [, path = ''] = args.splice(index, 2);
  if (path === '' || !existsSync(path)) {
    refuse(`--program must be the path of a kvorum.js or kvorum.ts, but "${path}" does not exist`);
  }
  if (args.includes('--write')) {
    refuse('--write cannot be combined with --program: the docs describe this checkout');
  }
  process.env.TESTED_PROGRAM = resolve(path);
  // machine.ts names this program instead of the version of the checkout.
  process.env.KVORUM_BENCH_PROGRAM = resolve(path);
} else if (process.env.TESTED_PROGRAM === undefined && !args.includes('--help')) {
  execFileSync(process.execPath, [join(ROOT, 'scripts/build.js'), BUILD], {
    stdio: ['ignore', 2, 2],
  });
  process.env.TESTED_PROGRAM = join(BUILD, 'kvorum.js');
}

function refuse(message: string): never {
  console.error(message);
  process.exit(2);
}
