import { deepEqual, equal, match, rejects } from 'node:assert/strict';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import * as fc from 'fast-check';
import { expectCode, mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { hasCode } from '../../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { readPart, writePart } from '../../../cluster/keyspace/slot-reads/slot-part.ts';
import { DataFiles } from './data-files.ts';
import { DirectoryStore } from './directory-store.ts';
import { checkUnlistedFile, readIndex, SlotFileWriter } from './slot-file.ts';

const NAME = 'slots-000001.kvslots';
const KEYSPACE = 1 as KeyspaceNumber;

async function temporary(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'kvorum-slots-'));
  t.after(() => rm(directory, { recursive: true }));
  return directory;
}

/** Builds a page with the only key of slot 7629: "k" with the value "hi". */
function page(): Buffer {
  const object = Buffer.from('01010501ac02010000000d18c2e2800000026869', 'hex');
  const items = Buffer.concat([
    Buffer.from('1dcd0001', 'hex'),
    Buffer.from([0, 0, 0, object.length]),
    Buffer.from('k'),
    object,
  ]);
  const w = new ByteWriter();
  const digest = { high: 0x01020304, low: 0x05060708 };
  writePart(w, { slot: 7_629 as Slot, after: undefined, isLast: true, keys: 1, digest, items });
  return w.copy();
}

async function writeExampleFile(directory: string) {
  const lock = await new DirectoryStore(directory).lock();
  const writer = await SlotFileWriter.create(lock, NAME);
  await writer.add(KEYSPACE, 'whole', readPart(new ByteReader(page())));
  return await writer.finish().finally(() => lock.release());
}

test('a data file has the bytes of its example, and reads back unchanged', async (t) => {
  const directory = await temporary(t);
  const store = new DirectoryStore(directory);
  const file = await writeExampleFile(directory);
  const bytes = await readFile(join(directory, NAME));
  // In keyspace 1, the key `k` has the value `hi`.
  const expected = `
    4b56424b 00000002
    1dcd 02 01 0102030405060708 0000001d
    1dcd 0001 00000014 6b 01010501ac02010000000d18c2e2800000026869
    3f0e44f302fe5139135025b963ddf60bb520fd90c56e32f6f3dfe48e9cce1d6e
    01 1dcd 0102030405060708 01 08 2d 01
    00000001 0000000f 777e43d8`;
  equal(bytes.toString('hex'), expected.replaceAll(/\s/g, ''));
  const parts = await readIndex(store, NAME);
  deepEqual({ ...(await checkUnlistedFile(store, NAME, parts)), etag: file.etag }, file);
  equal(parts.length, 1);
  const [part] = parts as [(typeof parts)[0]];
  const { keyspace, slot, keys, digest } = part;
  deepEqual([keyspace, slot, keys, digest], [1, 7_629, 1, 0x0102030405060708n]);
  deepEqual(await store.read(NAME, part.offset, part.length), page());
});

test('a damaged file of 0.6.0 gets no release, and loses its tag with a warning', async (t) => {
  const directory = await temporary(t);
  const store = new DirectoryStore(directory);
  const file = await writeExampleFile(directory);
  const lock = await store.lock();
  try {
    const dataFiles = new DataFiles(store, lock);
    const warnings: string[] = [];
    const describe = () => dataFiles.addNeededReleases([file], warnings);
    deepEqual([await describe(), warnings], [[{ ...file, neededRelease: 5 }], []]);
    for (const bytes of [Buffer.alloc(file.bytes, 0xff), Buffer.alloc(0)]) {
      await writeFile(join(directory, NAME), bytes);
      deepEqual(await describe(), [{ ...file, etag: undefined }]);
      match(warnings.pop() ?? '', /slots-000001.kvslots of an earlier backup could not be read/);
    }
  } finally {
    await lock.release();
  }
});

test('any corruption of a data file is reported with the file name', async (t) => {
  const directory = await temporary(t);
  const store = new DirectoryStore(directory);
  await writeExampleFile(directory);
  const intact = await readFile(join(directory, NAME));
  const property = fc.property(mutants([intact]), async (bytes) => {
    await writeFile(join(directory, NAME), bytes);
    try {
      for (const part of await readIndex(store, NAME))
        await store.read(NAME, part.offset, part.length);
    } catch (error) {
      expectCode(error, ['CORRUPTION']);
    }
  });
  await fc.assert(property, { numRuns: 100 });
  await writeFile(join(directory, NAME), intact.subarray(0, 20));
  await rejects(readIndex(store, NAME), (error: Error) => {
    return hasCode(error, 'CORRUPTION') && error.message.startsWith(`${NAME}: `);
  });
});

test('a changed byte is found without a manifest, wherever it is', async (t) => {
  const directory = await temporary(t);
  const store = new DirectoryStore(directory);
  await writeExampleFile(directory);
  const intact = await readFile(join(directory, NAME));
  const check = async () => checkUnlistedFile(store, NAME, await readIndex(store, NAME));
  for (const [offset, byte] of intact.entries()) {
    await writeFile(join(directory, NAME), intact.with(offset, byte ^ 1));
    await rejects(check, { code: 'CORRUPTION' }, `offset ${offset}`);
  }
});
