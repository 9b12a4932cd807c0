import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../test/support/inputs/test-fuzz.ts';
import type { NodeId } from '../../../base/ids.ts';
import { EXCHANGE_REPORTS, type SentinelReport } from './sentinel-report.ts';

const REPORT: SentinelReport = {
  sender: 'a'.repeat(40) as NodeId,
  isReady: true,
  failoverEpoch: 300,
  ports: { shared: undefined, sentinel: 26_379, replica: 11_001 },
  names: ['cache', 'jobs'],
};

const encodeReport = (report: SentinelReport) => EXCHANGE_REPORTS.encode(report).bytes;
const decodeReport = (bytes: Buffer) => EXCHANGE_REPORTS.decode(bytes);

test('a report survives its encoding', () => {
  deepEqual(decodeReport(encodeReport(REPORT)), REPORT);
});

test('damaged bytes are rejected, or yield a report that can be encoded again', async () => {
  const property = fc.property(mutants([encodeReport(REPORT)]), (bytes) => {
    const report = readOrExpectedError(() => decodeReport(bytes), ['BAD_BYTES']);
    if (report !== undefined) deepEqual(decodeReport(encodeReport(report)), report);
  });
  await fc.assert(property, { numRuns: 2_000 });
});
