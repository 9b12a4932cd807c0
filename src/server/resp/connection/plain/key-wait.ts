// The wait of a connection's next command for its key. Meanwhile the connection starts nothing, so
// its requests need no other means to stay in order.
//
//   behind-write ◄──► ready ──► on-disk ──► loading ──► loaded
//                       ▲          │                      │
//                       └──────────┴──── next command ────┘
//
// The keys of the commands behind a write are loaded at the same time as its own key.

import { assert } from '../../../../base/assert.ts';
import type { ByteSpan } from '../../../../base/bytes.ts';
import type { Store } from '../../../../cluster/node/store.ts';
import type { RespServerInfo } from '../../../../redis/server-state/server-state.ts';
import type { Session } from '../../../../redis/sessions/session.ts';
import type { PlainLimits, RespParser } from '../../protocol/resp-parser.ts';

export interface KeyWaitDependencies {
  readonly session: Session;
  readonly store: Store;
  readonly server: RespServerInfo;
  /** Called when the key has been loaded. */
  onProgress(): void;
}

type State =
  | 'ready'
  /** The command waits for a forwarded write of its key, whose batch it cannot join. */
  | 'behind-write'
  /** The store has just declined the command, because its key must be loaded. */
  | 'on-disk'
  | 'loading'
  /** The command has waited for the disk, which it does only once. */
  | 'loaded';

export class KeyWait {
  readonly #dependencies: KeyWaitDependencies;
  #state: State = 'ready';
  /** The number of the awaited write in the state `behind-write`, and otherwise -1. */
  #awaitedWrite = -1;
  /** Number of commands, from the current command on, whose keys have been prefetched. */
  #prefetchedCount = 0;
  /** Whether any of these commands has waited in vain. */
  #isDiskSlow = false;

  constructor(dependencies: KeyWaitDependencies) {
    this.#dependencies = dependencies;
  }

  get isWaiting(): boolean {
    return this.#state === 'loading' || this.#state === 'behind-write';
  }

  awaitWrite(number: number): void {
    assert(!this.isWaiting, 'a command has one wait at a time');
    this.#state = 'behind-write';
    this.#awaitedWrite = number;
  }

  /** Records that a request is final. Returns whether the command has waited for it. */
  noteFinal(number: number): boolean {
    if (number !== this.#awaitedWrite) return false;
    assert(this.#state === 'behind-write', 'only its write ends the wait for a write');
    this.#state = 'ready';
    this.#awaitedWrite = -1;
    return true;
  }

  /** Records that the key is on disk. Returns whether the command will wait for it. */
  noteOnDisk(): boolean {
    assert(!this.isWaiting, 'a waiting command is not offered to the store');
    // The commands that were prefetched together do not wait for a slow disk one after the other.
    if (this.#state === 'loaded' && this.#prefetchedCount > 0) this.#isDiskSlow = true;
    if (this.#state === 'ready' && !this.#isDiskSlow) this.#state = 'on-disk';
    return this.#state === 'on-disk';
  }

  /** Starts to load the key of a declined command. Returns false if that would not help. */
  load(key: ByteSpan, parser: RespParser, limits: PlainLimits): boolean {
    return this.#state === 'on-disk' && this.#startLoading(key, parser, limits);
  }

  /** Goes on to the next command, because this command has taken the fast or the regular path. */
  advance(): void {
    assert(!this.isWaiting, 'a waiting command does not start');
    this.#state = 'ready';
    if (this.#prefetchedCount > 0 && --this.#prefetchedCount === 0) this.#isDiskSlow = false;
  }

  #startLoading(key: ByteSpan, parser: RespParser, limits: PlainLimits): boolean {
    const { onProgress, server, session, store } = this.#dependencies;
    const loading = store.plain.load(session.keyspace, key);
    if (loading === undefined) return false;
    if (this.#prefetchedCount === 0) {
      const prefetch = (next: ByteSpan) => store.plain.prefetch?.(session.keyspace, next);
      this.#prefetchedCount = 1 + parser.lookAhead(limits, server.limits.inFlightMax, prefetch);
    }
    this.#state = 'loading';
    void loading.then(() => {
      assert(this.#state === 'loading', 'only its load ends the wait for the disk');
      this.#state = 'loaded';
      onProgress();
    });
    return true;
  }
}
