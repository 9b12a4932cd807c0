import { doesNotThrow, equal, throws } from 'node:assert/strict';
import { test } from 'node:test';
import type { Manifest } from './backup-directory.ts';
import { isOwnBackup, refuseOtherCluster } from './backup-origin.ts';
import type { BackupStore } from './backup-store.ts';
import type { ClusterCopies } from './cluster-copies.ts';

const ORIGINAL = '019a0000-0000-7000-8000-0000aaaaaaaa';
const MOVED = '019a0000-0000-7000-8000-0000bbbbbbbb';
const UNRELATED = '019b0000-0000-7000-8000-0000aaaaaaaa';

test('nodes at new addresses may use a location, but do not own its earlier backups', async () => {
  const manifest = { clusterId: 'id', clusterUuid: ORIGINAL } as Manifest;
  const clusterOf = (clusterUuid: string) => ({ clusterId: 'id', clusterUuid }) as ClusterCopies;
  // The UUIDs decide, so no file is read.
  const store = {} as BackupStore;
  equal(await isOwnBackup(store, manifest, clusterOf(ORIGINAL)), true);
  equal(await isOwnBackup(store, manifest, clusterOf(MOVED)), false);
  doesNotThrow(() => refuseOtherCluster('backups', [manifest], clusterOf(MOVED)));
  throws(() => refuseOtherCluster('backups', [manifest], clusterOf(UNRELATED)), /has backups of/);
});
