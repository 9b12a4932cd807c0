// A backup store in memory. It needs no real time, so it works inside a simulation.

import {
  type BackupStore,
  corruptionError,
  type StoreWriter,
} from '../../src/tools/admin/backup/backup-store.ts';

export class MemoryStore implements BackupStore, StoreWriter {
  readonly location = 'memory';
  readonly #files = new Map<string, Buffer>();
  readonly #pins = new Set<{ readonly backupNumber: number }>();

  async *list() {
    for (const name of this.#files.keys()) yield { name };
  }

  async sizeOf(name: string): Promise<number> {
    return this.#require(name).length;
  }

  async read(name: string, offset: number, length: number): Promise<Buffer> {
    return this.#require(name).subarray(offset, offset + length);
  }

  async lock(): Promise<StoreWriter> {
    return this;
  }

  async pin(backupNumber: number) {
    const pin = { backupNumber };
    this.#pins.add(pin);
    return { release: async () => void this.#pins.delete(pin) };
  }

  async listPinned(): Promise<number[]> {
    return Array.from(this.#pins, ({ backupNumber }) => backupNumber);
  }

  async create(name: string) {
    const chunks: Buffer[] = [];
    return {
      append: async (bytes: Buffer) => void chunks.push(Buffer.from(bytes)),
      commit: async () => void this.#files.set(name, Buffer.concat(chunks)),
      abandon: async () => undefined,
    };
  }

  async remove(names: readonly string[]): Promise<void> {
    for (const name of names) this.#files.delete(name);
  }

  async release(): Promise<void> {}

  #require(name: string): Buffer {
    const bytes = this.#files.get(name);
    if (bytes === undefined) throw corruptionError(name, 'it is missing');
    return bytes;
  }
}
