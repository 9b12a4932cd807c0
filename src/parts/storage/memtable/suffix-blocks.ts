// Lets the values of a memtable share a large suffix (CommonSuffix in engine-key.ts). The suffix is
// stored once, in a block that has room for a prefix. Each value is a reference into that block, so
// readers find it in one piece.
//
//   block   │ unused │ prefix │ suffix │
//                    └─────────────────┘  the value of the block's owner
//                             └────────┘  the values without a prefix
//
// Invariant: the suffix of a block never changes, and only one key ever writes a prefix into it.

import type { ChangeView } from '../change-view.ts';
import type { CommonSuffix } from '../engine-key.ts';
import { REFERENCE_BYTES, type RecordArena } from './record-arena.ts';

/** The prefix may grow by this much. The version of an object usually has under 100 bytes. */
const SPARE_BYTES = 256;
/** What a new block needs beyond its value: the spare room, a record header and a reference. */
export const BLOCK_OVERHEAD_BYTES = SPARE_BYTES + 16 + REFERENCE_BYTES;

interface Block {
  readonly address: number;
  readonly prefixBytesMax: number;
  readonly suffixBytes: number;
  /** The address of the key that has written a prefix, or 0. */
  owner: number;
}

export interface SuffixPut {
  readonly change: ChangeView;
  readonly suffix: CommonSuffix;
  /** The address of the written key; 0 if the memtable does not have it yet. */
  readonly key: number;
  /** The address of the key whose value is known to end with the suffix, or 0. */
  readonly source: number;
}

export class SuffixBlocks {
  readonly #arena: RecordArena;
  /** Maps the address of a key to the block with whose suffix its newest value ends. */
  readonly #blocks = new Map<number, Block>();

  constructor(arena: RecordArena) {
    this.#arena = arena;
  }

  /** Returns the length of the suffix that a key shares already. */
  sharedBytesOf(key: number): number | undefined {
    return this.#blocks.get(key)?.suffixBytes;
  }

  /** Must be called when a key gets a value without store(). */
  forget(key: number): void {
    if (this.#blocks.size > 0) this.#blocks.delete(key);
  }

  hasBlockFor(put: Omit<SuffixPut, 'change'>): boolean {
    return this.#findBlock(put) !== undefined;
  }

  /** A prefix counts although it is overwritten in place, because it takes space in the log. */
  bytesFor(put: SuffixPut): number {
    const { offset } = put.suffix;
    if (this.hasBlockFor(put)) return offset + REFERENCE_BYTES;
    return offset + suffixOf(put).length + BLOCK_OVERHEAD_BYTES;
  }

  store(put: SuffixPut, sequence: number): void {
    const { change, key, source, suffix } = put;
    const block = this.#findBlock(put) ?? this.#addBlock(put);
    const { address, prefixBytesMax, suffixBytes } = block;
    const from = prefixBytesMax - suffix.offset;
    if (suffix.offset > 0) block.owner = key;
    change.value.view().copy(this.#arena.valueAt(address), from, 0, suffix.offset);
    const length = suffix.offset + suffixBytes;
    this.#arena.setBlockReference(key, { address, from, length }, sequence);
    this.#blocks.set(key, block);
    if (source !== 0 && !this.#blocks.has(source)) this.#blocks.set(source, block);
  }

  #findBlock({ key, source, suffix }: Omit<SuffixPut, 'change'>): Block | undefined {
    const block = this.#blocks.get(source);
    if (block === undefined || block.suffixBytes !== suffix.found?.length) return undefined;
    const isFree = suffix.offset === 0 || block.owner === 0 || block.owner === key;
    return isFree && suffix.offset <= block.prefixBytesMax ? block : undefined;
  }

  #addBlock(put: SuffixPut): Block {
    const bytes = suffixOf(put);
    const prefixBytesMax = put.suffix.offset + SPARE_BYTES;
    const address = this.#arena.addBlock(prefixBytesMax + bytes.length);
    bytes.copy(this.#arena.valueAt(address), prefixBytesMax);
    return { address, prefixBytesMax, suffixBytes: bytes.length, owner: 0 };
  }
}

function suffixOf({ change, suffix }: SuffixPut): Buffer {
  return suffix.found ?? change.value.view().subarray(suffix.offset);
}
