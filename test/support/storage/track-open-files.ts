// Finds leaked files. Node.js ends a process whose garbage collector finds an open FileHandle.

import type { TestContext } from 'node:test';
import type { Disk } from '../../../src/base/host/host.ts';

/** Returns the names of the files that `disk.open()` opens from now on, until they are closed. */
export function trackOpenFiles(t: TestContext, disk: Disk): readonly string[] {
  const names: string[] = [];
  const open = disk.open.bind(disk);
  t.mock.method(disk, 'open', async (name: string) => {
    const file = await open(name);
    const close = file.close.bind(file);
    names.push(name);
    t.mock.method(file, 'close', () => close().finally(() => names.splice(names.indexOf(name), 1)));
    return file;
  });
  return names;
}
