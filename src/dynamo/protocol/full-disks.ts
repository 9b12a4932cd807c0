// The refusal of a write by its coordinator or leader, because too many replicas reject writes.

import { KvorumError } from '../../base/errors.ts';

export const DISK_FULL = new KvorumError(
  'DISK_FULL',
  'too few replicas of the key have free disk space and a working disk',
  'Nothing was written. Delete keys, or give the nodes more disk space; "kvorum status" shows ' +
    'the state of each disk.',
);
