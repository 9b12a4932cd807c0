// A disk and a network that exist only in memory, for the nodes of a rehearsal. They need no file,
// port or descriptor, so they work on a full disk, and nothing outside the process can reach them.

import { setImmediate as nextTick } from 'node:timers/promises';
import { KvorumError } from '../../../base/errors.ts';
import type {
  Disk,
  DiskFile,
  DiskLock,
  DiskSpace,
  Endpoint,
  Network,
  ReadListener,
  Receiver,
} from '../../../base/host/host.ts';
import type { Address } from '../../../base/ids.ts';

/** The engine derives its limits from the size of its disk, so this is an ordinary size. */
const SPACE: DiskSpace = { freeBytes: 2 ** 36, totalBytes: 2 ** 36 };

/** Like a real disk, this one responds only after the event loop has handled other input. */
export class MemoryDisk implements Disk {
  readonly #files = new Map<string, MemoryFile>();

  async create(name: string): Promise<DiskFile> {
    if (this.#files.has(name)) throw fileError(name, 'exists already');
    const file = new MemoryFile(name);
    this.#files.set(name, file);
    return file;
  }

  async open(name: string): Promise<DiskFile> {
    return this.#find(name);
  }

  async list(): Promise<string[]> {
    return [...this.#files.keys()].sort();
  }

  async rename(from: string, to: string): Promise<void> {
    const file = this.#find(from);
    this.#files.delete(from);
    this.#files.set(to, file);
    file.name = to;
  }

  async remove(name: string): Promise<void> {
    this.#files.delete(this.#find(name).name);
  }

  syncDirectory(): Promise<void> {
    return nextTick();
  }

  async space(): Promise<DiskSpace> {
    return SPACE;
  }

  async lock(): Promise<DiskLock> {
    return { release: nextTick, [Symbol.asyncDispose]: nextTick };
  }

  #find(name: string): MemoryFile {
    const file = this.#files.get(name);
    if (file === undefined) throw fileError(name, 'does not exist');
    return file;
  }
}

class MemoryFile implements DiskFile {
  name: string;
  #bytes = Buffer.alloc(0);
  #size = 0;

  constructor(name: string) {
    this.name = name;
  }

  size(): number {
    return this.#size;
  }

  append(bytes: Buffer): Promise<void> {
    return this.writeThrough(bytes, this.#size);
  }

  async read(offset: number, length: number): Promise<Buffer> {
    return Buffer.from(this.#view(offset, length));
  }

  readNow(into: Buffer, offset: number): number {
    return this.readBlocking(into, offset);
  }

  readBlocking(into: Buffer, offset: number): number {
    return this.#view(offset, into.length).copy(into);
  }

  readLater(offset: number, length: number, listener: ReadListener): void {
    void this.read(offset, length).then(listener);
  }

  sync(): Promise<void> {
    return nextTick();
  }

  writeThrough(bytes: Buffer, offset: number): Promise<void> {
    const end = offset + bytes.length;
    if (end > this.#bytes.length) {
      const larger = Buffer.alloc(2 * end);
      this.#bytes.copy(larger, 0, 0, this.#size);
      this.#bytes = larger;
    }
    bytes.copy(this.#bytes, offset);
    this.#size = Math.max(this.#size, end);
    return nextTick();
  }

  async truncate(length: number): Promise<void> {
    this.#size = Math.min(this.#size, length);
  }

  close(): Promise<void> {
    return nextTick();
  }

  #view(offset: number, length: number): Buffer {
    return this.#bytes.subarray(offset, Math.min(offset + length, this.#size));
  }
}

/** Returns a network that delivers each frame in the next tick, if its receiver is open. */
export function memoryNetwork(): Network {
  const receivers = new Map<Address, Receiver>();
  return {
    async open(address, receiver): Promise<Endpoint> {
      const sender = { address, machine: 'memory' };
      const deliver = (to: Address, frame: Buffer) => {
        const other = receivers.get(to);
        if (other !== undefined) other.onFrame(frame, sender);
        else receivers.get(address)?.onLost(to);
      };
      receivers.set(address, receiver);
      return {
        address,
        send: (to, frame) => void setImmediate(deliver, to, Buffer.from(frame)),
        connect: () => undefined,
        reconnect: () => false,
        close: async () => void receivers.delete(address),
      };
    },
  };
}

function fileError(name: string, what: string): KvorumError {
  return new KvorumError('IO_ERROR', `${name} ${what} in memory`, 'Report this as a bug.');
}
