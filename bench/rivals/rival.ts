// The interface of a storage engine for the benchmark, so that all engines do the same work. Each
// is used as its documentation recommends: single operations through its fastest call, its best
// number of promises in flight, and defaults for everything else.

export interface Rival {
  readonly name: string;
  /** A remark that is printed with the engine's results; may be empty. */
  readonly remark: string;
  /** Number of promises in flight that gave the highest rate. */
  readonly writesInFlight: number;
  readonly canSync: boolean;
  open(directory: string, options: OpenOptions): Promise<Store>;
}

export interface OpenOptions {
  /** Size of the engine's block cache, if it has one. All engines use the page cache as well. */
  readonly cacheBytes: number;
  /** Size of the engine's memtable, if it has one. */
  readonly memtableBytes: number;
  /** Whether every write must be on disk before its promise resolves. */
  readonly isSynced: boolean;
}

export interface KeyValue {
  readonly key: Buffer;
  readonly value: Buffer;
}

/** Memory in addition to keys and values, and the number of entries. */
export interface MemoryFigures {
  /** Memory of memtables, including keys and values. */
  readonly memtableBytes: number;
  readonly memtableEntries: number;
  /** Memory of filters and indexes. */
  readonly tableBytes: number;
  readonly tableEntries: number;
}

export interface Store {
  /** Writes one key. Returns a promise if the caller must wait for the engine. */
  put(key: Buffer, value: Buffer): Promise<unknown> | undefined;
  /** Writes many keys in one call, if the engine supports batches. */
  putMany(puts: readonly KeyValue[]): Promise<unknown> | undefined;
  get(key: Buffer): Uint8Array | null | undefined | Promise<Uint8Array | null | undefined>;
  /**
   * Reads everything in key order, yields after every thousand entries, and returns the number of
   * entries.
   */
  scan(): Promise<number>;
  /** Resolves when all writes are synced (with `isSynced`) or at least in the log. */
  flush(): Promise<unknown>;
  close(): Promise<unknown>;
  /** Returns the memory statistics that the engine reports, if any. */
  memory?(): MemoryFigures;
}

/** Yields to the event loop during a synchronous scan, as a server must. */
export function yieldToEventLoop(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
