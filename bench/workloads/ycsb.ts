// The core workloads of YCSB. A record is one string value, so an update replaces the whole record.
// Workload E is missing because it scans key ranges, which a hash-partitioned store does not offer.

import type { Workload } from '../load/request.ts';
import { latest, type Random, scrambledZipfian } from './distributions.ts';
import type { Records } from './records.ts';

export const YCSB_NAMES = ['a', 'b', 'c', 'd', 'f'] as const;

export type YcsbName = (typeof YCSB_NAMES)[number];

export function ycsbWorkload(name: YcsbName, records: Records, random: Random): Workload {
  const popular = () => scrambledZipfian(records.initialCount, random);
  const read = () => records.read(popular());
  const update = () => records.write(popular());
  const readLatest = () => records.read(latest(records.count, random));
  const readModifyWrite = () => {
    const id = popular();
    return records.read(id, () => records.write(id));
  };
  const workloads: Record<YcsbName, Workload> = {
    a: () => (random() < 0.5 ? read() : update()),
    b: () => (random() < 0.95 ? read() : update()),
    c: read,
    d: () => (random() < 0.95 ? readLatest() : records.insert()),
    f: () => (random() < 0.5 ? read() : readModifyWrite()),
  };
  return workloads[name];
}
