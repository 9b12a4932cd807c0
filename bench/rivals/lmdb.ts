// LMDB through lmdb-js, which combines the puts of one event-loop tick into one transaction.
// Its cache is the page cache. Unsynced phases use noSync. Synced phases disable overlappingSync,
// because with it a put resolves before it is on the disk.

import { type Rival, yieldToEventLoop } from './rival.ts';

interface Lmdb {
  put(key: Buffer, value: Buffer): Promise<boolean>;
  get(key: Buffer): Buffer | undefined;
  getRange(options: object): Iterable<unknown>;
  readonly committed: Promise<unknown>;
  close(): Promise<void>;
}

export interface LmdbModule {
  open(options: object): Lmdb;
}

export function lmdb(module: LmdbModule): Rival {
  return {
    name: 'lmdb',
    remark: 'its only cache is the page cache',
    writesInFlight: 8192,
    canSync: true,
    open(directory, { isSynced }) {
      const durability = isSynced ? { overlappingSync: false } : { noSync: true };
      const encodings = { keyEncoding: 'binary', encoding: 'binary' };
      const db = module.open({ path: directory, ...encodings, ...durability });
      return Promise.resolve({
        put: (key, value) => db.put(key, value),
        putMany(puts) {
          let last: Promise<unknown> | undefined;
          for (const { key, value } of puts) last = db.put(key, value);
          return last;
        },
        get: (key) => db.get(key),
        async scan() {
          let count = 0;
          for (const entry of db.getRange({})) {
            if (entry !== undefined) count += 1;
            if (count % 1000 === 0) await yieldToEventLoop();
          }
          return count;
        },
        flush: () => db.committed,
        close: () => db.close(),
      });
    },
  };
}
