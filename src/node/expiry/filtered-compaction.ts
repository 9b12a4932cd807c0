// The background job "compaction" of a node: that of the engine, with the filter for objects.

import type { JobBody } from '../../host/host.ts';
import { runJob as compact } from '../../storage/compaction/compaction-job.ts';
import { OBJECT_FILTER } from './object-filter.ts';

export const runJob: JobBody = (disk, order, pace) => compact(disk, order, pace, OBJECT_FILTER);
