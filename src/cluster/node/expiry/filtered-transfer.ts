// A node's background jobs "send" and "receive": those of the engine, with the rules for objects.

import type { JobBody } from '../../../base/host/host.ts';
import {
  ContentsCounter,
  mergeWithAbsent,
  type ReceiveRules,
  type SendRules,
} from '../../../dynamo/replication/transfer/table-contents.ts';
import {
  type ReceiveJob,
  type SendJob,
  verifyIncomingTable,
  writeOutgoingTable,
} from '../../../parts/storage/transfer/transfer-job.ts';
import { OBJECT_FILTER } from './object-filter.ts';

export const runJob: JobBody = async (disk, request, pace) => {
  const job = request as SendJob | ReceiveJob;
  if ('inputs' in job) {
    const select = mergeWithAbsent(job.rules as SendRules);
    return await writeOutgoingTable(disk, job, pace, { filter: OBJECT_FILTER, select });
  }
  const counter = new ContentsCounter(job.rules as ReceiveRules);
  await verifyIncomingTable(disk, job, pace, counter.add.bind(counter));
  return counter.contents;
};
