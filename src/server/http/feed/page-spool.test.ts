import { deepEqual, equal } from 'node:assert/strict';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { openNodeDisk } from '../../../base/host/disk/node-disk.ts';
import { ConnectionBudget } from '../../../base/host/network/connection-budget.ts';
import type { PageNumber } from '../../../parts/datatypes/tree/pages.ts';
import { SpoolSpace } from '../../read-ahead/spool-space.ts';
import { PageSpool } from './page-spool.ts';

const MIB = 1024 * 1024;

test('a closed spool frees its place among the open files', async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-spool-'));
  t.after(() => rm(directory, { recursive: true }));
  const budget = new ConnectionBudget();
  budget.resize(32);
  const space = new SpoolSpace({ readAheadBytesMax: MIB, spoolsBytesMax: MIB }, budget);
  space.disk = await openNodeDisk(directory);
  const page = Buffer.from('beyond the memory');
  for (let count = 0; count <= budget.spoolFilesMax; count++) {
    const spool = new PageSpool(space);
    await spool.add([[1 as PageNumber, Buffer.alloc(2 * MIB)]]);
    await spool.add([[2 as PageNumber, page]]);
    deepEqual(spool.read(2 as PageNumber), page);
    await spool.close();
    await spool.close();
  }
  equal(budget.used, 0);
  equal(space.fileBytes, 0);
});
