// The interface of a storage engine for the benchmark, so that all engines do the same work. Each
// is used as its documentation recommends: single operations through its fastest call, its best
// number of promises in flight, and defaults for everything else.

export interface Rival {
  readonly name: string;
  /** Remark for readers of its figures; may be empty. */
  readonly remark: string;
  /** Number of promises in flight that gave the highest rate. */
  readonly writesInFlight: number;
  readonly canSync: boolean;
  open(directory: string, options: OpenOptions): Promise<Store>;
}

export interface OpenOptions {
  /** Size of its block cache, if it has one. All engines use the page cache as well. */
  readonly cacheBytes: number;
  /** Size of its memtable, if it has one. */
  readonly memtableBytes: number;
  /** Every write is on the disk before its promise resolves. */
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
  /** Returns a promise if the engine must be waited for. */
  put(key: Buffer, value: Buffer): Promise<unknown> | undefined;
  /** Many writes in one call, if the engine supports it. */
  putMany(puts: readonly KeyValue[]): Promise<unknown> | undefined;
  get(key: Buffer): Uint8Array | null | undefined | Promise<Uint8Array | null | undefined>;
  /**
   * Reads everything in key order, yields after every thousand entries, and returns the number of
   * entries.
   */
  scan(): Promise<number>;
  /** Resolves when all writes are as durable as `isSynced` asks, or in the log. */
  flush(): Promise<unknown>;
  close(): Promise<unknown>;
  /** The engine's own figures on its memory, if it has any. */
  memory?(): MemoryFigures;
}

/** Yields to the event loop during a synchronous scan, as a server must. */
export function yieldToEventLoop(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
