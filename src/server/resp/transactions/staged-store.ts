// The store as the commands of a transaction see it. It reads each key once, buffers their writes,
// and makes those visible to later commands. Nothing is written before commit(), which changes all
// keys atomically, or none if another client has written one of them since it was read. So the same
// command code runs inside and outside of transactions.

import { KvorumError } from '../../../base/errors.ts';
import { hasExpired } from '../../../base/expiry.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import {
  type Change,
  consistentReadLevel,
  decide,
  type GetOutcome,
  type GetRequest,
  type Keyspace,
  type LiveValue,
  mayMissWrites,
  NO_FAST_PATH,
  type NoResponse,
  type Store,
  type TransactionItem,
  type VersionVector,
  type WriteOutcome,
  type WriteReceipt,
  type WriteRequest,
} from '../../../node/store.ts';
import { slotOf } from '../../../ring/slot.ts';

type KnownOutcome = Exclude<GetOutcome, NoResponse>;

interface StagedKey {
  readonly key: Buffer;
  /** The outcome of the original read. */
  readonly read: KnownOutcome;
  /** The values after the commands that have run so far. */
  live: readonly LiveValue[];
  /**
   * A new object after each write, so that identity shows whether a caller has seen the current
   * state.
   */
  context: VersionVector;
  isChanged: boolean;
  /** Whether a command has deleted the key unconditionally and found no value. */
  isDeletedInVain?: true;
}

/** The receipt of staged writes, which no node has stored yet. */
const NO_RECEIPT: WriteReceipt = {
  nodes: [],
  fallbacks: [],
  durability: 'fsync',
  epoch: 0,
  settled: Promise.resolve(),
};

/** Maximum size of the values that one transaction or script has read and written. */
const HELD_BYTES_MAX = 256 * 1024 * 1024;

function bytesOfValues(values: readonly LiveValue[]): number {
  return values.reduce((sum, { value }) => sum + value.length, 0);
}

export class StagedStore implements Store {
  readonly plain = NO_FAST_PATH;
  readonly #store: Store;
  readonly #keyspace: Keyspace;
  #slot: Slot | undefined;
  readonly #keys = new Map<string, StagedKey>();
  /** Number of staged writes, which gives each a unique dot. */
  #writes = 0;
  /** Size of the values in `#keys`. Once it exceeds its limit, the transaction is rejected. */
  #heldBytes = 0;
  /** Side effects that cannot be undone, to be run after the commit. */
  readonly afterCommit: (() => void)[] = [];

  /** Creates a staged store for one slot. If `slot` is undefined, the first key determines it. */
  constructor(store: Store, keyspace: KeyspaceNumber, slot: Slot | undefined) {
    this.#store = store;
    this.#keyspace = store.keyspaces.find(({ number }) => number === keyspace) as Keyspace;
    this.#slot = slot;
  }

  /**
   * Reads keys concurrently, from a quorum even if the keyspace reads fewer replicas. Returns the
   * outcome of a key that could not be read, if any. Throws the errors of Store.get.
   */
  async load(keys: Iterable<Buffer>): Promise<NoResponse | undefined> {
    const wanted = new Map([...keys].map((key) => [nameOf(key), key]));
    const outcomes = await Promise.all([...wanted.values()].map((key) => this.#load(key)));
    return outcomes.find((outcome) => outcome !== undefined);
  }

  /** Loads one key. Returns synchronously if the key is already loaded. */
  #load(key: Buffer): MaybePromise<NoResponse | undefined> {
    const name = nameOf(key);
    if (this.#keys.has(name)) return undefined;
    const { number: keyspace } = this.#keyspace;
    const keyCopy = Buffer.from(key);
    const r = consistentReadLevel(this.#keyspace);
    return thenOrNow(this.#store.get({ keyspace, key: keyCopy, r }), (read) => {
      if (read.kind === 'no-answer') return read;
      const live = read.kind === 'found' ? read.values : [];
      if (!this.#keys.has(name)) this.#hold(bytesOfValues(live));
      const { context } = read;
      const staged = { key: keyCopy, read, live, context, isChanged: false };
      if (!this.#keys.has(name)) this.#keys.set(name, staged);
      return undefined;
    });
  }

  /**
   * Accounts for additional value bytes. Throws VALUE_TOO_LARGE if the limit is or ever was
   * exceeded.
   */
  #hold(bytes: number): void {
    if (this.#heldBytes <= HELD_BYTES_MAX) this.#heldBytes += bytes;
    if (this.#heldBytes <= HELD_BYTES_MAX) return;
    const why = `a transaction or script holds values of more than ${HELD_BYTES_MAX} bytes`;
    throw new KvorumError('VALUE_TOO_LARGE', why, 'Nothing was written. Use fewer keys at a time.');
  }

  /** Whether keys of this slot can be committed together with the keys used so far. */
  mayUse(slot: Slot): boolean {
    return this.#slot === undefined || this.#slot === slot;
  }

  /** Returns a function that rolls back everything staged after this call. */
  checkpoint(): () => void {
    const before = new Map([...this.#keys].map(([name, staged]) => [name, { ...staged }]));
    const { length } = this.afterCommit;
    return () => {
      for (const [name, staged] of before) this.#keys.set(name, staged);
      for (const [name, { isChanged }] of this.#keys) {
        if (isChanged && !before.has(name)) this.#keys.delete(name);
      }
      this.afterCommit.length = length;
    };
  }

  /** Returns the version of a key that has been loaded. */
  versionOf(key: Buffer): string {
    return versionOf((this.#keys.get(nameOf(key)) as StagedKey).read);
  }

  get(request: GetRequest): MaybePromise<GetOutcome> {
    return thenOrNow(this.#loadInSlot(request), (failed) => failed ?? this.#get(request.key));
  }

  #get(key: Buffer): GetOutcome {
    const staged = this.#keys.get(nameOf(key)) as StagedKey;
    const { context, live, read } = staged;
    const { receipt } = read;
    const nowMs = this.#timeOf(staged);
    const values = live.filter(({ expiresAt }) => !hasExpired(expiresAt, nowMs));
    if (values.length === 0) return { kind: 'missing', context, receipt };
    const merge = read.kind === 'found' && values === read.values ? read.merge : undefined;
    return { kind: 'found', values, merge, context, receipt };
  }

  /**
   * Returns the time against which the key's values expire. It stays before the expiry of the
   * values that were read, because the reading node's clock decides that they are live, and the
   * local clock may be ahead.
   */
  #timeOf({ read }: StagedKey): number {
    const values = read.kind === 'found' ? read.values : [];
    const expiries = values.flatMap(({ expiresAt }) => (expiresAt === 0 ? [] : [expiresAt - 1]));
    return Math.min(this.wallMs(), ...expiries);
  }

  write(request: WriteRequest): MaybePromise<WriteOutcome> {
    const { change, key, keyspace } = request;
    return thenOrNow(this.#loadInSlot(request), (failed) => {
      if (failed !== undefined) return { ...failed, kind: 'not-applied' };
      if (change.kind !== 'put-all') return this.#write(request);
      return this.#putAll(keyspace, [{ key, ...change }, ...change.others]);
    });
  }

  #write({ condition, context: known, ...writeRequest }: WriteRequest): WriteOutcome {
    this.#hold(0);
    const staged = this.#keys.get(nameOf(writeRequest.key)) as StagedKey;
    const { context } = staged.read;
    // Staged writes do not appear in a context, so contexts are compared by identity.
    const isUnchanged = condition === 'unchanged' && known === staged.context;
    if (condition === 'unchanged' && !isUnchanged) {
      return { kind: 'condition-failed', previous: staged.live[0] };
    }
    const request = { ...writeRequest, condition: isUnchanged ? undefined : condition };
    const siblings = staged.live.map((value) => ({ ...value, isTombstone: false }));
    const nowMs = this.#timeOf(staged);
    const decision = decide(this.#keyspace, { context, siblings }, request, nowMs);
    if (decision.kind === 'condition-failed') {
      if (writeRequest.change.kind === 'delete' && condition === undefined)
        staged.isDeletedInVain = true;
      return decision;
    }
    this.#writes += 1;
    const dot = { actor: 0, counter: this.#writes } as LiveValue['dot'];
    const { expiresAt, previous } = decision;
    this.#hold(decision.value.length - (staged.isChanged ? bytesOfValues(staged.live) : 0));
    // Copy the value, because command arguments may be views of a buffer that is reused.
    const value = Buffer.from(decision.value);
    staged.live = decision.isTombstone ? [] : [{ value, expiresAt, dot, time: this.#writes }];
    staged.context = [...context];
    staged.isChanged = true;
    return { kind: 'ok', dot, context: staged.context, previous, receipt: NO_RECEIPT };
  }

  /** Stages an MSETNX: writes all keys, or none if any of them exists. */
  async #putAll(
    keyspace: KeyspaceNumber,
    puts: readonly { readonly key: Buffer; readonly value: Buffer }[],
  ): Promise<WriteOutcome> {
    for (const { key } of puts) {
      const read = await this.get({ keyspace, key });
      if (read.kind === 'no-answer') return { ...read, kind: 'not-applied' };
      if (read.kind === 'found') return { kind: 'condition-failed', previous: read.values[0] };
    }
    const written = puts.map(({ key, value }) => {
      return this.write({ keyspace, key, change: { kind: 'put', value, expiresAt: 'default' } });
    });
    return (await Promise.all(written))[0] as WriteOutcome;
  }

  /**
   * Loads the request's key. Throws if it is in another slot, because a transaction covers one
   * slot.
   */
  #loadInSlot({ keyspace, key }: GetRequest | WriteRequest): MaybePromise<NoResponse | undefined> {
    const slot = slotOf(key);
    this.#slot ??= slot;
    if (keyspace === this.#keyspace.number && slot === this.#slot) return this.#load(key);
    const why = 'the transaction uses a key of another slot';
    throw new KvorumError(
      'BAD_OPTION',
      why,
      'Put its keys into one slot with a hash tag: {user1}:name.',
    );
  }

  /**
   * Writes the changes unless another client has written any of the keys. Returns undefined if
   * there was nothing to write or check. Throws the errors of Store.transact.
   */
  async commit(willRetry: boolean): Promise<WriteOutcome | undefined> {
    this.#hold(0);
    const items = [...this.#keys.values()].map((staged) => this.#itemOf(staged));
    this.#checkIntentSize(items);
    const [first] = items;
    const keyspace = this.#keyspace.number;
    const isSingleKey = items.length === 1;
    if (first === undefined || (isSingleKey && first.change === undefined)) return undefined;
    if (!isSingleKey || this.#keyspace.conflictRule === 'latest') {
      return await this.#store.transact({ keyspace, items }, willRetry);
    }
    // Keyspaces that keep siblings have no multi-key transactions, so use a conditional write.
    const { change, ...read } = first as TransactionItem & { readonly change: Change };
    return await this.#store.write({ keyspace, ...read, change, condition: 'unchanged' });
  }

  /**
   * Throws if the changes are too large, because they are first stored as one value, the intent.
   */
  #checkIntentSize(items: readonly TransactionItem[]): void {
    const { limits, name } = this.#keyspace;
    const puts = items.flatMap(({ key, change }) => {
      return change?.kind === 'put' ? [key.length + change.value.length] : [];
    });
    const bytes = puts.reduce((sum, each) => sum + each, 0);
    if (items.length === 1 || bytes <= limits.objectBytesMax) return;
    const what = `keys and values that are written together have ${bytes} bytes`;
    const why = `${what}, but "${name}" allows ${limits.objectBytesMax}`;
    throw new KvorumError('VALUE_TOO_LARGE', why, 'Nothing was written. Write fewer at a time.');
  }

  #itemOf({ key, read, live, isChanged, isDeletedInVain }: StagedKey): TransactionItem {
    const { context } = read;
    const [value] = live;
    if (!isChanged && !(isDeletedInVain && value === undefined)) {
      return { key, context, change: undefined };
    }
    if (value !== undefined) {
      return {
        key,
        context,
        change: { kind: 'put', value: value.value, expiresAt: value.expiresAt },
      };
    }
    // A value that the read has missed may arrive later, and must then find a tombstone.
    const isNeeded = (isChanged && read.kind === 'found') || mayMissWrites(this.#keyspace);
    return { key, context, change: isNeeded ? { kind: 'delete' } : undefined };
  }

  get keyspaces() {
    return this.#store.keyspaces;
  }

  get libraries() {
    return this.#store.libraries;
  }

  get limits() {
    return this.#store.limits;
  }

  get servers() {
    return this.#store.servers;
  }

  get gate() {
    return this.#store.gate;
  }

  transact(): never {
    throw new Error('transactions cannot be nested');
  }

  changeLibraries: Store['changeLibraries'] = (change) => this.#store.changeLibraries(change);
  listKeys: Store['listKeys'] = (request) => this.#store.listKeys(request);
  countKeys: Store['countKeys'] = (keyspace) => this.#store.countKeys(keyspace);
  flush: Store['flush'] = (keyspace) => this.#store.flush(keyspace);
  keyFigures: Store['keyFigures'] = () => this.#store.keyFigures();
  countKeysInSlot: Store['countKeysInSlot'] = (...at) => this.#store.countKeysInSlot(...at);
  explain: Store['explain'] = (keyspace, key) => this.#store.explain(keyspace, key);

  get cluster(): Store['cluster'] {
    return this.#store.cluster;
  }

  wallMs: Store['wallMs'] = () => this.#store.wallMs();
}

/** Maximum length of a counter value. A longer value cannot be a counter. */
const DIGITS_MAX = 40;

/**
 * Returns a string that identifies the state of a key: the dots of its values. A counter may keep
 * its dot when another node's increments arrive, so its value is part of the version too.
 */
export function versionOf(read: KnownOutcome): string {
  if (read.kind === 'missing') return '';
  const versions = read.values.map(({ dot, value }) => {
    const digits = value.length > DIGITS_MAX ? '' : value.toString('latin1');
    return `${dot.actor}:${dot.counter}:${digits}`;
  });
  return versions.join();
}

function nameOf(key: Buffer): string {
  return key.toString('latin1');
}
