// A node's background flush job: the engine's flush with the expiry filter for objects.

import type { JobBody } from '../../../base/host/host.ts';
import { runJob as flush } from '../../../parts/storage/flush-job.ts';
import { OBJECT_FILTER } from './object-filter.ts';

export const runJob: JobBody = (disk, request, pace) => flush(disk, request, pace, OBJECT_FILTER);
