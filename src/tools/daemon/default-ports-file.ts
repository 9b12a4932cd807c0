// The file `default-ports` in the data directory. Its only line, `open` or `closed`, says whether
// the machine opens the Sentinel port and the replica port although no setting asks for them.
//
// Release 0.1.0 has neither port, so the firewalls around its nodes neither admit nor guard them,
// and other programs may use their numbers. Its directories get `closed`, and all others `open`.

import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { messageOf } from '../../base/errors.ts';
import { errnoOf } from '../../base/host/disk/node-disk-file.ts';
import type { Host } from '../../base/host/host.ts';
import type { OpenedDirectory } from '../../cluster/node/node-options.ts';
import { readWhole, replaceWhole } from '../../parts/storage/files/whole-file.ts';

export const DEFAULT_PORTS_NAME = 'default-ports';

export type DefaultPorts = 'open' | 'closed';

/**
 * Reads the choice without opening the directory. Resolves with undefined if that is not possible;
 * decideDefaultPorts() then makes the choice or reports the obstacle.
 */
export async function readDefaultPorts(directory: string): Promise<DefaultPorts | undefined> {
  try {
    const names = await readdir(directory);
    if (names.length === 0) return 'open';
    if (!names.includes(DEFAULT_PORTS_NAME)) return undefined;
    return parseChoice(await readFile(join(directory, DEFAULT_PORTS_NAME)));
  } catch (error) {
    return errnoOf(error) === 'ENOENT' ? 'open' : undefined;
  }
}

/** Returns the choice of a locked directory, and records it if it is new. Rejects with IO_ERROR. */
export async function decideDefaultPorts(
  { disk, log }: Pick<Host, 'disk' | 'log'>,
  directory: OpenedDirectory,
): Promise<DefaultPorts> {
  const recorded = await readWhole(disk, DEFAULT_PORTS_NAME);
  if (recorded !== undefined) return parseChoice(recorded);
  const choice = (await directory.hasLastRunFirstRelease()) ? 'closed' : 'open';
  // A node with a full disk still starts, in order to serve reads.
  await replaceWhole(disk, DEFAULT_PORTS_NAME, Buffer.from(`${choice}\n`)).catch((error) => {
    log.warn('default ports not recorded', { why: messageOf(error) });
  });
  return choice;
}

/** A damaged file must not open a port. */
function parseChoice(content: Buffer): DefaultPorts {
  return content.toString().trim() === 'open' ? 'open' : 'closed';
}
