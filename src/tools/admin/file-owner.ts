// Keeps single files usable that root writes for another user, such as the cursor file of a
// service. They are private, so they would lock that user out if they belonged to root.

import { lchownSync, lstatSync, statSync } from 'node:fs';
import { dirname } from 'node:path';

const WRITABLE_BY_ALL = 0o002;

/**
 * If root has created `path`, gives it to the owner of the file that it replaces, or else to the
 * owner of its directory. Never throws, because not every file system has owners.
 */
export function handOverFile(path: string, replaced?: string): void {
  if (process.geteuid?.() !== 0) return;
  try {
    const old = replaced === undefined ? undefined : lstatSync(replaced, { throwIfNoEntry: false });
    const folder = statSync(dirname(path));
    if (old === undefined && (folder.mode & WRITABLE_BY_ALL) !== 0) return;
    const { uid, gid } = old ?? folder;
    if (uid !== 0) lchownSync(path, uid, gid);
  } catch {
    // The file is still correct, and root can use it.
  }
}
