// Reads the local copies of the keys of one batch. The copies that need the device are loaded
// together (local-data/key-loads.ts), and each is taken when its block arrives.
//
//   peek ──on disk──► queued ──► block ──► large value, if any ──► copy
//                                  └── the disk delivers nothing for a while ──► slow
//
// The batch goes on without a slow read. The commands that need it are refused, so their nodes send
// them again, in order, until it has arrived. A blocked command keeps its place, and is served
// then, before any other command on its keys. A batch that reads such a key again waits for it, so
// that its command ends even if no cache has kept the copy.

import type { Clock } from '../../../base/host/host.ts';
import { DISK_SLOW_MS, KeyLoads } from '../../../dynamo/local-data/key-loads.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { KeySpan } from '../../../parts/storage/engine.ts';
import { type Copy, peekCopy, readCopy } from '../check/local-copies.ts';

/** Maximum number of reads that one batch has in progress. */
const READS_AT_ONCE = 64;
const key = new KeySpan();

export interface WantedKey {
  readonly at: KeyAt;
  readonly name: string;
}

/** The reads that the batches of one leadership have gone on without, by the names of the keys. */
export class SlowReads {
  readonly #clock: Clock;
  readonly #requestMs: number;
  /** Maps each read in progress to the time at which it proved slow, oldest first. */
  readonly #pending = new Map<string, number>();
  /** The reads that have arrived, for as long as their commands may be sent again. */
  readonly #arrived = new Set<string>();
  /** The keys whose blocked commands wait for a read. */
  readonly #unservedKeys = new Set<string>();
  readonly #serve: (keys: readonly string[]) => void;

  /** `serve` has the blocked commands of the keys served before all other commands. */
  constructor(
    { clock, requestMs }: Pick<ReplicationContext, 'clock' | 'requestMs'>,
    serve: (keys: readonly string[]) => void,
  ) {
    this.#serve = serve;
    this.#clock = clock;
    this.#requestMs = requestMs;
  }

  /** The monotonic time since which the oldest read is in progress, or Infinity. */
  get waitingSinceMs(): number {
    if (this.#pending.size === 0) return Number.POSITIVE_INFINITY;
    return this.#pending.values().next().value as number;
  }

  /** Whether a command must wait for the key's read, or behind a blocked command of the key. */
  isPending(name: string): boolean {
    return this.#pending.size > 0 && (this.#pending.has(name) || this.#unservedKeys.has(name));
  }

  isKnown(name: string): boolean {
    return this.#pending.has(name) || this.#arrived.has(name);
  }

  add(name: string, sinceMs: number): void {
    this.#pending.set(name, sinceMs);
  }

  noteArrival(name: string): void {
    this.#pending.delete(name);
    this.#arrived.add(name);
    this.#clock.after(this.#requestMs, () => this.#arrived.delete(name));
    this.#serveAll();
  }

  /** Has the blocked commands of the keys served when the next read arrives. */
  serveLater(keys: Iterable<string>): void {
    for (const name of keys) this.#unservedKeys.add(name);
    if (this.#pending.size === 0) this.#serveAll();
  }

  #serveAll(): void {
    const keys = [...this.#unservedKeys];
    this.#unservedKeys.clear();
    if (keys.length > 0) this.#serve(keys);
  }
}

export interface LoadOptions<Request> {
  /** Undefined for a large transaction, which holds up no other command, and waits for any read. */
  readonly slowReads: SlowReads | undefined;
  onCopy(request: Request, copy: Copy): void;
  /** Called instead of onCopy() for a read that is slow, or for which the batch has no room. */
  onDropped(request: Request): void;
}

export class BatchLoads<Request extends WantedKey> {
  /** The monotonic time since which the batch has waited for the disk without progress. */
  waitingSinceMs = Number.POSITIVE_INFINITY;
  readonly #context: ReplicationContext;
  readonly #options: LoadOptions<Request>;
  #loads: KeyLoads;
  readonly #started = new Set<Request>();
  /** The reads that have not started. Those before `#queuedFrom` are already taken. */
  #queued: Request[] = [];
  #queuedFrom = 0;
  #otherWorkCount = 0;
  #endedCount = 0;
  /** Whether further reads may start. Undefined while nobody waits in finish(). */
  #hasRoom: (() => boolean) | undefined;

  constructor(context: ReplicationContext, options: LoadOptions<Request>) {
    this.#context = context;
    this.#options = options;
    this.#loads = new KeyLoads(context);
  }

  get isPending(): boolean {
    return this.#loads.isPending || this.#queuedFrom < this.#queued.length;
  }

  /** Returns the copy, or `loading` if onCopy() or onDropped() gets the request instead. */
  read(request: Request): Copy | 'loading' {
    const copy = this.#peek(request);
    if (copy !== 'on-disk') return copy;
    if (this.#started.size < READS_AT_ONCE) return this.#start(request);
    this.#queued.push(request);
    return 'loading';
  }

  /** Makes finish() wait for the promise, which must not reject. */
  waitFor(work: Promise<unknown>): void {
    this.#otherWorkCount += 1;
    this.#loads.addWork(work, () => (this.#otherWorkCount -= 1));
  }

  /** Resolves when each request has got its copy or has been dropped. */
  async finish(hasRoom: () => boolean): Promise<void> {
    const { clock } = this.#context;
    this.#hasRoom = hasRoom;
    this.#startQueued();
    this.waitingSinceMs = clock.monotonicMs();
    while (this.#loads.isPending) {
      const endedCount = this.#endedCount;
      const leftMs = this.waitingSinceMs + DISK_SLOW_MS - clock.monotonicMs();
      await this.#loads.whenLoaded(leftMs > 0 ? leftMs : DISK_SLOW_MS);
      if (this.#endedCount === endedCount) this.#dropSlowReads();
    }
    for (const request of this.#queued.splice(0).slice(this.#queuedFrom)) {
      this.#options.onDropped(request);
    }
    this.#queuedFrom = 0;
    this.#hasRoom = undefined;
    this.waitingSinceMs = Number.POSITIVE_INFINITY;
  }

  #peek({ at }: Request): Copy | 'on-disk' {
    return peekCopy(this.#context, at);
  }

  #start(request: Request): Copy | 'loading' {
    const isLoading = this.#loads.add(key.of(request.at), () => {
      if (!this.#end(request)) return;
      const peeked = this.#peek(request);
      this.#deliver(request, peeked === 'on-disk' ? this.#get(request) : peeked);
      this.#startQueued();
    });
    if (!isLoading) return this.#get(request);
    this.#started.add(request);
    return 'loading';
  }

  /** Reads a copy that peeking does not find, because it is large or unreadable. */
  #get(request: Request): Copy | 'loading' {
    const reading = readCopy(this.#context, request.at);
    if (!(reading instanceof Promise)) return reading;
    this.#started.add(request);
    this.#loads.addWork(reading, (copy) => {
      if (!this.#end(request)) return;
      this.#deliver(request, copy);
      this.#startQueued();
    });
    return 'loading';
  }

  /** Ends a read of the device. Returns false if the batch has gone on without it. */
  #end(request: Request): boolean {
    if (!this.#started.delete(request)) {
      this.#options.slowReads?.noteArrival(request.name);
      return false;
    }
    this.#endedCount += 1;
    if (this.#hasRoom !== undefined) this.waitingSinceMs = this.#context.clock.monotonicMs();
    return true;
  }

  #deliver(request: Request, copy: Copy | 'loading'): void {
    if (copy !== 'loading') this.#options.onCopy(request, copy);
  }

  #startQueued(): void {
    while (this.#queuedFrom < this.#queued.length && this.#started.size < READS_AT_ONCE) {
      if (!this.#hasRoom?.()) return;
      const request = this.#queued[this.#queuedFrom++] as Request;
      this.#deliver(request, this.read(request));
    }
  }

  /** Gives up the reads in progress, unless the batch has to wait for any of them. */
  #dropSlowReads(): void {
    const { slowReads } = this.#options;
    if (slowReads === undefined || this.#otherWorkCount > 0 || this.#started.size === 0) return;
    for (const { name } of this.#started) if (slowReads.isKnown(name)) return;
    for (const request of this.#started) {
      slowReads.add(request.name, this.waitingSinceMs);
      this.#options.onDropped(request);
    }
    this.#started.clear();
    this.#loads = new KeyLoads(this.#context);
  }
}
