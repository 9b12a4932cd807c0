// CLIENT TRACKING: notifies clients that cache values when those values become stale.
//
// This node records which keys its clients read, before it reads them. Every node that changes its
// replica of a key reports the change (write-notifier.ts). So whichever replicas served a read,
// each of them reports when it gets a newer version, and that report follows its response. Anything
// that may have been missed counts as changed.
//
// A BCAST client may read through any connection, so its own reads say nothing about its cache. For
// such clients the replicas also report the keys that expire, and change-merger.ts decides when to
// send the invalidation.
//
// If this data center reads a keyspace by itself, only the reports of its own replicas count. The
// report of a far replica may arrive long before the write, so the client would read the old value.
//
// A client receives an invalidation after the replies to all commands that it sent earlier.
// Otherwise it could cache a value that was read before the change but arrives after the
// invalidation. By then it is also known which version the client has read. A replica may report a
// write long after its acknowledgement, and a client that has read only that write needs nothing.

import { KvorumError } from '../../../base/errors.ts';
import type { Clock, Host, Timer } from '../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { Store } from '../../../cluster/node/store.ts';
import { type Actor, nodeNumberOf } from '../../../dynamo/causality/dot.ts';
import { databaseAt, type Keyspace, keyspaceAt } from '../../../dynamo/protocol/keyspace.ts';
import { findLocalRead, type LocalRead } from '../../../dynamo/protocol/quorum-requirement.ts';
import type { CopyChange } from '../../../dynamo/replication/replica/copy-observers.ts';
import type { CommandSpec } from '../../commands/command-spec.ts';
import { fitToHeap } from '../../sessions/limits.ts';
import type { KnownWrite, Session, Tracker } from '../../sessions/session.ts';
import { BroadcastBatches } from './broadcast-batches.ts';
import { ChangeMerger, type KeyChange } from './change-merger.ts';
import { type InvalidatedKeys, TrackingRedirects } from './tracking-redirects.ts';
import { isExpiry, WriteNotifier } from './write-notifier.ts';

/** Default maximum number of tracked keys, as in Redis (tracking-table-max-keys). */
const KEYS_MAX = 1_000_000;
/** Maximum memory of the table of readers. A million keys of typical length fit. */
const TABLE_BYTES_MAX = 256 * 1024 * 1024;
/** A name longer than this counts as several entries towards the limits for known writes. */
const TYPICAL_NAME_BYTES = 128;
/** Maximum number of known writes per client. A forgotten write causes a duplicate invalidation. */
const KNOWN_WRITES_MAX = 10_000;
/** Maximum number of known writes of all clients together. Each takes about 300 bytes. */
const TOTAL_KNOWN_WRITES_MAX = 1_000_000;
/** Interval between checks for expired keys. */
const EXPIRY_CHECK_MS = 250;
/** The id of a write that has no dot. */
const UNKNOWN_WRITE_ID = '';
/**
 * A full map is trimmed to this share of its limit. Entries are evicted in bulk because finding a
 * Map's first entry scans past all deleted entries.
 */
const KEPT_SHARE = 0.99;
const CHANNEL = '__redis__:invalidate';

/**
 * The connection ids of a key's readers. Most keys have one reader; some are read by all clients.
 */
type Readers = number | Set<number>;

export class Tracking {
  /** Maximum memory of the tracked keys; beyond it the oldest are invalidated. Always limited. */
  bytesMax = fitToHeap(TABLE_BYTES_MAX);
  readonly news: WriteNotifier;
  readonly redirects: TrackingRedirects;
  readonly #sessionOf: (id: number) => Session | undefined;
  readonly #clients = new Map<number, Session>();
  /** The tracking clients that are in BCAST mode. */
  readonly #broadcast = new Set<Session>();
  /** Maps the name of each key to the clients that have read it. */
  readonly #readers = new Map<string, Readers>();
  /** Memory of the table of readers. Invariant: the sum of entryBytes() over `#readers`. */
  #bytes = 0;
  /** The number of readers of all keys together. */
  #itemCount = 0;
  #keysMax = KEYS_MAX;
  /** The expiry times of tracked keys. Invariant: contains only keys that are in `#readers`. */
  readonly #expiries: KeyExpiries;
  readonly #store: Pick<Store, 'servers' | 'keyspaces'>;
  readonly #merger: ChangeMerger;
  /** Merges the reports of the replicas here about the writes of other data centers. */
  readonly #farWrites: ChangeMerger;
  /** The results of findLocalRead(), which each report needs. */
  readonly #localReads = new WeakMap<Keyspace, LocalRead | undefined>();
  readonly #batches: BroadcastBatches;

  /** `sessionOf` looks up any connection of this node by its id. */
  constructor(
    store: Pick<Store, 'servers' | 'keyspaces'>,
    host: Pick<Host, 'clock' | 'random'>,
    sessionOf: (id: number) => Session | undefined = () => undefined,
  ) {
    this.#store = store;
    this.#sessionOf = sessionOf;
    this.redirects = new TrackingRedirects(store.servers, host.clock, {
      isConnected: (id) => this.isConnected(id),
      invalidate: (id, keys) => {
        if (this.isConnected(id)) pushInvalidation(sessionOf(id) as Session, keys);
      },
      onBroken: reportBrokenRedirect,
    });
    this.#expiries = new KeyExpiries(host.clock, (name) =>
      this.#invalidateReaders(name, UNKNOWN_WRITE_ID),
    );
    this.#batches = new BroadcastBatches(host.clock, (session, changes) => {
      this.#sendBroadcast(session, changes);
    });
    this.#merger = new ChangeMerger(host.clock, (change) => this.#broadcastChange(change));
    this.#farWrites = new ChangeMerger(host.clock, (change) => {
      this.#invalidateReaders(change.name, change.write);
      this.#broadcastChange(change);
    });
    this.news = new WriteNotifier(store.servers, host, {
      changed: (change, reporter) => this.#handleReport(change, reporter),
      missed: () => this.invalidateAll(),
    });
  }

  get clients(): number {
    return this.#clients.size;
  }

  /** Maximum number of tracked keys; beyond it the oldest are invalidated. 0 means no limit. */
  get keysMax(): number {
    return this.#keysMax;
  }

  set keysMax(keysMax: number) {
    this.#keysMax = keysMax;
    if (this.#exceeds(1)) this.#evictOldest();
  }

  /** Returns the sizes that INFO reports. An item is one reader of one key. */
  sizes(): Record<'keys' | 'items' | 'prefixes', number> {
    const prefixes = this.#broadcast.values().flatMap(({ tracking }) => tracking?.prefixes ?? []);
    return { keys: this.#readers.size, items: this.#itemCount, prefixes: new Set(prefixes).size };
  }

  /** Whether a connection of this node can be the target of a redirect. */
  isConnected(id: number): boolean {
    const target = this.#sessionOf(id);
    // A connection is still known for a moment after QUIT, but gets no more messages. Redis would
    // have closed the connection of a deleted user.
    return target?.account.user !== undefined && !target.isQuitting && !target.isClosed;
  }

  /**
   * Starts tracking for a session. Resolves once no later write can be missed. Rejects with
   * NO_ANSWER, and changes nothing, if the node of the redirect target does not respond.
   */
  async start(session: Session, tracker: Tracker): Promise<void> {
    const { redirect: target, redirectNode: node } = tracker;
    if (node !== undefined && !(await this.redirects.add(session, { node, target }))) {
      throw new KvorumError('NO_ANSWER', `the node of client ${target} is silent`, 'Try again.');
    }
    if (node === undefined || session.isClosed) this.redirects.remove(session);
    if (session.isClosed) return;
    session.tracking = tracker;
    this.#clients.set(session.id, session);
    if (tracker.prefixes !== undefined) this.#broadcast.add(session);
    await this.news.start(this.#broadcast.size > 0);
  }

  stop(session: Session): void {
    if (session.tracking === undefined) return;
    session.tracking = undefined;
    this.redirects.remove(session);
    this.#clients.delete(session.id);
    this.#broadcast.delete(session);
    if (this.#broadcast.size === 0) {
      this.#merger.clear();
      this.news.ignoreExpiry();
    }
    if (this.#clients.size > 0) return;
    this.news.stop();
    this.#farWrites.clear();
    this.#forgetAll();
  }

  /** Records that a session reads a key. Call it before the key is read. */
  beforeRead({ id, tracking }: Session, keyspace: KeyspaceNumber, key: Buffer): void {
    if (tracking === undefined || tracking.prefixes !== undefined) return;
    const name = nameOf(keyspace, key);
    tracking.hasNothing = false;
    const readers = this.#readers.get(name);
    const isReader = typeof readers === 'object' ? readers.has(id) : readers === id;
    const known = tracking.known.get(name);
    // In these cases the client caches nothing of the key, or is about to get an invalidation.
    if (!isReader || known?.origin === 'notice' || known?.reported !== undefined) {
      this.#remember(tracking, name, { write: UNKNOWN_WRITE_ID, origin: 'pending-read' });
    }
    this.#count(name, -1);
    if (readers === undefined) this.#readers.set(name, id);
    else if (typeof readers !== 'number') this.#join(readers, id);
    else if (readers !== id) this.#readers.set(name, new Set([readers, id]));
    this.#count(name, 1);
    if (this.#exceeds(1)) this.#evictOldest();
  }

  /** Adds the entry of a key to the totals, or subtracts it before it changes. */
  #count(name: string, sign: 1 | -1): void {
    const readers = this.#readers.get(name);
    if (readers === undefined) return;
    this.#bytes += sign * entryBytes(name, readers);
    this.#itemCount += sign * (typeof readers === 'number' ? 1 : readers.size);
  }

  /** Whether the table of readers is larger than this share of one of its limits. */
  #exceeds(share: number): boolean {
    if (this.#bytes > share * this.bytesMax) return true;
    return this.#keysMax > 0 && this.#readers.size > Math.ceil(share * this.#keysMax);
  }

  #join(readers: Set<number>, id: number): void {
    readers.add(id);
    if (readers.size <= 2 * this.#clients.size) return;
    for (const each of readers) if (!this.#clients.has(each)) readers.delete(each);
  }

  /**
   * Records the version that a session has read; the counter of a missing key is 0. `leftMs` is its
   * remaining TTL, or 0 for none.
   */
  afterRead({ tracking }: Session, { keyspace, key, actor, counter }: CopyChange, leftMs: number) {
    if (tracking === undefined || tracking.prefixes !== undefined) return;
    const name = nameOf(keyspace, key);
    const known = tracking.known.get(name);
    const write = writeOf(actor, counter);
    if (known?.origin === 'pending-read') {
      known.origin = 'read';
      known.write = write;
    } else if (known?.origin === 'read' && known.write !== write) {
      // The client may cache replies of both versions, such as two fields of a hash.
      known.write = UNKNOWN_WRITE_ID;
    }
    // If the key left the table during the read, its readers already get an invalidation.
    if (leftMs > 0 && this.#readers.has(name)) this.#expiries.add(name, leftMs);
  }

  /** Records a write by a NOLOOP client, so that the client is not notified of it. */
  afterWrite({ tracking }: Session, { keyspace, key, actor, counter }: CopyChange): void {
    if (tracking?.isNoLoop)
      this.#recordKnownWrite(tracking, nameOf(keyspace, key), writeOf(actor, counter));
  }

  /** Invalidates a key that the session has read without a call of beforeRead(). */
  invalidateKey(session: Session, keyspace: KeyspaceNumber, key: Buffer): void {
    if (session.tracking?.prefixes !== undefined) return;
    this.#invalidate(session, nameOf(keyspace, key), UNKNOWN_WRITE_ID);
  }

  /** Notifies a session of a change that no replica reports. */
  invalidateIfTracked(session: Session, keyspace: KeyspaceNumber, key: Buffer): void {
    const name = nameOf(keyspace, key);
    const isTracked = this.#broadcast.has(session)
      ? this.#prefixOf(session, name) !== undefined
      : idsOf(this.#readers.get(name)).includes(session.id);
    if (isTracked) this.#invalidate(session, name, UNKNOWN_WRITE_ID);
  }

  #handleReport(change: CopyChange, reporter: number | undefined): void {
    const { keyspaces, servers } = this.#store;
    const keyspace = keyspaceAt(keyspaces, change.keyspace);
    const read = keyspace && this.#findLocalRead(keyspace);
    const isFar = (node: number) => servers.findFarDataCenter(node) !== undefined;
    if (read !== undefined && reporter !== undefined && isFar(reporter)) return;
    const name = nameOf(change.keyspace, change.key);
    const write = writeOf(change.actor, change.counter);
    const isBroadcast = this.#broadcast
      .values()
      .some((each) => this.#prefixOf(each, name) !== undefined);
    const all = read?.copies ?? keyspace?.n ?? 1;
    // A delete and a merge name no author.
    const mayBeFar = change.counter === 0 || isFar(nodeNumberOf(change.actor as Actor));
    if (read !== undefined && mayBeFar && !isExpiry(change)) {
      if (!isBroadcast && !this.#readers.has(name)) return;
      this.#farWrites.add({ name, write }, { all, needed: all - read.asked + 1, isExpiry: false });
      return;
    }
    this.#invalidateReaders(name, write);
    if (isBroadcast)
      this.#merger.add({ name, write }, { all, needed: 1, isExpiry: isExpiry(change) });
  }

  #findLocalRead(keyspace: Keyspace): LocalRead | undefined {
    return this.#localReads.getOrInsertComputed(keyspace, () => {
      return findLocalRead(keyspace, this.#store.servers.dataCenter);
    });
  }

  #invalidateReaders(name: string, write: string): void {
    for (const id of idsOf(this.#readers.get(name))) {
      const session = this.#clients.get(id);
      const known = session?.tracking?.known.get(name);
      // A client may have switched to BCAST since it read the key.
      if (session === undefined || this.#broadcast.has(session)) this.#removeReader(name, id);
      else if (session.tracking?.isNoLoop) {
        // The change may be the client's own in-flight write, so a NOLOOP client remains a reader.
        const isNotified = known?.origin === 'notice' && isKnown(session.tracking, { name, write });
        if (!isNotified) this.#invalidate(session, name, write);
      } else if (known === undefined) {
        this.#removeReader(name, id);
        this.#invalidate(session, name, UNKNOWN_WRITE_ID);
      } else if (known.reported === undefined) {
        known.reported = write;
        session.afterReplies(() => this.#settleReport(session, name, known));
      } else if (known.reported !== write) known.reported = UNKNOWN_WRITE_ID;
    }
  }

  /** Sends an invalidation for a reported write, unless the client has read only that write. */
  #settleReport(session: Session, name: string, known: KnownWrite): void {
    const { tracking } = session;
    if (tracking === undefined) return;
    const { reported: write = UNKNOWN_WRITE_ID } = known;
    known.reported = undefined;
    // A read that began after the report has replaced the entry, and must remain tracked.
    if (tracking.known.get(name) === known) {
      if (isKnown(tracking, { name, write })) return;
      tracking.known.delete(name);
      this.#removeReader(name, session.id);
    }
    this.#send(session, tracking, [keyOf(name)]);
  }

  #removeReader(name: string, id: number): void {
    const readers = this.#readers.get(name);
    if (readers === id) this.#forget(name);
    if (typeof readers !== 'object') return;
    this.#count(name, -1);
    readers.delete(id);
    this.#count(name, 1);
    if (readers.size === 0) this.#forget(name);
  }

  #broadcastChange(change: KeyChange): void {
    for (const session of this.#broadcast) {
      const prefix = this.#prefixOf(session, change.name);
      if (prefix !== undefined) this.#batches.add(session, prefix, change);
    }
  }

  #sendBroadcast(session: Session, changes: readonly KeyChange[] | undefined): void {
    const { tracking } = session;
    if (tracking === undefined) return;
    if (changes === undefined) {
      this.#send(session, tracking, null);
      return;
    }
    const unknown = changes.filter((change) => !isKnown(tracking, change));
    const names = new Set(unknown.map(({ name }) => name));
    if (names.size > 0) this.#send(session, tracking, Array.from(names, keyOf));
  }

  #forget(name: string): void {
    this.#count(name, -1);
    this.#readers.delete(name);
    this.#expiries.delete(name);
  }

  #forgetAll(): void {
    this.#bytes = 0;
    this.#itemCount = 0;
    this.#readers.clear();
    this.#expiries.clear();
  }

  /** Sends an invalidation for a key, unless the client knows of that write by then. */
  #invalidate(session: Session, name: string, write: string): void {
    session.afterReplies(() => {
      const { tracking } = session;
      if (tracking === undefined || isKnown(tracking, { name, write })) return;
      if (write !== UNKNOWN_WRITE_ID && tracking.prefixes === undefined) {
        this.#recordKnownWrite(tracking, name, write);
      }
      this.#send(session, tracking, [keyOf(name)]);
    });
  }

  #recordKnownWrite(tracking: Tracker, name: string, write: string): void {
    this.#remember(tracking, name, { write, origin: 'notice' });
  }

  #remember({ known }: Tracker, name: string, entry: KnownWrite): void {
    known.delete(name);
    known.set(name, entry);
    const weight = Math.ceil(name.length / TYPICAL_NAME_BYTES);
    const maximum =
      Math.min(KNOWN_WRITES_MAX, TOTAL_KNOWN_WRITES_MAX / this.#clients.size) / weight;
    if (known.size <= maximum) return;
    for (const oldest of known.keys()) {
      known.delete(oldest);
      if (known.size <= KEPT_SHARE * maximum) return;
    }
  }

  /** Invalidates all keys of all clients, because changes may have been missed. */
  invalidateAll(): void {
    this.#forgetAll();
    for (const session of this.#clients.values()) {
      const { tracking } = session;
      if (tracking === undefined) continue;
      // A BCAST client is always notified, because it may read keys through other connections.
      if (tracking.hasNothing && tracking.prefixes === undefined) continue;
      tracking.hasNothing = true;
      session.afterReplies(() => this.#send(session, tracking, null));
    }
  }

  /** Returns the prefix by which the session tracks a key, if its user may see that key. */
  #prefixOf({ tracking, account }: Session, name: string): string | undefined {
    const prefix = tracking?.prefixes?.find((each) => name.startsWith(each, 1));
    if (prefix === undefined || account.mayAll) return prefix;
    const database = databaseAt(this.#store.keyspaces, name.charCodeAt(0));
    const denial = account.rights.denial({ command: 'client|tracking', keyspaces: [database] });
    const isVisible = account.rights.mayAccess(database, Buffer.from(name.slice(1), 'latin1'));
    return denial === undefined && isVisible ? prefix : undefined;
  }

  #send(session: Session, { redirect, redirectNode }: Tracker, keys: InvalidatedKeys): void {
    if (redirectNode !== undefined && this.redirects.send(session, redirectNode, keys)) return;
    if (redirect === 0 && session.account.user !== undefined) pushInvalidation(session, keys);
    else if (this.isConnected(redirect))
      pushInvalidation(this.#sessionOf(redirect) as Session, keys);
    else reportBrokenRedirect(session);
  }

  #evictOldest(): void {
    for (const name of this.#readers.keys()) {
      if (!this.#exceeds(KEPT_SHARE)) return;
      const readers = idsOf(this.#readers.get(name));
      this.#forget(name);
      for (const id of readers) {
        const session = this.#clients.get(id);
        if (session !== undefined) this.#invalidate(session, name, UNKNOWN_WRITE_ID);
      }
    }
  }
}

/** Tracks when the keys that clients have read expire. */
class KeyExpiries {
  readonly #clock: Clock;
  readonly #onExpired: (name: string) => void;
  /** Maps each key to the number of the check that will find it expired. */
  readonly #checkByName = new Map<string, number>();
  readonly #names = new Map<number, Set<string>>();
  #next = 0;
  #timer: Timer | undefined;

  constructor(clock: Clock, onExpired: (name: string) => void) {
    this.#clock = clock;
    this.#onExpired = onExpired;
  }

  add(name: string, leftMs: number): void {
    const now = Math.floor(this.#clock.monotonicMs() / EXPIRY_CHECK_MS);
    const check = Math.ceil((this.#clock.monotonicMs() + leftMs) / EXPIRY_CHECK_MS);
    if ((this.#checkByName.get(name) ?? Number.POSITIVE_INFINITY) <= check) return;
    this.delete(name);
    this.#checkByName.set(name, check);
    this.#names.getOrInsertComputed(check, () => new Set()).add(name);
    if (this.#timer !== undefined) return;
    this.#next = now;
    this.#scheduleCheck();
  }

  delete(name: string): void {
    const check = this.#checkByName.get(name);
    if (check === undefined) return;
    this.#checkByName.delete(name);
    this.#names.get(check)?.delete(name);
  }

  clear(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#checkByName.clear();
    this.#names.clear();
  }

  #scheduleCheck(): void {
    this.#timer = this.#clock.after(EXPIRY_CHECK_MS, () => {
      this.#timer = undefined;
      this.#checkExpiries();
      if (this.#checkByName.size > 0 && this.#timer === undefined) this.#scheduleCheck();
    });
  }

  #checkExpiries(): void {
    const now = Math.floor(this.#clock.monotonicMs() / EXPIRY_CHECK_MS);
    for (; this.#next <= now; this.#next++) {
      const names = this.#names.get(this.#next) ?? [];
      this.#names.delete(this.#next);
      for (const name of names) {
        this.#checkByName.delete(name);
        this.#onExpired(name);
      }
    }
  }
}

function pushInvalidation(target: Session, names: InvalidatedKeys): void {
  const keys = names?.map((key) => Buffer.from(key, 'latin1')) ?? null;
  if (target.protocol === 3) target.push(['invalidate', keys]);
  else if (target.listening?.channels.has(CHANNEL)) target.push(['message', CHANNEL, keys]);
}

function reportBrokenRedirect(session: Session): void {
  const { protocol, tracking } = session;
  if (tracking === undefined) return;
  tracking.isBroken = true;
  if (protocol === 3) session.push(['tracking-redir-broken', tracking.redirect]);
}

function isKnown({ known }: Tracker, { name, write }: KeyChange): boolean {
  return write !== UNKNOWN_WRITE_ID && known.get(name)?.write === write;
}

/** Returns the approximate memory of an entry in the table of readers. */
function entryBytes(name: string, readers: Readers): number {
  return name.length + 64 + (typeof readers === 'number' ? 0 : 128 + 24 * readers.size);
}

function idsOf(readers: Readers | undefined): readonly number[] {
  if (readers === undefined) return [];
  return typeof readers === 'number' ? [readers] : [...readers];
}

function writeOf(actor: number, counter: number): string {
  return counter === 0 ? UNKNOWN_WRITE_ID : `${actor}:${counter}`;
}

function nameOf(keyspace: KeyspaceNumber, key: Buffer): string {
  return String.fromCharCode(keyspace) + key.toString('latin1');
}

function keyOf(name: string): string {
  return name.slice(1);
}

/**
 * Whether the reads of the next command are tracked. CLIENT CACHING applies to one command only.
 */
export function isNextTracked(tracker: Tracker, { traits }: CommandSpec): boolean {
  if (traits.transactionStep === 'begin' || traits.managesClients) return false;
  const { caching, choice } = tracker;
  tracker.caching = undefined;
  return choice === undefined || (caching ?? choice === 'out');
}
