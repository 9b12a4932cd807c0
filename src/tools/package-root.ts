// The directory of the package. This module is two folders deep in it, both as a source and as a
// part of the bundles in dist/.

import { resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

export const PACKAGE_ROOT = resolve(fileURLToPath(import.meta.url), '../../..');
