// Helpers for fuzzing binary formats. They mutate valid bytes as faulty disks, networks and unknown
// senders do. Every reader must then return a result or throw a KvorumError with an expected code,
// and must not allocate memory based on an unchecked length.

import { ok } from 'node:assert/strict';
import * as fc from 'fast-check';
import { assert } from '../../../src/base/assert.ts';
import { crc32 } from '../../../src/base/checksum.ts';
import { type ErrorCode, hasCode } from '../../../src/base/errors.ts';

/** Values at which lengths and counts often go wrong, in the encodings of base/bytes.ts. */
const EXTREMES = [
  '00',
  '01',
  '7f',
  '80',
  'ff',
  '0000',
  'ffff',
  '00000000',
  '00000001',
  '7fffffff',
  '80000000',
  'ffffffff',
  'ffffff7f', // a varint of 2^28 - 1
  'ffffffffffffff0f', // a varint of 2^53 - 1
  'ffffffffffffffff7f', // a varint that is too long
].map((hex) => Buffer.from(hex, 'hex'));

type Mutation = (bytes: Buffer) => Buffer;

function at(bytes: Buffer, position: number): number {
  return bytes.length === 0 ? 0 : position % bytes.length;
}

function spliced(bytes: Buffer, from: number, to: number, piece: Uint8Array): Buffer {
  return Buffer.concat([bytes.subarray(0, from), piece, bytes.subarray(to)]);
}

/** Generates one mutation. Inserted pieces may come from `others`. */
function mutation(others: readonly Buffer[]): fc.Arbitrary<Mutation> {
  const position = fc.nat(1 << 20);
  const length = fc.oneof(fc.nat(8), fc.nat(400));
  const flip = fc.tuple(position, fc.nat(7)).map(
    ([where, bit]): Mutation =>
      (bytes) => {
        if (bytes.length === 0) return bytes;
        const copy = Buffer.from(bytes);
        copy[at(bytes, where)] = (copy[at(bytes, where)] as number) ^ (1 << bit);
        return copy;
      },
  );
  const overwrite = fc.tuple(position, fc.constantFrom(...EXTREMES), fc.boolean()).map(
    ([where, extreme, isInserted]): Mutation =>
      (bytes) => {
        const from = at(bytes, where);
        const to = isInserted ? from : Math.min(bytes.length, from + extreme.length);
        return spliced(bytes, from, to, extreme);
      },
  );
  const truncate = position.map(
    (where): Mutation =>
      (bytes) =>
        bytes.subarray(0, at(bytes, where)),
  );
  const remove = fc.tuple(position, length).map(
    ([where, count]): Mutation =>
      (bytes) => {
        const from = at(bytes, where);
        return spliced(bytes, from, Math.min(bytes.length, from + count), Buffer.alloc(0));
      },
  );
  const duplicate = fc.tuple(position, position, length).map(
    ([from, to, count]): Mutation =>
      (bytes) => {
        const piece = bytes.subarray(at(bytes, from), at(bytes, from) + count);
        return spliced(bytes, at(bytes, to), at(bytes, to), piece);
      },
  );
  const splice = fc.tuple(fc.nat(), position, position, length).map(
    ([which, from, to, count]): Mutation =>
      (bytes) => {
        const other = others[which % others.length] as Buffer;
        const piece = other.subarray(at(other, from), at(other, from) + count);
        return spliced(bytes, at(bytes, to), Math.min(bytes.length, at(bytes, to) + count), piece);
      },
  );
  const noise = fc.tuple(position, fc.uint8Array({ maxLength: 40 })).map(
    ([where, piece]): Mutation =>
      (bytes) => {
        const from = at(bytes, where);
        return spliced(bytes, from, Math.min(bytes.length, from + piece.length), piece);
      },
  );
  return fc.oneof(flip, overwrite, truncate, remove, duplicate, splice, noise);
}

/** Generates one of `samples` with one to three mutations, or sometimes random bytes. */
export function mutants(samples: readonly Buffer[]): fc.Arbitrary<Buffer> {
  const changes = fc.array(mutation(samples), { minLength: 1, maxLength: 3 });
  const mutated = fc.tuple(fc.constantFrom(...samples), changes).map(([sample, mutations]) => {
    return mutations.reduce<Buffer>((bytes, mutate) => mutate(bytes), Buffer.from(sample));
  });
  const random = fc.uint8Array({ maxLength: 100 }).map((bytes): Buffer => Buffer.from(bytes));
  return fc.oneof({ arbitrary: mutated, weight: 19 }, { arbitrary: random, weight: 1 });
}

/** Corrects the checksum in the last four bytes, so that a reader gets past it. */
export function withFixedChecksum(bytes: Buffer): Buffer {
  if (bytes.length < 4) return bytes;
  const copy = Buffer.from(bytes);
  copy.writeUInt32BE(crc32(copy.subarray(0, -4)), copy.length - 4);
  return copy;
}

/** Throws unless `error` is a KvorumError with one of these codes. */
export function expectCode(error: unknown, codes: readonly ErrorCode[]): void {
  const isKnown = codes.some((code) => hasCode(error, code));
  ok(isKnown, error instanceof Error ? (error.stack ?? error.message) : String(error));
}

/**
 * Returns the result of `read`, or undefined if it threw one of these codes. Any other error is
 * rethrown.
 */
export function readOrExpectedError<T>(read: () => T, codes: readonly ErrorCode[]): T | undefined {
  try {
    return read();
  } catch (error) {
    expectCode(error, codes);
    return undefined;
  }
}

const ALLOCATORS = ['alloc', 'allocUnsafe', 'allocUnsafeSlow'] as const;
const ARRAYS = ['Uint8Array', 'Uint16Array', 'Uint32Array', 'Float64Array'] as const;

/**
 * From now on, every single allocation above `bytesMax` fails in this process, because it means
 * that a length was trusted before it was checked. `bytesMax` must exceed all regular buffers.
 */
export function refuseLargeAllocations(bytesMax: number): void {
  const check = (what: string, bytes: unknown) => {
    assert(!(Number(bytes) > bytesMax), `${what}(${bytes}) is more than ${bytesMax} bytes`);
  };
  const allocators = Buffer as unknown as Record<string, (...args: unknown[]) => Buffer>;
  for (const name of ALLOCATORS) {
    const allocate = allocators[name] as (...args: unknown[]) => Buffer;
    allocators[name] = (...args) => {
      check(`Buffer.${name}`, args[0]);
      return allocate(...args);
    };
  }
  const globals = globalThis as unknown as Record<string, Uint8ArrayConstructor>;
  for (const name of ARRAYS) {
    globals[name] = new Proxy(globals[name] as Uint8ArrayConstructor, {
      construct(target, args, newTarget) {
        if (typeof args[0] === 'number') check(name, args[0] * target.BYTES_PER_ELEMENT);
        return Reflect.construct(target, args, newTarget);
      },
    });
  }
}
