// A disk that counts the descriptors and the reads of tables and value files.

import type { Disk, DiskFile } from '../../../src/base/host/host.ts';
import { fileNumberOf } from '../../../src/parts/storage/tables/table-recovery.ts';

export class DiskCounts {
  opened = 0;
  open = 0;
  openMax = 0;
  bytesRead = 0;

  wrap(disk: Disk): Disk {
    const open = async (name: string) => {
      const file = await disk.open(name);
      return fileNumberOf(name) === undefined ? file : this.#count(file);
    };
    return overriding(disk, { open });
  }

  #count(file: DiskFile): DiskFile {
    this.opened += 1;
    this.open += 1;
    this.openMax = Math.max(this.openMax, this.open);
    return overriding<DiskFile>(file, {
      read: (offset, length) => {
        this.bytesRead += length;
        return file.read(offset, length);
      },
      readNow: (into, offset) => {
        const length = file.readNow(into, offset);
        this.bytesRead += length ?? 0;
        return length;
      },
      readLater: (offset, length, listener) => {
        this.bytesRead += length;
        file.readLater(offset, length, listener);
      },
      close: async () => {
        await file.close();
        this.open -= 1;
      },
    });
  }
}

function overriding<T extends object>(target: T, methods: Partial<T>): T {
  return new Proxy(target, {
    get(_, name) {
      const value = methods[name as keyof T] ?? target[name as keyof T];
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
}
