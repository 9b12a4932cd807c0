import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { TestValues } from '../../../../test/support/storage/test-values.ts';
import { silentLog } from '../../../base/host/node-log.ts';
import { OpenFiles } from '../files/open-files.ts';
import { DamageFindings } from '../health/damage-findings.ts';
import { valuesName } from './value-file.ts';
import { ValueFiles } from './value-files.ts';

const MISSING = 3;
const KNOWN = {
  isThere: (name: string) => name !== valuesName(MISSING),
  sizes: new Map([
    [1, 1_000],
    [2, 20_000],
  ]),
};

function usesOf(...files: number[]) {
  return files.map((file) => ({ file, values: 1, bytes: 100 }));
}

function createFiles(): ValueFiles {
  const { disk } = new TestValues();
  const findings = new DamageFindings(silentLog);
  return new ValueFiles({ disk, log: silentLog }, findings, new OpenFiles(disk, 1));
}

test('the size and the damage of value files follow the tables that refer to them', async () => {
  const files = createFiles();
  const describe = () => [files.bytes, files.isDamaged, files.damagedNumbers];
  await files.hold(usesOf(1, 2), KNOWN);
  await files.hold(usesOf(2, MISSING), KNOWN);
  deepEqual(describe(), [21_000, true, [MISSING]]);
  await files.release(usesOf(2, MISSING), false);
  deepEqual(describe(), [21_000, false, []]);
  files.quarantine(2, { why: 'a checksum is wrong', foundBy: 'scrub' });
  deepEqual(describe(), [21_000, true, [2]]);
  await files.release(usesOf(2), false);
  files.quarantine(2, { why: 'a checksum is wrong', foundBy: 'read' });
  deepEqual(describe(), [1_000, false, []]);
});

test('the size and the damage, which each read may ask for, take no pass over files', async (t) => {
  const files = createFiles();
  await files.hold(usesOf(1, 2), KNOWN);
  const passes = t.mock.method(Map.prototype, 'values').mock;
  const totals = [files.bytes, files.isDamaged];
  equal(passes.callCount(), 0);
  deepEqual(totals, [21_000, false]);
});
