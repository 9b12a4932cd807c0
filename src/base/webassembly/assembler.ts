// Assembles and starts a WebAssembly module with one function and a memory of a fixed size.
// JavaScript has no vector instructions, so the few loops that need them are written as lists of
// the instructions below, in the binary format of WebAssembly.
//
// V8 reserves gigabytes of address space for each memory, however small it is. So a process starts
// each module once, and copies its input into that memory.

/** The types of Node.js lack this global. */
declare const WebAssembly: {
  readonly Module: new (bytes: Uint8Array) => object;
  readonly Instance: new (
    module: object,
  ) => {
    readonly exports: {
      readonly run: RunningModule['run'];
      readonly memory: { readonly buffer: ArrayBuffer };
    };
  };
};

export type Instruction = readonly number[];

export const TYPES = { i32: 0x7f, v128: 0x7b } as const;
const PAGE_BYTES = 64 * 1024;
const SECTIONS = { types: 1, functions: 3, memories: 5, exports: 7, code: 10 } as const;
const FUNCTION_TYPE = 0x60;
const EXPORTED_FUNCTION = 0;
const EXPORTED_MEMORY = 2;
const HAS_MAXIMUM = 1;
/** An access to memory promises no alignment. */
const UNALIGNED = 0;

const LOOP = [0x03, 0x40];
const REPEAT_IF = [0x0d, 0];
const END_OF_BLOCK = [0x0b];

export const I32_NE = [0x47];
export const I32_ADD = [0x6a];
export const V128_XOR = [0xfd, 0x51];
export const I32X4_SPLAT = [0xfd, 0x11];
export const I32X4_ADD = [0xfd, 0xae, 0x01];
/** Multiplies eight pairs of 16-bit integers, and adds neighboring products. */
export const I32X4_DOT_I16X8 = [0xfd, 0xba, 0x01];

export const localGet = (local: number) => [0x20, local];
export const localSet = (local: number) => [0x21, local];
export const localTee = (local: number) => [0x22, local];
export const i32Const = (value: number) => [0x41, ...encodeInteger(value)];
export const i32Store = (offset: number) => [0x36, UNALIGNED, ...encodeInteger(offset)];
export const i32x4ExtractLane = (lane: number) => [0xfd, 0x1b, lane];
export const v128Load = (offset: number) => [0xfd, 0x00, UNALIGNED, ...encodeInteger(offset)];
/** Loads eight signed bytes, and widens them to 16 bits. */
export const v128Load8x8 = (offset: number) => [0xfd, 0x01, UNALIGNED, ...encodeInteger(offset)];
export const v128Store = (offset: number) => [0xfd, 0x0b, UNALIGNED, ...encodeInteger(offset)];

/** Repeats the instructions as long as they leave a value other than 0. */
export function repeatWhile(body: readonly Instruction[]): Instruction {
  return [LOOP, ...body, REPEAT_IF, END_OF_BLOCK].flat();
}

export interface ModuleSource {
  readonly memoryBytes: number;
  /** The parameters are 32-bit integers, and the first locals. The function has no result. */
  readonly parameterCount: number;
  /** The types of the further locals. */
  readonly locals: readonly number[];
  readonly body: readonly Instruction[];
}

export interface RunningModule {
  readonly memory: ArrayBuffer;
  readonly run: (...parameters: number[]) => void;
}

/** Returns undefined if this process cannot run WebAssembly, as with --jitless or `ulimit -v`. */
export function startModule(source: ModuleSource): RunningModule | undefined {
  const bytes = assemble(source);
  try {
    const { run, memory } = new WebAssembly.Instance(new WebAssembly.Module(bytes)).exports;
    return { run, memory: memory.buffer };
  } catch {
    return undefined;
  }
}

function assemble({ memoryBytes, parameterCount, locals, body }: ModuleSource): Uint8Array {
  const pages = encodeInteger(Math.ceil(memoryBytes / PAGE_BYTES));
  const parameters = new Array<number>(parameterCount).fill(TYPES.i32);
  const code = [...encodeList(locals.map((type) => [1, type])), ...body.flat(), ...END_OF_BLOCK];
  return Uint8Array.from([
    ...Buffer.from('\0asm\x01\0\0\0'),
    ...encodeSection(SECTIONS.types, [
      [FUNCTION_TYPE, ...encodeList(parameters), ...encodeList([])],
    ]),
    ...encodeSection(SECTIONS.functions, [0]),
    ...encodeSection(SECTIONS.memories, [[HAS_MAXIMUM, ...pages, ...pages]]),
    ...encodeSection(SECTIONS.exports, [
      [...encodeList([...Buffer.from('run')]), EXPORTED_FUNCTION, 0],
      [...encodeList([...Buffer.from('memory')]), EXPORTED_MEMORY, 0],
    ]),
    ...encodeSection(SECTIONS.code, [encodeList(code)]),
  ]);
}

type Items = readonly (number | readonly number[])[];

function encodeSection(id: number, items: Items): number[] {
  return [id, ...encodeList(encodeList(items))];
}

function encodeList(items: Items): number[] {
  return [...encodeInteger(items.length), ...items.flat()];
}

/** Encodes signed LEB128, which is also valid unsigned LEB128 if the value is not negative. */
function encodeInteger(value: number): number[] {
  if (value >= -0x40 && value < 0x40) return [value & 0x7f];
  return [(value & 0x7f) | 0x80, ...encodeInteger(value >> 7)];
}
