// The file `read-path` in the data directory, which says in JSON how the node has read from the
// device at its last start. That depends on the limits and the seccomp filters of its service,
// which `kvorum doctor` does not have in a shell. Only the doctor uses the content.

import { messageOf } from '../../base/errors.ts';
import { findReadPath, type ReadPath } from '../../base/host/disk/read-path.ts';
import type { Disk, Host } from '../../base/host/host.ts';
import { readWhole, replaceWhole } from '../../parts/storage/files/whole-file.ts';

export const READ_PATH_NAME = 'read-path';

/** Logs a slower read path, and records the path in the locked directory. */
export async function reportReadPath(
  { disk, log }: Pick<Host, 'disk' | 'log'>,
  directory: string,
): Promise<void> {
  const path = await findReadPath(directory);
  if (path.way !== 'batched') log.info('reads from disk take a slower path', { ...path });
  const content = JSON.stringify(path);
  if (content === JSON.stringify(await loadReadPath(disk))) return;
  // A node with a full disk still starts, in order to serve reads.
  await replaceWhole(disk, READ_PATH_NAME, Buffer.from(content)).catch((error) => {
    log.info('read path not recorded', { why: messageOf(error) });
  });
}

/** Resolves with undefined if the file is missing or damaged. */
export async function loadReadPath(disk: Disk): Promise<ReadPath | undefined> {
  try {
    const { way, why, fix } = JSON.parse(String(await readWhole(disk, READ_PATH_NAME)));
    if (way === 'batched') return { way };
    const isSlower = way === 'page-cache' || way === 'thread-pool';
    return isSlower ? { way, why: String(why), fix: String(fix) } : undefined;
  } catch {
    return undefined;
  }
}
