// An in-memory store for unit tests of commands, without replication. The test controls its clock
// and its failures. For a single client it behaves like the real store, which is tested elsewhere
// with real clients.

import { assert } from '../../../src/base/assert.ts';
import { ByteSpan } from '../../../src/base/bytes.ts';
import { KvorumError } from '../../../src/base/errors.ts';
import type { Address, ClusterId, KeyspaceNumber, NodeId, Slot } from '../../../src/base/ids.ts';
import { NO_LIMITS } from '../../../src/cluster/keyspace/eviction/size-limits.ts';
import { encodeCursor } from '../../../src/cluster/keyspace/listing/cursor-numbers.ts';
import type { KeyStatistics } from '../../../src/cluster/keyspace/listing/key-counts.ts';
import { isOnPage, startOfSlot } from '../../../src/cluster/keyspace/listing/key-positions.ts';
import type { ChangeOutcome } from '../../../src/cluster/node/control/members/member-changes.ts';
import type { Explanation } from '../../../src/cluster/node/explanation.ts';
import { ServerLink } from '../../../src/cluster/node/server-link.ts';
import {
  type ClusterInfo,
  type ClusterStatus,
  HEALTHY,
  type MemberStatus,
  type OwnedRange,
  type Route,
} from '../../../src/cluster/node/status.ts';
import type { ChangeLibraries, Store } from '../../../src/cluster/node/store.ts';
import type { Gate } from '../../../src/dynamo/admission/admission.ts';
import type { Actor } from '../../../src/dynamo/causality/dot.ts';
import type {
  Execution,
  StoredPages,
  TransactionOutcome,
  TransactionRequest,
  TransactionRunner,
  Transactions,
} from '../../../src/dynamo/protocol/execution.ts';
import { DEFAULT_KEYSPACE } from '../../../src/dynamo/protocol/keyspace.ts';
import {
  type Change,
  type FastPathRequests,
  type FastPathValue,
  type GetOutcome,
  type GetRequest,
  type KeyPage,
  type KeyPosition,
  type ListRequest,
  type LiveValue,
  NO_FAST_PATH,
  type PreparedReplies,
  type WriteOk,
  type WriteOutcome,
  type WriteReceipt,
  type WriteRequest,
} from '../../../src/dynamo/protocol/request.ts';
import { slotOf } from '../../../src/dynamo/ring/slot.ts';
import type { Proposal } from '../../../src/log/leader/proposals/proposal.ts';
import { HeadCache } from '../../../src/parts/datatypes/head-cache.ts';
import { evaluateEdit } from '../../../src/parts/datatypes/strings/edit.ts';

const SECOND = { ...DEFAULT_KEYSPACE, number: 1 as KeyspaceNumber, name: 'second' };

/** Three members that each own a third of the ring; this node is the first. */
export const TEST_MEMBERS: readonly MemberStatus[] = [1, 2, 3].map((n) => ({
  id: String(n).repeat(40) as NodeId,
  name: `n${n}`,
  host: `h${n}`,
  rack: 'r1',
  dataCenter: 'd1',
  capacity: 1,
  clientAddress: `127.0.0.1:${7000 + n}` as Address,
  httpAddress: `127.0.0.1:${8000 + n}` as Address,
  peerAddress: `127.0.0.1:${9000 + n}` as Address,
  isAlive: true,
  state: 'in',
  health: HEALTHY,
  slots: 5461,
}));

const THIRDS: readonly OwnedRange[] = [
  { from: 0 as Slot, to: 5460 as Slot, owner: TEST_MEMBERS[0]!.id },
  { from: 5461 as Slot, to: 10_922 as Slot, owner: TEST_MEMBERS[1]!.id },
  { from: 10_923 as Slot, to: 16_383 as Slot, owner: TEST_MEMBERS[2]!.id },
];

interface StoredEntry {
  readonly key: Buffer;
  readonly live: LiveValue;
}

/** A gate that admits everything until the test closes it. */
export class TestGate implements Gate {
  isShut = false;
  readonly isBacklogged = false;
  #onFree: (() => void) | undefined;

  isFull(_kind: 'read' | 'write'): boolean {
    return this.isShut;
  }

  refusal(kind: 'read' | 'write'): KvorumError | undefined {
    return this.isShut ? new KvorumError('OVERLOADED', `no ${kind} now`, 'Later.') : undefined;
  }

  whenFree(callback: () => void): void {
    this.#onFree = callback;
  }

  open(): void {
    this.isShut = false;
    this.#onFree?.();
  }
}

/** Lets a server see all keyspaces of the store with `order = "key"`. */
export function withKeyOrder<Each extends Store>(store: Each): Each {
  const value = store.keyspaces.map((keyspace) => ({ ...keyspace, order: 'key' }));
  return Object.defineProperty(store, 'keyspaces', { value });
}

export class TestStore implements Store, ClusterInfo {
  readonly cluster: ClusterInfo = this;
  /** The token of all receipts, as in a linearizable keyspace. */
  token: number | undefined;
  plain: FastPathRequests = NO_FAST_PATH;
  readonly keyspaces = [DEFAULT_KEYSPACE, SECOND];
  /** Injected outcomes that the next requests return instead of accessing the data. */
  nextRead: GetOutcome | undefined;
  nextWrites: WriteOutcome[] = [];
  readonly gate = new TestGate();
  readonly servers = new ServerLink();
  readonly limits = NO_LIMITS;
  partitioning: Store['partitioning'] = {
    admit: () => undefined,
    refusal: () => undefined,
    commitsAcrossGroups: () => false,
    migratesAcrossGroups: () => false,
  };
  libraries: readonly string[] = [];
  /** Whether all nodes are reachable for a flush. */
  isWhole = true;
  members = TEST_MEMBERS;
  owners = THIRDS;
  epoch = 1;
  isServing = true;
  nowMs = 1_700_000_000_000;
  #writes = 0;
  #entries = this.keyspaces.map(() => new Map<string, StoredEntry>());
  readonly #cursors = new Map<number, KeyPosition>();

  readonly #pages = new Map<string, Buffer>();
  #runner: TransactionRunner | undefined;
  #lastTransaction: Promise<unknown> = Promise.resolve();
  readonly transactions: Transactions = {
    setRunner: (runner) => {
      this.#runner = runner;
    },
    countCopies: async ({ receipt }) => receipt.nodes.length,
    // Waiters are a part of the log, so sim/ tests them.
    wait: () => ({ outcome: Promise.resolve({ kind: 'waited' }), cancel: () => undefined }),
    submit: (request) => {
      const turn = (request.proposal as Proposal | undefined)?.whenFirst();
      if (turn === undefined) this.#submit(request);
      else void turn.then(() => this.#submit(request));
    },
  };

  #submit(request: TransactionRequest): void {
    const outcome = this.#lastTransaction.then(() => this.#execute(request));
    this.#lastTransaction = Promise.allSettled([outcome]);
    outcome.then(
      (each) => request.onOutcome(each),
      (error) => request.onOutcome({ kind: 'failed', error }),
    );
  }

  async get(request: GetRequest): Promise<GetOutcome> {
    return this.nextRead ?? this.#get(request);
  }

  #get({ keyspace, key }: GetRequest): ReturnType<Execution['get']> {
    const live = this.#liveValue(keyspace, key);
    const known = { context: [], receipt: this.receipt() };
    return live ? { kind: 'found', values: [live], ...known } : { kind: 'missing', ...known };
  }

  async write(request: WriteRequest): Promise<WriteOutcome> {
    return this.nextWrites.shift() ?? this.#write(request);
  }

  #write(request: WriteRequest): ReturnType<Execution['write']> {
    const { keyspace, key, condition } = request;
    const previous = this.#liveValue(keyspace, key);
    const change = plainChange(request.change, previous);
    if (change === undefined) return { kind: 'condition-failed', previous };
    const requested = condition === 'unchanged' ? undefined : condition;
    const wanted = change.kind === 'put' ? requested : 'present';
    if (wanted && (wanted === 'present') !== (previous !== undefined)) {
      return { kind: 'condition-failed', previous };
    }
    const held = this.#entries[keyspace]!;
    const name = key.toString('latin1');
    const dot = { actor: 1, counter: ++this.#writes } as unknown as WriteOk['dot'];
    if (change.kind === 'delete') held.delete(name);
    else {
      const value = Buffer.from(change.kind === 'put' ? change.value : previous!.value);
      const kept = change.expiresAt === 'keep' ? (previous?.expiresAt ?? 0) : 0;
      const expiresAt = typeof change.expiresAt === 'number' ? change.expiresAt : kept;
      const { isCollection } = change.kind === 'put' ? change : previous!;
      const live = {
        value,
        expiresAt,
        dot,
        time: this.#writes,
        ...(isCollection && { isCollection }),
      };
      held.set(name, { key: Buffer.from(key), live });
    }
    return { kind: 'ok', dot, context: [], previous, receipt: this.receipt() };
  }

  async #execute({
    keyspace,
    transaction,
    slot: firstSlot,
  }: TransactionRequest): Promise<TransactionOutcome> {
    const injected = this.nextWrites.shift();
    if (injected) return injected as TransactionOutcome;
    const held = this.#entries[keyspace]!;
    const undoSteps: (() => unknown)[] = [];
    const undoTo = (length: number) => {
      for (const step of undoSteps.splice(length).reverse()) step();
    };
    /** Whether each written key existed before its first write. */
    const existed = new Map<string, boolean>();
    const exists = (key: Buffer) => this.#get({ keyspace, key }).kind === 'found';
    const execution: Execution = {
      ...{ keyspace: this.keyspaces[keyspace]!, nowMs: this.nowMs, isIncomplete: false },
      laterCommandCount: 0,
      hasRefusedSlot: false,
      heads: new HeadCache(),
      get: (key) => this.#get({ keyspace, key }),
      peek: (key) => {
        const outcome = this.#get({ keyspace, key });
        return outcome.kind === 'found' ? outcome.values[0] : undefined;
      },
      hadKey: (key) => existed.get(key.toString('latin1')) ?? exists(key),
      write: (request) => {
        const name = request.key.toString('latin1');
        if (!existed.has(name)) existed.set(name, exists(request.key));
        const before = held.get(name);
        undoSteps.push(() => (before ? held.set(name, before) : held.delete(name)));
        return this.#write(request);
      },
      pagesOf: (_, id) => this.#pagesOf(id, undoSteps),
      refusalOf: (slot) =>
        slot === firstSlot || execution.isAdmitted
          ? undefined
          : this.partitioning.refusal(keyspace),
      load: () => undefined,
      requireLargeTransaction: () => undefined,
      awaitRunningCommands: async () => undefined,
      undo: () => undoTo(0),
      decline: () => undoTo(0),
    };
    try {
      const result = await this.#runner!(transaction, execution);
      return {
        kind: 'executed',
        result,
        receipt: undoSteps.length > 0 ? this.receipt() : undefined,
      };
    } catch (thrown) {
      undoTo(0);
      throw thrown;
    }
  }

  /** Only free() removes pages: on a node, a background task frees all others. */
  #pagesOf(id: number, undoSteps: (() => unknown)[]): StoredPages {
    const all = this.#pages;
    const set = (number: number, page: Buffer | undefined) => {
      const name = `${pages.id}:${number}`;
      const before = all.get(name);
      undoSteps.push(() => (before ? all.set(name, before) : all.delete(name)));
      if (page === undefined) all.delete(name);
      else all.set(name, page);
    };
    const pages = {
      id,
      read: (number: number) => {
        const page = all.get(`${pages.id}:${number}`);
        assert(page !== undefined, 'a page that is referred to exists');
        return page;
      },
      prefetch: () => true,
      write: (number: number, page: Buffer) => {
        pages.id ||= ++this.#writes;
        set(number, page);
      },
      free: (number: number) => set(number, undefined),
      detach: (number: number) => set(number, undefined),
      moveTo: () => true,
    };
    return pages;
  }

  async swapDatabases(): Promise<void> {
    throw new Error('SWAPDB needs a topology, so sim/ tests it');
  }

  async changeLibraries(change: ChangeLibraries): Promise<ChangeOutcome> {
    this.libraries = change(this.libraries);
    return { kind: 'decided', topology: Buffer.alloc(0) };
  }

  valueOf(keyspace: KeyspaceNumber, key: Buffer): Buffer | undefined {
    return this.#liveValue(keyspace, key)?.value;
  }

  expiryOf(keyspace: KeyspaceNumber, key: Buffer): number {
    return this.#liveValue(keyspace, key)?.expiresAt ?? 0;
  }

  async listKeys({ keyspace, from, count, lastSlot }: ListRequest): Promise<KeyPage> {
    const sorted = [...this.#entries[keyspace]!.values()]
      .filter(({ key }) => this.#liveValue(keyspace, key))
      .map(({ key }) => ({ key, slot: slotOf(key) }))
      .filter(({ slot }) => slot <= (lastSlot ?? slot))
      .sort((a, b) => a.slot - b.slot || a.key.compare(b.key))
      .filter(({ slot, key }) => isOnPage({ from, next: undefined }, slot, key));
    const last = sorted.length > count ? sorted[count - 1] : undefined;
    const next = last && { slot: last.slot, after: last.key };
    return { kind: 'page', keys: sorted.slice(0, count).map(({ key }) => key), next };
  }

  saveCursor(_keyspace: KeyspaceNumber, position: KeyPosition): number {
    const cursor = encodeCursor({ slot: position.slot, issuer: 0, serial: this.#cursors.size });
    this.#cursors.set(cursor, position);
    return cursor;
  }

  async loadCursor(_keyspace: KeyspaceNumber, cursor: number): Promise<KeyPosition> {
    return this.#cursors.get(cursor) ?? startOfSlot(0);
  }

  async pickKey(): Promise<undefined> {
    return undefined;
  }

  async countKeys(keyspace: KeyspaceNumber): Promise<number> {
    return this.#entries[keyspace]!.size;
  }

  async flush(keyspace: KeyspaceNumber): Promise<boolean> {
    if (!this.isWhole) return false;
    this.#entries[keyspace]!.clear();
    return true;
  }

  keyFigures(): KeyStatistics {
    const keyspaces = this.keyspaces.map(({ number }) => {
      const liveValues = [...this.#entries[number]!.values()].flatMap(({ key }) => {
        const live = this.route(number, slotOf(key)).isLocal && this.#liveValue(number, key);
        return live ? [live] : [];
      });
      const leftMs = liveValues.flatMap(({ expiresAt }) =>
        expiresAt ? [expiresAt - this.nowMs] : [],
      );
      const meanLeftMs = leftMs.reduce((sum, ms) => sum + ms, 0) / Math.max(1, leftMs.length);
      const keys = liveValues.length;
      return { number, keys, storedKeys: keys, expiring: { keys: leftMs.length, meanLeftMs } };
    });
    return { keyspaces, expired: 0 };
  }

  whenCountable(): undefined {
    return undefined;
  }

  countKeysInSlot(keyspace: KeyspaceNumber, slot: Slot): number {
    return [...this.#entries[keyspace]!.values()].filter(({ key }) => slotOf(key) === slot).length;
  }

  async explain(keyspace: KeyspaceNumber, key: Buffer): Promise<Explanation> {
    const { name, conflictRule } = this.keyspaces[keyspace]!;
    const slot = slotOf(key);
    return {
      keyspace: name,
      conflictRule,
      slot,
      replicas: [],
      standIns: [],
      hintsFor: [],
      writes: [],
      isAgreed: true,
    };
  }

  route(_keyspace: KeyspaceNumber, slot: Slot): Route {
    const { owner } = this.owners.find(({ from, to }) => from <= slot && slot <= to)!;
    const target = this.members.find(({ id }) => id === owner)!;
    return { target, isLocal: target === this.members[0] };
  }

  status(): ClusterStatus {
    const { epoch, members, owners, isServing } = this;
    const clusterId = 'c'.repeat(32) as ClusterId;
    return { clusterId, epoch, self: members[0]!.id, members, owners, isServing };
  }

  ownersTag(): string {
    return JSON.stringify(this.owners);
  }

  ownersWithoutSelf(): OwnedRange[] {
    const [self, next] = this.members.map(({ id }) => id);
    if (next === undefined) return [];
    return this.owners.map((range) => (range.owner === self ? { ...range, owner: next } : range));
  }

  nodeName(id: NodeId): string {
    return this.members.find((member) => member.id === id)!.name;
  }

  nodeDataCenter(id: NodeId): string {
    return this.members.find((member) => member.id === id)!.dataCenter;
  }

  wallMs(): number {
    return this.nowMs;
  }

  wallUs(): number {
    return this.nowMs * 1_000;
  }

  #liveValue(keyspace: KeyspaceNumber, key: Buffer): LiveValue | undefined {
    const live = this.#entries[keyspace]!.get(key.toString('latin1'))?.live;
    return live && (live.expiresAt === 0 || live.expiresAt > this.nowMs) ? live : undefined;
  }

  receipt(): WriteReceipt {
    const nodes = this.members.map(({ id }) => id);
    const { epoch, token } = this;
    const settled = Promise.resolve();
    return { nodes, fallbacks: [], durability: 'fsync', epoch, settled, token };
  }
}

/** Resolves an edit to the resulting put or delete; undefined if it writes nothing. */
function plainChange(change: Change, previous: LiveValue | undefined) {
  if (change.kind !== 'edit') return change;
  const { next } = evaluateEdit(change, previous);
  if (next === undefined) return undefined;
  if (next === 'deleted') return { kind: 'delete' } as const;
  const expiresAt = next.expiresAt ?? 'keep';
  const isCollection = change.name === 'expiry' ? previous?.isCollection : undefined;
  return { kind: 'put', value: next.make(), expiresAt, isCollection } as const;
}

type Corrected = Parameters<PreparedReplies['correct']>[1];

/**
 * Serves fast-path requests from a TestStore. The test decides which requests are accepted, which
 * expected replies are wrong, and when each is confirmed or corrected.
 */
export class TestPlainRequests implements FastPathRequests {
  /** Callbacks that each confirm or correct one reply, in request order. */
  readonly unanswered: ((outcome?: Corrected) => Promise<void>)[] = [];
  takes: () => boolean = () => true;
  isWrong: () => boolean = () => false;
  /** Decides whether a read is final. Final reads are not added to `unanswered`. */
  isFinal: () => boolean = () => false;
  readonly #store: TestStore;

  constructor(store: TestStore) {
    this.#store = store;
  }

  get(keyspace: KeyspaceNumber, span: ByteSpan, replies: PreparedReplies): boolean {
    if (!this.takes()) return false;
    const key = Buffer.from(span.view());
    const value = this.#store.valueOf(keyspace, key);
    const isWrong = this.isWrong();
    const isFinal = !isWrong && this.isFinal();
    const expected = isWrong ? (value === undefined ? Buffer.from('wrong') : undefined) : value;
    const receipt = this.#store.receipt();
    const expiresAt = this.#store.expiryOf(keyspace, key);
    const live = { dot: { actor: 1 as Actor, counter: 1 }, time: 1, expiresAt };
    const found = { ...live, value: spanOf(expected ?? Buffer.alloc(0)), context: NO_CONTEXT };
    const answer = expected
      ? replies.expectValue(found, receipt, isFinal)
      : replies.expectMissing([], receipt, isFinal);
    if (isFinal) return true;
    this.unanswered.push(async (outcome) => {
      if (outcome !== undefined) replies.correct(answer, outcome);
      else if (isWrong) replies.correct(answer, await this.#store.get({ keyspace, key }));
      else replies.confirm(answer);
    });
    return true;
  }

  put(
    keyspace: KeyspaceNumber,
    span: ByteSpan,
    valueSpan: FastPathValue,
    replies: PreparedReplies,
  ): boolean {
    if (!this.takes()) return false;
    const key = Buffer.from(span.view());
    const value = Buffer.from(valueSpan.view());
    const written = this.#store.write({
      keyspace,
      key,
      change: { kind: 'put', value, expiresAt: valueSpan.expiresAt },
    });
    const isWrong = this.isWrong();
    const dot = { actor: 1 as Actor, counter: 1 };
    const answer = replies.expectWritten(this.#store.receipt(), dot, NO_CONTEXT);
    this.unanswered.push(async (outcome) => {
      if (outcome !== undefined) replies.correct(answer, outcome);
      else if (isWrong) replies.correct(answer, await written);
      else replies.confirm(answer);
    });
    return true;
  }

  /** As on a real node, the delete takes effect only when its reply is resolved. */
  delete(keyspace: KeyspaceNumber, span: ByteSpan, replies: PreparedReplies): boolean {
    if (!this.takes()) return false;
    const request = {
      keyspace,
      key: Buffer.from(span.view()),
      change: { kind: 'delete' },
    } as const;
    const dot = { actor: 1 as Actor, counter: 1 };
    const answer = replies.expectWritten(this.#store.receipt(), dot, NO_CONTEXT);
    this.unanswered.push(async (outcome) => {
      replies.correct(answer, outcome ?? (await this.#store.write(request)));
    });
    return true;
  }

  load(): undefined {
    return undefined;
  }
}

/** An encoded version vector without entries. */
const NO_CONTEXT = spanOf(Buffer.of(0));

function spanOf(bytes: Buffer): ByteSpan {
  const span = new ByteSpan();
  span.pointAt(bytes);
  return span;
}
