// Maps a table and a block to an address in the block cache. Its size follows the number of cached
// blocks, and not the size of the tables. It is a hash table with linear probing in one typed
// array, so it creates no work for the garbage collector.

const TABLE = 0;
const BLOCK = 1;
const ADDRESS = 2;
const CELL_WORDS = 3;
const CELLS_MIN = 64;

export class BlockAddresses {
  /** A cell with the address 0 is empty. At most half of the cells are in use. */
  #words = new Uint32Array(CELLS_MIN * CELL_WORDS);
  #mask = CELLS_MIN - 1;
  #count = 0;

  /** Returns 0 if the block has no address. */
  get(table: number, block: number): number {
    return this.#words[this.#find(table, block) * CELL_WORDS + ADDRESS] as number;
  }

  set(table: number, block: number, address: number): void {
    const words = this.#words;
    const at = this.#find(table, block) * CELL_WORDS;
    if (words[at + ADDRESS] === 0) this.#count += 1;
    words[at + TABLE] = table;
    words[at + BLOCK] = block;
    words[at + ADDRESS] = address;
    if (2 * this.#count > this.#mask) this.#grow();
  }

  /**
   * The block must have an address. Closes the gap that it leaves, because linear probing stops at
   * an empty cell.
   */
  delete(table: number, block: number): void {
    const words = this.#words;
    const mask = this.#mask;
    let hole = this.#find(table, block);
    for (let cell = (hole + 1) & mask; ; cell = (cell + 1) & mask) {
      const at = cell * CELL_WORDS;
      if (words[at + ADDRESS] === 0) break;
      const home = this.#homeOf(words[at + TABLE] as number, words[at + BLOCK] as number);
      if (((cell - home) & mask) < ((cell - hole) & mask)) continue;
      for (let word = 0; word < CELL_WORDS; word++) {
        words[hole * CELL_WORDS + word] = words[at + word] as number;
      }
      hole = cell;
    }
    words[hole * CELL_WORDS + ADDRESS] = 0;
    this.#count -= 1;
  }

  /** Returns the cell of the block, or the empty cell in which it belongs. */
  #find(table: number, block: number): number {
    const words = this.#words;
    for (let cell = this.#homeOf(table, block); ; cell = (cell + 1) & this.#mask) {
      const at = cell * CELL_WORDS;
      if (words[at + ADDRESS] === 0) return cell;
      if (words[at + BLOCK] === block && words[at + TABLE] === table) return cell;
    }
  }

  #homeOf(table: number, block: number): number {
    const mixed = Math.imul(block ^ Math.imul(table, 0x85ebca6b), 0x9e3779b1);
    return (mixed ^ (mixed >>> 15)) & this.#mask;
  }

  #grow(): void {
    const before = this.#words;
    this.#words = new Uint32Array(2 * before.length);
    this.#mask = 2 * this.#mask + 1;
    this.#count = 0;
    for (let at = 0; at < before.length; at += CELL_WORDS) {
      const address = before[at + ADDRESS] as number;
      if (address !== 0)
        this.set(before[at + TABLE] as number, before[at + BLOCK] as number, address);
    }
  }
}
