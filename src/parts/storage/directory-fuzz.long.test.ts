// Mutates one file of a small data directory. The engine must then return correct results, reject
// reads with CORRUPTION, or refuse to open and report why. No result may be missing or wrong,
// either immediately or after compactions. If `kvorum doctor` reports no corruption, every read
// must succeed.
//
// One case cannot be detected: if the node was not closed cleanly, a corrupt log tail looks like an
// incomplete batch that was never acknowledged. Only the most recent writes are then missing.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { expectCode, mutants, withFixedChecksum } from '../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../test/support/inputs/test-repeats.ts';
import {
  EVERYTHING,
  put,
  removal,
  scanAll,
  TestServer,
  textAt,
} from '../../../test/support/storage/test-engine.ts';
import { ByteWriter } from '../../base/bytes.ts';
import type { ErrorCode } from '../../base/errors.ts';
import type { Slot } from '../../base/ids.ts';
import { checkDirectory } from './directory-check.ts';
import type { Engine, SlotRange, Written } from './engine.ts';
import { writePiece } from './files/piece.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  batchChecksum,
  SEGMENT_HEADER_BYTES,
  segmentNumberOf,
} from './log/log-format.ts';
import type { EngineOptions } from './open-engine.ts';
import { decodeFooter, encodeFooter, FOOTER_BYTES } from './sstable/sstable-format.ts';
import { tableNumberOf } from './table-entry.ts';

/**
 * About ten writes per memtable, so there are tables at several levels and a few writes in the log.
 * The last values are large.
 */
const TINY: EngineOptions = {
  memtableBytesMax: 900,
  tableBytesTarget: 2_000,
  largeValueBytes: 35,
  verifies: 'all',
};
const WRITES = 133;
const KEYS = 25;
const OPEN_ERRORS: readonly ErrorCode[] = ['CORRUPTION', 'NEWER_FORMAT', 'OLDER_FORMAT'];

const keyOf = (n: number) => `key ${n % KEYS}`;
/** Every second key is in a slot that is dropped twice: early, and by the very last write. */
const slotOf = (n: number) => 7 + ((n % KEYS) % 2);
const DROPPED: SlotRange = { ...EVERYTHING, fromSlot: 8 as Slot };
const DROPS = [60, WRITES];
const textOf = (n: number) => (n % 9 === 5 ? undefined : `${n} `.repeat(10));

interface Base {
  readonly name: string;
  readonly files: ReadonlyMap<string, Buffer>;
  readonly wasClosed: boolean;
}

async function baseOf(wasClosed: boolean): Promise<Base> {
  const server = new TestServer();
  const engine = await server.restart(TINY);
  for (let n = 1; n < WRITES; n++) await server.settle(make(engine, n).durable);
  await server.world.runFor(1_000);
  ok(engine.stats().compactions > 0 && engine.stats().logBytes > 200);
  await server.settle(make(engine, WRITES).durable);
  if (wasClosed) await server.settle(engine.close());
  server.machine.crash();
  const names = server.machine.directory.names();
  const files = new Map(names.map((name) => [name, server.bytesOf(name)]));
  return { name: wasClosed ? 'closed cleanly' : 'not closed', files, wasClosed };
}

function make(engine: Engine, n: number): Written {
  if (DROPS.includes(n)) return engine.drop(DROPPED);
  const [key, slot, text] = [keyOf(n), slotOf(n), textOf(n)];
  return engine.write([text === undefined ? removal(key, slot) : put(key, text, slot)]);
}

/** Returns the value of each key after the first `writes` writes. */
function stateAfter(writes: number): Map<string, string | undefined> {
  const state = new Map<string, string | undefined>();
  for (let n = 0; n < KEYS; n++) state.set(keyOf(n), undefined);
  for (let n = 1; n <= writes; n++) {
    if (!DROPS.includes(n)) state.set(keyOf(n), textOf(n));
    else for (let key = 1; key < KEYS; key += 2) state.set(keyOf(key), undefined);
  }
  return state;
}

/**
 * Reads all keys and returns the readable keys with their values. Every other read must fail with
 * CORRUPTION.
 */
async function readAllKeys(server: TestServer, engine: Engine) {
  const found = new Map<string, string | undefined>();
  for (let n = 0; n < KEYS; n++) {
    try {
      found.set(keyOf(n), await server.settle(textAt(engine, keyOf(n), slotOf(n))));
    } catch (error) {
      expectCode(error, ['CORRUPTION']);
    }
  }
  return found;
}

function isPartOf(found: ReadonlyMap<string, unknown>, state: ReadonlyMap<string, unknown>) {
  return [...found].every(([key, text]) => state.get(key) === text);
}

/**
 * Returns the largest number of writes whose resulting state matches all read results, or undefined
 * if there is none.
 */
function findMatchingWriteCount(
  found: ReadonlyMap<string, unknown>,
  fewest: number,
): number | undefined {
  for (let writes = WRITES; writes >= fewest; writes--) {
    if (isPartOf(found, stateAfter(writes))) return writes;
  }
  return undefined;
}

async function serverWith(files: ReadonlyMap<string, Buffer>): Promise<TestServer> {
  const server = new TestServer();
  for (const [name, bytes] of files) await server.replace(name, bytes);
  return server;
}

async function passesDoctor(server: TestServer): Promise<boolean> {
  server.machine.crash();
  const report = await server.settle(checkDirectory(server.machine.boot()));
  return report.isSound;
}

/** Throws if the engine returns a wrong result when `file` has the content `bytes`. */
async function check(base: Base, file: string, bytes: Buffer): Promise<'refused' | 'opened'> {
  const server = await serverWith(new Map([...base.files, [file, bytes]]));
  const mayBeTorn = segmentNumberOf(file) !== undefined && !base.wasClosed;
  const passedDoctor = await passesDoctor(server);
  let engine: Engine;
  try {
    engine = await server.restart(TINY);
  } catch (error) {
    expectCode(error, OPEN_ERRORS);
    ok(!passedDoctor, `doctor reported no corruption, but opening failed: ${error}`);
    return 'refused';
  }
  const found = await readAllKeys(server, engine);
  const writes = findMatchingWriteCount(found, mayBeTorn ? 0 : WRITES);
  ok(writes !== undefined, `wrong or missing: ${JSON.stringify([...found])}`);
  if (passedDoctor) equal(found.size, KEYS);
  await server.world.runFor(500);
  const later = await readAllKeys(server, engine);
  ok(isPartOf(later, stateAfter(writes)), 'results were wrong after compaction');
  if (found.size === KEYS) {
    const listed = (await server.settle(scanAll(engine))).map(({ key }) => key.toString());
    const living = [...stateAfter(writes)].filter(([, text]) => text !== undefined);
    deepEqual(listed.sort(), living.map(([key]) => key).sort());
  }
  return 'opened';
}

/**
 * Mutates a file and recomputes its checksums, as if a bug had written it. The correct results are
 * then unknown, so every operation only has to finish with a result or an error.
 */
function sealedMutant(name: string, original: Buffer): fc.Arbitrary<Buffer> {
  const number = segmentNumberOf(name);
  if (number !== undefined) return sealedSegment(number, original);
  const table = tableNumberOf(name);
  if (table !== undefined) return sealedTable(table, original);
  return mutants([original]).map(withFixedChecksum);
}

/** Mutates the first batch of the log segment and truncates the rest. */
function sealedSegment(number: number, segment: Buffer): fc.Arbitrary<Buffer> {
  const head = segment.subarray(0, SEGMENT_HEADER_BYTES);
  const payloadAt = SEGMENT_HEADER_BYTES + BATCH_HEADER_BYTES;
  const payload = segment.subarray(payloadAt, payloadAt + segment.readUInt32BE(payloadAt - 4));
  return mutants([payload]).map((mutant) => {
    const batch = Buffer.concat([Buffer.alloc(BATCH_HEADER_BYTES), mutant]);
    batch.writeUInt32BE(BATCH_MAGIC, 0);
    batch.writeUInt32BE(mutant.length, 8);
    batch.writeUInt32BE(batchChecksum(batch, number, SEGMENT_HEADER_BYTES), 4);
    return Buffer.concat([head, batch]);
  });
}

/** Mutates the filter, index or properties of the table, and corrects the footer. */
function sealedTable(number: number, table: Buffer): fc.Arbitrary<Buffer> {
  const { blocksBytes, filterBytes, indexBytes, propertiesBytes } = decodeFooter(
    table.subarray(-FOOTER_BYTES),
    number,
    table.length,
  );
  const ends = [0, blocksBytes, filterBytes, indexBytes, propertiesBytes];
  for (let part = 1; part < ends.length; part++) ends[part]! += ends[part - 1]!;
  const parts = ends.slice(1).map((end, part) => table.subarray(ends[part], end));
  return fc.integer({ min: 1, max: 3 }).chain((which) => {
    const payload = parts[which]!.subarray(1, -4);
    return mutants([payload]).map((mutant) => {
      const piece = new ByteWriter();
      writePiece(piece, mutant, { number, offset: ends[which]! }, false);
      const changed = parts.with(which, piece.copy());
      const [blocks, filter, index, properties] = changed.map(({ length }) => length);
      const layout = {
        blocksBytes: blocks!,
        filterBytes: filter!,
        indexBytes: index!,
        propertiesBytes: properties!,
      };
      return Buffer.concat([...changed, encodeFooter(layout, number)]);
    });
  });
}

/**
 * Checks that the engine opens, serves reads and runs for a while, or fails with an expected error.
 */
async function checkSurvives(base: Base, file: string, bytes: Buffer): Promise<void> {
  const server = await serverWith(new Map([...base.files, [file, bytes]]));
  await passesDoctor(server);
  try {
    const engine = await server.restart(TINY);
    await readAllKeys(server, engine);
    await server.world.runFor(200);
    await readAllKeys(server, engine);
    engine.stats();
  } catch (error) {
    expectCode(error, [...OPEN_ERRORS, 'FOREIGN_DIRECTORY']);
  }
}

for (const wasClosed of [true, false]) {
  const base = await baseOf(wasClosed);
  const names = [...base.files.keys()];

  test(`${base.name}: an intact directory opens and reads correctly`, async () => {
    const [name = ''] = names;
    equal(await check(base, name, base.files.get(name) as Buffer), 'opened');
  });

  test(`${base.name}: a mutated file may fail reads, but never gives wrong results`, async () => {
    const counts = { refused: 0, opened: 0 };
    const one = fc.constantFrom(...names).chain((name) => {
      const original = base.files.get(name) as Buffer;
      const others = [...base.files.values()];
      return mutants([original, original, original, ...others]).map((bytes) => ({ name, bytes }));
    });
    const property = fc.property(one, async ({ name, bytes }) => {
      counts[await check(base, name, bytes)] += 1;
    });
    await fc.assert(property, casesOf(150));
    ok(counts.opened > 10 && counts.refused > 10, JSON.stringify(counts));
  });

  test(`${base.name}: wrong bytes with valid checksums yield results or errors`, async () => {
    const one = fc.constantFrom(...names).chain((name) => {
      const sealed = sealedMutant(name, base.files.get(name) as Buffer);
      return sealed.map((bytes) => ({ name, bytes }));
    });
    const property = fc.property(one, ({ name, bytes }) => checkSurvives(base, name, bytes));
    await fc.assert(property, casesOf(100));
  });
}
