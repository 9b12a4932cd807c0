import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { findDevice } from './file-system-id.ts';

const MOUNT_TABLE = `29 1 259:2 / / rw,relatime shared:1 - ext4 /dev/nvme0n1p2 rw
291 29 0:45 /n1 /srv/n1 rw,relatime - btrfs /dev/sdb rw,subvolid=256,subvol=/n1
292 29 0:45 /n2 /srv/n2 rw,relatime - btrfs /dev/sdb rw,subvolid=257,subvol=/n2
9 29 0:300 / /run rw - tmpfs tmpfs rw
`;

test('the mounts of two subvolumes have the same device', () => {
  equal(findDevice(MOUNT_TABLE, '291'), 45n);
  equal(findDevice(MOUNT_TABLE, '292'), 45n);
});

test('a device has the number that stat() reports, by which release 0.6.0 names it', () => {
  equal(findDevice(MOUNT_TABLE, '29'), 66_306n);
  equal(findDevice(MOUNT_TABLE, '9'), 1_048_620n);
  equal(findDevice(MOUNT_TABLE, '2'), undefined);
});
