// A node's background compaction job: the engine's compaction with the expiry filter for objects.

import type { JobBody } from '../../../base/host/host.ts';
import { runJob as compact } from '../../../parts/storage/compaction/compaction-job.ts';
import { OBJECT_FILTER } from './object-filter.ts';

export const runJob: JobBody = (disk, request, pace) => compact(disk, request, pace, OBJECT_FILTER);
