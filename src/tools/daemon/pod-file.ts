// The file `pod` in the data directory. Its only line is the UID of the Kubernetes pod in which the
// node has last run.
//
// A StatefulSet keeps the volume of a pod that it removes, and reuses it when it grows again. So a
// node that has left finds its old directory in both cases: if its container restarts, and if its
// cluster is scaled up. Only the second gives it a new pod.

import { messageOf } from '../../base/errors.ts';
import type { Disk, Host } from '../../base/host/host.ts';
import { type Address, splitAddress } from '../../base/ids.ts';
import { readWhole, replaceWhole } from '../../parts/storage/files/whole-file.ts';

export const POD_NAME = 'pod';

const SERVICE_HOST = /\.svc(\.|$)/;

/**
 * Whether the node runs in another pod than before. A manifest may lack POD_UID. Every start then
 * counts as a new pod, because scaling up must work. Rejects with IO_ERROR.
 */
export async function isNewPod(
  disk: Disk,
  advertised: Address,
  uid = process.env.POD_UID,
): Promise<boolean> {
  if (!uid) return SERVICE_HOST.test(splitAddress(advertised).host);
  return (await readWhole(disk, POD_NAME))?.toString().trim() !== uid;
}

/** Call this when the directory has the topology with which the node has started. */
export async function recordPod(
  { disk, log }: Pick<Host, 'disk' | 'log'>,
  uid = process.env.POD_UID,
): Promise<void> {
  if (!uid) return;
  // A node with a full disk still starts, in order to serve reads.
  await replaceWhole(disk, POD_NAME, Buffer.from(`${uid}\n`)).catch((error) => {
    log.warn('pod not recorded', { why: messageOf(error) });
  });
}
