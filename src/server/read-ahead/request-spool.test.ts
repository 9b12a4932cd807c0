import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setImmediate as nextTick } from 'node:timers/promises';
import * as fc from 'fast-check';
import { openNodeDisk } from '../../base/host/disk/node-disk.ts';
import { NodeDiskFile } from '../../base/host/disk/node-disk-file.ts';
import { ConnectionBudget } from '../../base/host/network/connection-budget.ts';
import { RequestSpool } from './request-spool.ts';
import { SPOOL_MEMORY_BYTES, type SpoolLimits, SpoolSpace } from './spool-space.ts';

const MIB = 1024 * 1024;

async function openSpool(t: TestContext, limits: Partial<SpoolLimits> = {}) {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-spool-'));
  t.after(() => rm(directory, { recursive: true }));
  const space = new SpoolSpace({
    readAheadBytesMax: 16 * MIB,
    spoolsBytesMax: 32 * MIB,
    ...limits,
  });
  const disk = await openNodeDisk(directory);
  space.disk = disk;
  const failures: string[] = [];
  const spool = new RequestSpool(space, { onChange() {}, onFailure: (why) => failures.push(why) });
  return { disk, failures, space, spool };
}

async function fill(spool: RequestSpool): Promise<Buffer> {
  const chunks: Buffer[] = [];
  while (spool.reachedLimit === undefined) {
    await nextTick();
    if (spool.isFull) continue;
    const chunk = randomBytes(50_000);
    chunks.push(chunk);
    spool.push(chunk);
  }
  return Buffer.concat(chunks);
}

async function drain(spool: RequestSpool): Promise<Buffer> {
  const chunks: Buffer[] = [];
  while (!spool.isEmpty) {
    const chunk = spool.shift();
    if (chunk === undefined) await nextTick();
    else chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

async function waitUntilFree(space: SpoolSpace): Promise<void> {
  while (space.fileBytes !== 0) await nextTick();
  equal(space.memory.bytes, 0);
}

test('bytes leave in order, however pushes, shifts and file operations interleave', async (t) => {
  const { space, spool } = await openSpool(t);
  const steps = fc.constantFrom(1, 900, 40_000, 65_536, 'shift', 'shift', 'shift', 'wait', 'wait');
  const pushed: Buffer[] = [];
  const taken: Buffer[] = [];
  for (const step of await fc.sample(steps, { numRuns: 2_000, seed: 1 })) {
    if (step === 'wait') await nextTick();
    else if (step === 'shift') taken.push(spool.shift() ?? Buffer.alloc(0));
    else {
      const chunk = randomBytes(Number(step));
      pushed.push(chunk);
      spool.push(chunk);
    }
  }
  ok(Buffer.concat([...taken, await drain(spool)]).equals(Buffer.concat(pushed)));
  await waitUntilFree(space);
});

test('a full spool has little memory and no named file, and closing frees it', async (t) => {
  const { disk, space, spool } = await openSpool(t);
  const leftover = await disk.create('request-spool');
  await leftover.close();
  ok((await fill(spool)).length > 16 * MIB);
  ok(space.memory.bytes < MIB);
  deepEqual(await disk.list(), []);
  spool.close();
  await waitUntilFree(space);
});

test('a spool without disk space fills the shared memory, and loses nothing', async (t) => {
  const { space, spool } = await openSpool(t, { spoolsBytesMax: MIB });
  const pushed = await fill(spool);
  match(spool.reachedLimit ?? '', /may use 1048576 bytes of its disk/);
  ok(pushed.length < SPOOL_MEMORY_BYTES + 2 * MIB);
  ok((await drain(spool)).equals(pushed));
  await waitUntilFree(space);
});

test('the spools of one user leave room for those of another user', async (t) => {
  const { space } = await openSpool(t, { spoolsBytesMax: 4 * MIB });
  space.shares.hasSeveralUsers = () => true;
  const open = (user: string) => {
    return new RequestSpool(space, { onChange() {}, onFailure() {}, findUser: () => user });
  };
  const careless = open('careless');
  const pushed = await fill(careless);
  match(careless.reachedLimit ?? '', /this user has taken its share/);
  space.reserve(MIB / 4, 'other');
  space.release(MIB / 4, 'other');
  ok((await drain(careless)).equals(pushed));
  await waitUntilFree(space);
  space.reserve(4 * MIB, 'careless');
});

test('spools open only as many files as the connection budget allows', async (t) => {
  const { disk, space: unlimited } = await openSpool(t);
  const budget = new ConnectionBudget();
  budget.resize(32);
  const space = new SpoolSpace(unlimited.limits, budget);
  space.disk = disk;
  const file = await space.createFile();
  await rejects(space.createFile(), /limit of open files/);
  await space.closeFile(file);
  await space.closeFile(await space.createFile());
  equal(budget.used, 0);
});

test('no bytes follow a part of the file that cannot be read', async (t) => {
  const { failures, space, spool } = await openSpool(t, { readAheadBytesMax: 2 * MIB });
  const pushed = await fill(spool);
  t.mock.method(NodeDiskFile.prototype, 'read', () => Promise.reject(new Error('EIO')));
  const taken = await drain(spool);
  ok(taken.equals(pushed.subarray(0, taken.length)));
  deepEqual(failures, ['EIO']);
  await waitUntilFree(space);
});
