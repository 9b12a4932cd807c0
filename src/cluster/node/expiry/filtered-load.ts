// A node's background jobs for a load (keyspace/load/). "load" turns a batch into records, and
// "build" is the engine's job that writes them into a table, with the rules for objects.

import { asBuffer } from '../../../base/bytes.ts';
import type { JobBody } from '../../../base/host/host.ts';
import {
  ContentsCounter,
  mergeWithAbsent,
} from '../../../dynamo/replication/transfer/table-contents.ts';
import { type BuildJob, buildIncomingTable } from '../../../parts/storage/transfer/transfer-job.ts';
import { type BuildOrder, buildBatch } from '../../keyspace/load/batch-builder.ts';
import type { LoadRules } from '../../keyspace/load/load-replica.ts';
import { stampRecords } from '../../keyspace/load/load-stamp.ts';
import { OBJECT_FILTER } from './object-filter.ts';

export const runJob: JobBody = async (disk, request, pace) => {
  const job = request as BuildOrder | BuildJob;
  if ('batch' in job) return await buildBatch(job, pace);
  const rules = job.rules as LoadRules;
  const select = mergeWithAbsent(rules);
  const counter = new ContentsCounter(rules);
  function* listEntries() {
    for (const [key, stamped] of stampRecords(asBuffer(rules.records), rules)) {
      const object = select(key, stamped);
      if (object === undefined) continue;
      counter.add(key, object, false);
      yield [key, object] as const;
    }
  }
  const source = { filter: OBJECT_FILTER, entries: listEntries() };
  return (await buildIncomingTable(disk, job, pace, source)) ? counter.contents : undefined;
};
