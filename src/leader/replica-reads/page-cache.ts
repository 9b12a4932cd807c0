// The heads and pages of large collections that this node has fetched from their replicas. Without
// them, each level of a tree would cost a round trip. An entry is only a guess, which every read
// confirms, so nothing needs to be invalidated.

/** Enough for the inner pages of a few million elements. */
const GENERATION_BYTES = 2 * 1024 * 1024;
const ENTRY_OVERHEAD_BYTES = 300;

/** An entry that is not used for a whole generation is dropped. */
export class PageCache {
  #young = new Map<string, Buffer>();
  #old = new Map<string, Buffer>();
  #youngBytes = 0;

  get(name: string): Buffer | undefined {
    const young = this.#young.get(name);
    if (young !== undefined) return young;
    const old = this.#old.get(name);
    if (old !== undefined) this.#add(name, old);
    return old;
  }

  /** Copies the object, because a view would keep its whole frame in memory. */
  set(name: string, object: Buffer): void {
    if (this.get(name)?.equals(object)) return;
    const copy = Buffer.allocUnsafeSlow(object.length);
    object.copy(copy);
    this.#add(name, copy);
  }

  delete(name: string): void {
    this.#young.delete(name);
    this.#old.delete(name);
  }

  #add(name: string, object: Buffer): void {
    this.#young.set(name, object);
    this.#youngBytes += name.length + object.length + ENTRY_OVERHEAD_BYTES;
    if (this.#youngBytes < GENERATION_BYTES) return;
    this.#old = this.#young;
    this.#young = new Map();
    this.#youngBytes = 0;
  }
}
