// CLIENT TRACKING: clients that keep values themselves are told which of them are out of date.
//
// This node remembers which keys its clients have read, before it reads them. Every node that
// changes its copy of a key says so (write-news.ts). So whatever copies a read was answered from,
// each of them tells when it becomes a newer one, and that comes after its answer. What may have
// been missed counts as changed.
//
// A BCAST client may read through any connection, so its own reads say nothing about its cache. For
// such clients the replicas also report the keys that expire, and change-merger.ts decides when to
// tell.
//
// A client hears of a change after the replies to all commands that it had sent before. Otherwise
// it could keep a value that was read earlier and arrives later.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { Clock, Host, Timer } from '../../../host/host.ts';
import type { CopyChange, Store } from '../../../node/store.ts';
import { fitToHeap } from '../protocol/limits.ts';
import type { Reply } from '../protocol/reply.ts';
import type { Session, Tracker } from '../session/session.ts';
import { ChangeMerger, type KeyChange } from './change-merger.ts';
import { isExpiry, WriteNews } from './write-news.ts';

/** The default of Redis (tracking-table-max-keys). */
const KEYS_MAX = 1_000_000;
/** The memory of the table of readers. A million keys of usual length fit. */
const TABLE_BYTES_MAX = 256 * 1024 * 1024;
/** A longer name counts as several in the limits for known writes. */
const USUAL_NAME_BYTES = 128;
/** A client hears twice of a write that it has forgotten. */
const KNOWN_MAX = 10_000;
/** Of all clients together: one takes about 250 bytes. */
const ALL_KNOWN_MAX = 1_000_000;
/** How often keys are looked for that have expired. */
const LOOK_MS = 250;
/** Stands for a write that has no name of its own. */
const UNKNOWN = '';
/**
 * Who looks for the first entry of a map passes the places of all that were deleted before it. So
 * of a full map some are forgotten together.
 */
const KEPT_SHARE = 0.99;
const CHANNEL = '__redis__:invalidate';

/** The ids of connections: most keys have one reader, and some are read by all clients. */
type Readers = number | Set<number>;

export class Tracking {
  /** Beyond it the keys that were read first count as changed; 0: no limit. */
  keysMax = KEYS_MAX;
  /** The same for the memory of these keys, which always has a limit. */
  bytesMax = fitToHeap(TABLE_BYTES_MAX);
  readonly news: WriteNews;
  readonly #sessionOf: (id: number) => Session | undefined;
  readonly #clients = new Map<number, Session>();
  /** Those of them that hear of all keys with some prefixes. */
  readonly #broadcast = new Set<Session>();
  /** Who has read a key, by its name. */
  readonly #readers = new Map<string, Readers>();
  /** Invariant: the sum of entryBytes() over `#readers`. */
  #bytes = 0;
  /** Invariant: it has only keys that are in `#readers`. */
  readonly #ends: EndsOfKeys;
  readonly #merger: ChangeMerger;

  /** `sessionOf` finds any connection of this node. */
  constructor(
    store: Pick<Store, 'servers' | 'keyspaces'>,
    host: Pick<Host, 'clock' | 'random'>,
    sessionOf: (id: number) => Session | undefined = () => undefined,
  ) {
    this.#sessionOf = sessionOf;
    this.#ends = new EndsOfKeys(host.clock, (name) => this.#tellOf(name, UNKNOWN));
    this.#merger = new ChangeMerger(host.clock, (change) => this.#broadcastChange(change));
    this.news = new WriteNews(store.servers, host, {
      changed: (change) => {
        const name = nameOf(change.keyspace, change.key);
        const write = writeOf(change.actor, change.counter);
        this.#tellOf(name, write);
        if (!this.#broadcast.values().some((session) => isInterested(session, name))) return;
        const replicas = store.keyspaces.find(({ number }) => number === change.keyspace)?.n ?? 1;
        this.#merger.add({ name, write }, replicas, isExpiry(change));
      },
      missed: () => this.#missed(),
    });
  }

  get clients(): number {
    return this.#clients.size;
  }

  /** How many clients have read a key, as far as they are remembered. */
  readersOf(keyspace: KeyspaceNumber, key: Buffer): number {
    return idsOf(this.#readers.get(nameOf(keyspace, key))).length;
  }

  /** Resolves when nothing that is written from then on is missed. */
  async start(session: Session, tracker: Tracker): Promise<void> {
    session.tracking = tracker;
    this.#clients.set(session.id, session);
    if (tracker.prefixes !== undefined) this.#broadcast.add(session);
    await this.news.start(this.#broadcast.size > 0);
  }

  stop(session: Session): void {
    if (session.tracking === undefined) return;
    session.tracking = undefined;
    this.#clients.delete(session.id);
    this.#broadcast.delete(session);
    if (this.#broadcast.size === 0) {
      this.#merger.clear();
      this.news.ignoreExpiry();
    }
    if (this.#clients.size > 0) return;
    this.news.stop();
    this.#forgetAll();
  }

  /** Call it before the key is read. */
  reads({ id, tracking }: Session, keyspace: KeyspaceNumber, key: Buffer): void {
    if (tracking === undefined || tracking.prefixes !== undefined) return;
    const name = nameOf(keyspace, key);
    tracking.known.delete(name);
    tracking.hasNothing = false;
    const readers = this.#readers.get(name);
    this.#bytes -= entryBytes(name, readers);
    if (readers === undefined) this.#readers.set(name, id);
    else if (typeof readers !== 'number') this.#join(readers, id);
    else if (readers !== id) this.#readers.set(name, new Set([readers, id]));
    this.#bytes += entryBytes(name, this.#readers.get(name));
    if (this.#exceeds(1)) this.#forgetSome();
  }

  /** Whether the table of readers is larger than this share of one of its limits. */
  #exceeds(share: number): boolean {
    if (this.#bytes > share * this.bytesMax) return true;
    return this.keysMax > 0 && this.#readers.size > share * this.keysMax;
  }

  #join(readers: Set<number>, id: number): void {
    readers.add(id);
    if (readers.size <= 2 * this.#clients.size) return;
    for (const each of readers) if (!this.#clients.has(each)) readers.delete(each);
  }

  /** Call it with the value that was read. `leftMs`: until it expires; 0: it does not. */
  hasRead({ tracking }: Session, { keyspace, key, actor, counter }: CopyChange, leftMs: number) {
    if (tracking === undefined || tracking.prefixes !== undefined) return;
    const name = nameOf(keyspace, key);
    this.#know(tracking, name, writeOf(actor, counter));
    // If the key has left the table during the read, its readers are told that it has changed.
    if (leftMs > 0 && this.#readers.has(name)) this.#ends.add(name, leftMs);
  }

  /** Remembers a write of a client that does not want to hear of it. */
  wrote({ tracking }: Session, { keyspace, key, actor, counter }: CopyChange): void {
    if (tracking?.isNoLoop) this.#know(tracking, nameOf(keyspace, key), writeOf(actor, counter));
  }

  #tellOf(name: string, write: string): void {
    const readers = idsOf(this.#readers.get(name));
    const left = readers.filter((id) => {
      const session = this.#clients.get(id);
      const { known, isNoLoop } = session?.tracking ?? {};
      if (session === undefined || known === undefined) return false;
      if (write !== UNKNOWN && known.get(name) === write) return true;
      // Its own write may be under way, so who ignores those goes on to hear of others.
      this.#tell(session, name, isNoLoop ? write : UNKNOWN);
      return isNoLoop;
    });
    if (left.length > 0) {
      const kept = new Set(left);
      this.#bytes += entryBytes(name, kept) - entryBytes(name, this.#readers.get(name));
      this.#readers.set(name, kept);
    } else if (readers.length > 0) this.#forget(name);
  }

  #broadcastChange({ name, write }: KeyChange): void {
    for (const session of this.#broadcast) {
      if (isInterested(session, name)) this.#tell(session, name, write);
    }
  }

  #forget(name: string): void {
    this.#bytes -= entryBytes(name, this.#readers.get(name));
    this.#readers.delete(name);
    this.#ends.delete(name);
  }

  #forgetAll(): void {
    this.#bytes = 0;
    this.#readers.clear();
    this.#ends.clear();
  }

  /** Tells that a key has changed, unless the client knows of that write by then. */
  #tell(session: Session, name: string, write: string): void {
    session.afterReplies(() => {
      const { tracking } = session;
      if (tracking === undefined) return;
      if (write !== UNKNOWN) {
        if (tracking.known.get(name) === write) return;
        if (tracking.prefixes === undefined) this.#know(tracking, name, write);
      }
      this.#send(session, tracking, [Buffer.from(name.slice(1), 'latin1')]);
    });
  }

  #know({ known }: Tracker, name: string, write: string): void {
    known.delete(name);
    known.set(name, write);
    const weight = Math.ceil(name.length / USUAL_NAME_BYTES);
    const most = Math.min(KNOWN_MAX, ALL_KNOWN_MAX / this.#clients.size) / weight;
    if (known.size <= most) return;
    for (const oldest of known.keys()) {
      known.delete(oldest);
      if (known.size <= KEPT_SHARE * most) return;
    }
  }

  /** All that clients have counts as changed. */
  #missed(): void {
    this.#forgetAll();
    for (const session of this.#clients.values()) {
      const { tracking } = session;
      if (tracking === undefined) continue;
      // Who hears of all keys may read them with other connections.
      if (tracking.hasNothing && tracking.prefixes === undefined) continue;
      tracking.hasNothing = true;
      session.afterReplies(() => this.#send(session, tracking, null));
    }
  }

  #send(session: Session, tracking: Tracker, keys: Reply): void {
    const { redirect } = tracking;
    const target = redirect === 0 ? session : this.#sessionOf(redirect);
    if (target === undefined) {
      tracking.isBroken = true;
      if (session.protocol === 3) session.push(['tracking-redir-broken', redirect]);
    } else if (target.protocol === 3) target.push(['invalidate', keys]);
    else if (target.listening?.channels.has(CHANNEL)) target.push(['message', CHANNEL, keys]);
  }

  #forgetSome(): void {
    for (const name of this.#readers.keys()) {
      if (!this.#exceeds(KEPT_SHARE)) return;
      const readers = idsOf(this.#readers.get(name));
      this.#forget(name);
      for (const id of readers) {
        const session = this.#clients.get(id);
        if (session !== undefined) this.#tell(session, name, UNKNOWN);
      }
    }
  }
}

/** When keys expire that clients have read. */
class EndsOfKeys {
  readonly #clock: Clock;
  readonly #ended: (name: string) => void;
  /** The look that finds the key expired. */
  readonly #looks = new Map<string, number>();
  readonly #names = new Map<number, Set<string>>();
  #next = 0;
  #timer: Timer | undefined;

  constructor(clock: Clock, ended: (name: string) => void) {
    this.#clock = clock;
    this.#ended = ended;
  }

  add(name: string, leftMs: number): void {
    const now = Math.floor(this.#clock.monotonicMs() / LOOK_MS);
    const look = Math.ceil((this.#clock.monotonicMs() + leftMs) / LOOK_MS);
    if ((this.#looks.get(name) ?? Number.POSITIVE_INFINITY) <= look) return;
    this.delete(name);
    this.#looks.set(name, look);
    const names = this.#names.get(look) ?? new Set();
    this.#names.set(look, names.add(name));
    if (this.#timer !== undefined) return;
    this.#next = now;
    this.#lookLater();
  }

  delete(name: string): void {
    const look = this.#looks.get(name);
    if (look === undefined) return;
    this.#looks.delete(name);
    this.#names.get(look)?.delete(name);
  }

  clear(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#looks.clear();
    this.#names.clear();
  }

  #lookLater(): void {
    this.#timer = this.#clock.after(LOOK_MS, () => {
      this.#timer = undefined;
      this.#look();
      if (this.#looks.size > 0 && this.#timer === undefined) this.#lookLater();
    });
  }

  #look(): void {
    const now = Math.floor(this.#clock.monotonicMs() / LOOK_MS);
    for (; this.#next <= now; this.#next++) {
      const names = this.#names.get(this.#next) ?? [];
      this.#names.delete(this.#next);
      for (const name of names) {
        this.#looks.delete(name);
        this.#ended(name);
      }
    }
  }
}

/** Whether the session tracks the key by a prefix. */
function isInterested({ tracking }: Session, name: string): boolean {
  return tracking?.prefixes?.some((prefix) => name.startsWith(prefix, 1)) ?? false;
}

/** Approximate memory of an entry in the table of readers. */
function entryBytes(name: string, readers: Readers | undefined): number {
  if (readers === undefined) return 0;
  return name.length + 64 + (typeof readers === 'number' ? 0 : 128 + 24 * readers.size);
}

function idsOf(readers: Readers | undefined): readonly number[] {
  if (readers === undefined) return [];
  return typeof readers === 'number' ? [readers] : [...readers];
}

function writeOf(actor: number, counter: number): string {
  return counter === 0 ? UNKNOWN : `${actor}:${counter}`;
}

function nameOf(keyspace: KeyspaceNumber, key: Buffer): string {
  return String.fromCharCode(keyspace) + key.toString('latin1');
}

/** Whether the reads of the next command are tracked. CLIENT CACHING speaks of one command. */
export function isNextTracked(tracker: Tracker, command: string): boolean {
  if (command === 'multi' || command.startsWith('client|')) return false;
  const { caching, choice } = tracker;
  tracker.caching = undefined;
  return choice === undefined || (caching ?? choice === 'out');
}
