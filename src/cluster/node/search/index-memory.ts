// Sums up the memory of the indexes of a node, and compares it with their two limits: a share of
// --memory, and a share of the JavaScript heap.

import { printable } from '../../../base/byte-text.ts';
import { KvorumError } from '../../../base/errors.ts';
import { formatByteSize } from '../../../base/size-text.ts';
import type { HeldIndex } from './held-index.ts';
import type { SearchDependencies } from './search-context.ts';

/** Below this size, no map of an index can reach the limit of V8, which is 2^24 entries. */
const HEAP_BYTES_MAX = 2.5e9;
/**
 * The heap governor allows this much garbage for each live byte of a large heap, and writes to the
 * documents produce that garbage. It counts against --memory, but not against the indexes' share.
 */
const OLD_GARBAGE_SHARE = 1 / 3;

interface Usage {
  memoryBytes: number;
  heapBytes: number;
}

export class IndexMemory {
  readonly #dependencies: SearchDependencies;
  readonly #heapBytesMax: number;
  /** What the total includes of each index. */
  readonly #counted = new Map<HeldIndex, Usage>();
  readonly #total: Usage = { memoryBytes: 0, heapBytes: 0 };

  constructor(dependencies: SearchDependencies, heapBytesMax = HEAP_BYTES_MAX) {
    this.#dependencies = dependencies;
    this.#heapBytesMax = Math.min(HEAP_BYTES_MAX, heapBytesMax);
  }

  get bytesMax(): number {
    return this.#dependencies.engine.memory.searchBytesMax;
  }

  /** The used share of the tighter limit. */
  get usedShare(): number {
    const { heapBytes, memoryBytes } = this.#total;
    return Math.max(memoryBytes / this.bytesMax, heapBytes / this.#heapBytesMax);
  }

  add(index: HeldIndex): void {
    this.#counted.set(index, { memoryBytes: 0, heapBytes: 0 });
  }

  update(index: HeldIndex): void {
    this.#count(index, index.documents);
  }

  remove(index: HeldIndex): void {
    this.#count(index, { memoryBytes: 0, heapBytes: 0 });
    this.#counted.delete(index);
  }

  /** Returns the error of an index that is given up because a limit is exceeded. */
  describeOverflow({ definition }: HeldIndex): KvorumError {
    const { map } = this.#dependencies;
    const { limit, remedy } = this.#describeLimit();
    const name = printable(Buffer.from(definition.name, 'latin1'));
    const why =
      `the index ${name} does not fit into node ${map.nameOf(map.self)}, ` +
      `whose indexes may take ${limit}`;
    const fix = `${remedy}, index fewer keys or fields, or drop an index.`;
    return new KvorumError('OUT_OF_MEMORY', why, fix);
  }

  #describeLimit(): { readonly limit: string; readonly remedy: string } {
    if (this.#total.memoryBytes > this.bytesMax) {
      const limit = `${formatByteSize(this.bytesMax)}, a third of --memory`;
      return { limit, remedy: 'Raise --memory' };
    }
    const mayGrow = this.#heapBytesMax < HEAP_BYTES_MAX;
    return {
      limit: `${formatByteSize(this.#heapBytesMax)} of the JavaScript heap`,
      remedy: mayGrow ? 'Raise --max-old-space-size in NODE_OPTIONS' : 'Delete keys',
    };
  }

  #count(index: HeldIndex, { memoryBytes, heapBytes }: Readonly<Usage>): void {
    const counted = this.#counted.get(index);
    if (counted === undefined) return;
    this.#total.memoryBytes += memoryBytes - counted.memoryBytes;
    this.#total.heapBytes += heapBytes - counted.heapBytes;
    counted.memoryBytes = memoryBytes;
    counted.heapBytes = heapBytes;
    const garbageBytes = Math.floor(OLD_GARBAGE_SHARE * this.#total.heapBytes);
    this.#dependencies.engine.memory.setSearchUsage(this.#total.memoryBytes + garbageBytes);
  }
}
