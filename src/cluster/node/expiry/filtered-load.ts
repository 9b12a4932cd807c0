// A node's background jobs for a load (keyspace/bulk-load/). "load" turns a batch into records, and
// "build" is the engine's job that writes them into a table, with the rules for objects.

import { asBuffer, ByteSpan } from '../../../base/bytes.ts';
import type { JobBody } from '../../../base/host/host.ts';
import {
  ContentsCounter,
  mergeWithAbsent,
} from '../../../dynamo/replication/transfer/table-contents.ts';
import { type BuildJob, buildIncomingTable } from '../../../parts/storage/transfer/transfer-job.ts';
import { type BuildOrder, buildBatch } from '../../keyspace/bulk-load/batch-builder.ts';
import type { LoadRules } from '../../keyspace/bulk-load/load-replica.ts';
import { RecordStamper } from '../../keyspace/bulk-load/load-stamp.ts';
import { OBJECT_FILTER } from './object-filter.ts';

export const runJob: JobBody = async (disk, request, pace) => {
  const job = request as BuildOrder | BuildJob;
  if ('batch' in job) return await buildBatch(job, pace);
  const rules = job.rules as LoadRules;
  const select = mergeWithAbsent(rules);
  const counter = new ContentsCounter(rules);
  const stamper = new RecordStamper(asBuffer(rules.records), rules);
  const object = new ByteSpan();
  const readEntry = () => {
    while (stamper.next()) {
      const { key } = stamper;
      object.pointAt(stamper.object);
      if (!select(key, object)) continue;
      const value = object.view();
      counter.add(key, value, false);
      return { key, value };
    }
    return undefined;
  };
  const source = { filter: OBJECT_FILTER, readEntry };
  return (await buildIncomingTable(disk, job, pace, source)) ? counter.contents : undefined;
};
