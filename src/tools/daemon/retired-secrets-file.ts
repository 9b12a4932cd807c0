// The file `retired-secrets` in the data directory has the SHA-256 fingerprint of each cluster
// secret that a rotation has retired (host/network/cluster-secrets.ts), one per line.

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { messageOf } from '../../base/errors.ts';
import { openNodeDisk } from '../../base/host/disk/node-disk.ts';
import type { Log } from '../../base/host/host.ts';
import type { RetiredSecrets } from '../../base/host/network/cluster-secrets.ts';
import { replaceWhole } from '../../parts/storage/files/whole-file.ts';

export const RETIRED_SECRETS_NAME = 'retired-secrets';

/** Opens the file of retired secrets. Never rejects, because a node works without this file. */
export async function openRetiredSecrets(directory: string, log: Log): Promise<RetiredSecrets> {
  const text = await readFile(join(directory, RETIRED_SECRETS_NAME), 'latin1').catch(() => '');
  return {
    atStart: text.match(/^[0-9a-f]{64}$/gm) ?? [],
    async save(fingerprints) {
      const bytes = Buffer.from(fingerprints.map((each) => `${each}\n`).join(''));
      try {
        await replaceWhole(await openNodeDisk(directory), RETIRED_SECRETS_NAME, bytes);
      } catch (error) {
        log.warn('retired secrets not recorded', { why: messageOf(error) });
      }
    },
  };
}
