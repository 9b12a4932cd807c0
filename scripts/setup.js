// Checks within milliseconds whether this checkout is ready to run; if not, install.js prepares it.
// Ready means that the packages of package-lock.json are installed (a stamp in node_modules has the
// hash of the lock file).
//
// Running Kvorum needs only the packages that its source imports; tests and packing need tools as
// well.
//
// Everything in bin/ and scripts/ is plain JavaScript that Node.js 18 can load, so that an older
// Node.js reports the version that Kvorum needs.

import { requireNodeVersion } from '../bin/node-version.js';
import { isSetUp } from './checkout.js';

/** Resolves when the checkout is ready. If it cannot be set up, prints the reason and exits. */
export async function ensureSetUp({ withTools }) {
  requireNodeVersion();
  if (isSetUp(withTools)) return;
  const { install } = await import('./install.js');
  await install(withTools);
}
