// Multiplies the 16-bit codes of a query with rows of 8-bit codes, using the vector instructions of
// WebAssembly.
//
//   row      place i8 │ 3 unused bytes │ product i32 │ scale f64 │ error f64 │ constant f64 │
//            codes i8 … │ padding
//   memory   the codes of the query i16 … │ rows …
//
// An index keeps its rows in ordinary buffers, and a query copies them through the one small memory
// of the process. The copy costs little more than the read that is needed anyway, and it leaves the
// rows in the processor's cache. So an index reserves no address space, may exceed the 4 GB of a
// WebAssembly memory, and returns its memory through the garbage collector.

import {
  I32_ADD,
  I32_NE,
  I32X4_ADD,
  I32X4_DOT_I16X8,
  I32X4_SPLAT,
  type Instruction,
  i32Const,
  i32Store,
  i32x4ExtractLane,
  localGet,
  localSet,
  localTee,
  repeatWhile,
  startModule,
  TYPES,
  v128Load,
  v128Load8x8,
} from '../../../base/webassembly/assembler.ts';
import { DIMENSIONS_MAX } from '../schema-field.ts';

/** The offsets in a row, which vector-codes.ts explains. Only the copy of a row has a product. */
export const ROW = { place: 0, product: 4, scale: 8, error: 16, constant: 24, codes: 32 } as const;
/** One turn of the loop multiplies four groups of eight codes. */
const GROUP_OFFSETS = [0, 8, 16, 24];
const TURN_CODES = 32;
const ROWS_START = Int16Array.BYTES_PER_ELEMENT * DIMENSIONS_MAX;
/** One call takes rows of this size, which is more than the longest row. */
export const PART_BYTES_MAX = 64 * 1024;

export function countRowBytes(dimensions: number): number {
  return ROW.codes + Math.ceil(dimensions / TURN_CODES) * TURN_CODES;
}

/**
 * Returns a copy of the rows with their products, which is valid until the next call. The query has
 * a code for each code and each byte of padding in a row, and there is at least one row.
 */
export type CodeMultiplier = (query: Int16Array, rows: Int8Array) => DataView;

let started: { readonly multiplier: CodeMultiplier | undefined } | undefined;

/** Returns undefined if this process cannot run WebAssembly. */
export function getCodeMultiplier(): CodeMultiplier | undefined {
  started ??= { multiplier: startCodeMultiplier() };
  return started.multiplier;
}

function startCodeMultiplier(): CodeMultiplier | undefined {
  const module = startModule({
    memoryBytes: ROWS_START + PART_BYTES_MAX,
    parameterCount: 3,
    locals: [TYPES.i32, TYPES.i32, TYPES.v128],
    body: [assembleLoop()],
  });
  if (module === undefined) return undefined;
  const { memory, run } = module;
  const queryCopy = new Int16Array(memory);
  const rowsCopy = new Int8Array(memory, ROWS_START);
  const view = new DataView(memory, ROWS_START);
  return (query, rows) => {
    queryCopy.set(query);
    rowsCopy.set(rows);
    run(ROWS_START, ROWS_START + rows.length, query.byteLength);
    return view;
  };
}

function assembleLoop(): Instruction {
  const row = 0;
  const rowsEnd = 1;
  const queryEnd = 2;
  const codesAt = 3;
  const queryAt = 4;
  const sums = 5;
  const advance = (local: number, bytes: number) => [localGet(local), i32Const(bytes), I32_ADD];
  const multiplyRow = repeatWhile([
    localGet(sums),
    ...GROUP_OFFSETS.flatMap((offset) => [
      localGet(codesAt),
      v128Load8x8(offset),
      localGet(queryAt),
      v128Load(2 * offset),
      I32X4_DOT_I16X8,
    ]),
    ...GROUP_OFFSETS.map(() => I32X4_ADD),
    localSet(sums),
    ...advance(codesAt, TURN_CODES),
    localSet(codesAt),
    ...advance(queryAt, 2 * TURN_CODES),
    localTee(queryAt),
    localGet(queryEnd),
    I32_NE,
  ]);
  return repeatWhile([
    ...advance(row, ROW.codes),
    localSet(codesAt),
    i32Const(0),
    localTee(queryAt),
    I32X4_SPLAT,
    localSet(sums),
    multiplyRow,
    localGet(row),
    i32Const(0),
    ...[0, 1, 2, 3].flatMap((lane) => [localGet(sums), i32x4ExtractLane(lane), I32_ADD]),
    i32Store(ROW.product),
    localGet(codesAt),
    localTee(row),
    localGet(rowsEnd),
    I32_NE,
  ]);
}
