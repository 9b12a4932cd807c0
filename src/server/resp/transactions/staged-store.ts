// The store as the commands of a transaction see it. It reads each key once, keeps what they write,
// and shows it to the commands after them. Nothing is written before commit(), which changes all
// keys together, or none if somebody else has written one of them since it was read. So the
// commands are the same as outside of transactions.

import { KvorumError } from '../../../base/errors.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../../base/maybe-promise.ts';
import {
  type Change,
  decide,
  type GetOutcome,
  type GetRequest,
  type Keyspace,
  type LiveValue,
  mayMissWrites,
  NO_PLAIN_REQUESTS,
  type NoAnswer,
  type Store,
  sureLevel,
  type TransactionItem,
  type VersionVector,
  type WriteOutcome,
  type WriteReceipt,
  type WriteRequest,
} from '../../../node/store.ts';
import { slotOf } from '../../../ring/slot.ts';

type KnownOutcome = Exclude<GetOutcome, NoAnswer>;

interface StagedKey {
  readonly key: Buffer;
  /** As it was read. */
  readonly read: KnownOutcome;
  /** As the commands so far have left it. */
  live: readonly LiveValue[];
  /** Another object after each write, which tells whether somebody knows the present state. */
  context: VersionVector;
  isChanged: boolean;
  /** Whether a command has deleted the key unconditionally and found no value. */
  isDeletedInVain?: true;
}

/** Of writes that nobody has stored yet. */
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
  readonly plain = NO_PLAIN_REQUESTS;
  readonly #store: Store;
  readonly #keyspace: Keyspace;
  #slot: Slot | undefined;
  readonly #keys = new Map<string, StagedKey>();
  /** Of writes, so that none has the dot of another. */
  #writes = 0;
  /** Size of the values in `#keys`. Once it exceeds its limit, the transaction is refused. */
  #heldBytes = 0;
  /** What cannot be taken back, for when everything is written. */
  readonly later: (() => void)[] = [];

  /** Without a `slot`, the first key decides. */
  constructor(store: Store, keyspace: KeyspaceNumber, slot: Slot | undefined) {
    this.#store = store;
    this.#keyspace = store.keyspaces.find(({ number }) => number === keyspace) as Keyspace;
    this.#slot = slot;
  }

  /**
   * Reads keys side by side, from a quorum even if the keyspace reads fewer copies. Returns the
   * outcome of one that could not be read. Throws as Store.get.
   */
  async load(keys: Iterable<Buffer>): Promise<NoAnswer | undefined> {
    const wanted = new Map([...keys].map((key) => [nameOf(key), key]));
    const outcomes = await Promise.all([...wanted.values()].map((key) => this.#load(key)));
    return outcomes.find((outcome) => outcome !== undefined);
  }

  /** At once if the key was loaded before. */
  #load(key: Buffer): MaybePromise<NoAnswer | undefined> {
    const name = nameOf(key);
    if (this.#keys.has(name)) return undefined;
    const { number: keyspace } = this.#keyspace;
    const own = Buffer.from(key);
    const r = sureLevel(this.#keyspace);
    return thenOrNow(this.#store.get({ keyspace, key: own, r }), (read) => {
      if (read.kind === 'no-answer') return read;
      const live = read.kind === 'found' ? read.values : [];
      if (!this.#keys.has(name)) this.#hold(bytesOfValues(live));
      const { context } = read;
      const staged = { key: own, read, live, context, isChanged: false };
      if (!this.#keys.has(name)) this.#keys.set(name, staged);
      return undefined;
    });
  }

  /** Counts so many more bytes of values. Throws VALUE_TOO_LARGE if there are or were too many. */
  #hold(bytes: number): void {
    if (this.#heldBytes <= HELD_BYTES_MAX) this.#heldBytes += bytes;
    if (this.#heldBytes <= HELD_BYTES_MAX) return;
    const why = `a transaction or script holds values of more than ${HELD_BYTES_MAX} bytes`;
    throw new KvorumError('VALUE_TOO_LARGE', why, 'Nothing was written. Use fewer keys at a time.');
  }

  /** Whether the keys of this slot can change together with those before. */
  mayUse(slot: Slot): boolean {
    return this.#slot === undefined || this.#slot === slot;
  }

  /** Answers a function that takes back what the commands after this have done. */
  checkpoint(): () => void {
    const before = new Map([...this.#keys].map(([name, staged]) => [name, { ...staged }]));
    const { length } = this.later;
    return () => {
      for (const [name, staged] of before) this.#keys.set(name, staged);
      for (const [name, { isChanged }] of this.#keys) {
        if (isChanged && !before.has(name)) this.#keys.delete(name);
      }
      this.later.length = length;
    };
  }

  /** The version of a key that was loaded. */
  versionOf(key: Buffer): string {
    return versionOf((this.#keys.get(nameOf(key)) as StagedKey).read);
  }

  get(request: GetRequest): MaybePromise<GetOutcome> {
    return thenOrNow(this.#loadHere(request), (failed) => failed ?? this.#get(request.key));
  }

  #get(key: Buffer): GetOutcome {
    const staged = this.#keys.get(nameOf(key)) as StagedKey;
    const { context, live, read } = staged;
    const { receipt } = read;
    const nowMs = this.#timeOf(staged);
    const values = live.filter(({ expiresAt }) => expiresAt === 0 || expiresAt > nowMs);
    if (values.length === 0) return { kind: 'missing', context, receipt };
    const merge = read.kind === 'found' && values === read.values ? read.merge : undefined;
    return { kind: 'found', values, merge, context, receipt };
  }

  /**
   * The time by which values of the key expire. It does not reach the end of what was read: that
   * was there by the clock of the node that read it, which decides, and the one here may be ahead.
   */
  #timeOf({ read }: StagedKey): number {
    const values = read.kind === 'found' ? read.values : [];
    const ends = values.flatMap(({ expiresAt }) => (expiresAt === 0 ? [] : [expiresAt - 1]));
    return Math.min(this.wallMs(), ...ends);
  }

  write(request: WriteRequest): MaybePromise<WriteOutcome> {
    const { change, key, keyspace } = request;
    return thenOrNow(this.#loadHere(request), (failed) => {
      if (failed !== undefined) return { ...failed, kind: 'not-applied' };
      if (change.kind !== 'put-all') return this.#write(request);
      return this.#putAll(keyspace, [{ key, ...change }, ...change.others]);
    });
  }

  #write({ condition, context: known, ...asked }: WriteRequest): WriteOutcome {
    this.#hold(0);
    const staged = this.#keys.get(nameOf(asked.key)) as StagedKey;
    const { context } = staged.read;
    // What this transaction has written itself has no place in a context, so they are compared as
    // objects.
    const isUnchanged = condition === 'unchanged' && known === staged.context;
    if (condition === 'unchanged' && !isUnchanged) {
      return { kind: 'condition-failed', previous: staged.live[0] };
    }
    const request = { ...asked, condition: isUnchanged ? undefined : condition };
    const siblings = staged.live.map((value) => ({ ...value, isTombstone: false }));
    const nowMs = this.#timeOf(staged);
    const decision = decide(this.#keyspace, { context, siblings }, request, nowMs);
    if (decision.kind === 'condition-failed') {
      if (asked.change.kind === 'delete' && condition === undefined) staged.isDeletedInVain = true;
      return decision;
    }
    this.#writes += 1;
    const dot = { actor: 0, counter: this.#writes } as LiveValue['dot'];
    const { expiresAt, previous } = decision;
    this.#hold(decision.value.length - (staged.isChanged ? bytesOfValues(staged.live) : 0));
    // A copy, because the words of a command may be views of a buffer that is used again.
    const value = Buffer.from(decision.value);
    staged.live = decision.isTombstone ? [] : [{ value, expiresAt, dot, time: this.#writes }];
    staged.context = [...context];
    staged.isChanged = true;
    return { kind: 'ok', dot, context: staged.context, previous, receipt: NO_RECEIPT };
  }

  /** MSETNX: all of them, or none if one exists. */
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

  /** Only the keys of one slot can change together. */
  #loadHere({ keyspace, key }: GetRequest | WriteRequest): MaybePromise<NoAnswer | undefined> {
    const slot = slotOf(key);
    this.#slot ??= slot;
    if (keyspace === this.#keyspace.number && slot === this.#slot) return this.#load(key);
    const why = 'a transaction has named a key of another slot';
    throw new KvorumError('BAD_OPTION', why, 'Put its keys into one slot: {user1}:name.');
  }

  /**
   * Writes what has changed, if nobody else has written any of the keys. Undefined: there was
   * nothing to write, and nothing to check. Throws as Store.transact.
   */
  async commit(willRetry: boolean): Promise<WriteOutcome | undefined> {
    this.#hold(0);
    const items = [...this.#keys.values()].map((staged) => this.#itemOf(staged));
    this.#refuseTooMuch(items);
    const [first] = items;
    const keyspace = this.#keyspace.number;
    const isAlone = items.length === 1;
    if (first === undefined || (isAlone && first.change === undefined)) return undefined;
    if (!isAlone || this.#keyspace.conflictRule === 'latest') {
      return await this.#store.transact({ keyspace, items }, willRetry);
    }
    // Where siblings are kept there are no transactions of several keys.
    const { change, ...read } = first as TransactionItem & { readonly change: Change };
    return await this.#store.write({ keyspace, ...read, change, condition: 'unchanged' });
  }

  /** Several changes are first stored as one value, the intent of the transaction. */
  #refuseTooMuch(items: readonly TransactionItem[]): void {
    const { limits, name } = this.#keyspace;
    const puts = items.flatMap(({ key, change }) => {
      return change?.kind === 'put' ? [key.length + change.value.length] : [];
    });
    const bytes = puts.reduce((sum, each) => sum + each, 0);
    if (items.length === 1 || bytes <= limits.objectBytesMax) return;
    const what = `keys and values that are written together have ${bytes} bytes`;
    const why = `${what}, and "${name}" takes ${limits.objectBytesMax}`;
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
    // A value that the read has missed may arrive later, and must find a tombstone.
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
    throw new Error('a transaction has none inside');
  }

  changeLibraries: Store['changeLibraries'] = (change) => this.#store.changeLibraries(change);
  listKeys: Store['listKeys'] = (request) => this.#store.listKeys(request);
  countKeys: Store['countKeys'] = (keyspace) => this.#store.countKeys(keyspace);
  flush: Store['flush'] = (keyspace) => this.#store.flush(keyspace);
  keyFigures: Store['keyFigures'] = () => this.#store.keyFigures();
  countKeysInSlot: Store['countKeysInSlot'] = (...at) => this.#store.countKeysInSlot(...at);
  explain: Store['explain'] = (keyspace, key) => this.#store.explain(keyspace, key);

  nodeName: Store['nodeName'] = (id) => this.cluster.nodeName(id);

  get cluster(): Store['cluster'] {
    return this.#store.cluster;
  }

  wallMs: Store['wallMs'] = () => this.#store.wallMs();
}

/** A longer value is no counter. */
const DIGITS_MAX = 40;

/**
 * Tells one state of a key from every other: the names of the writes that it shows. A counter may
 * keep its name when what another node has added arrives, so its value belongs to the version.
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
