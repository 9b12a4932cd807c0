// Reads and writes in linearizable keyspaces. Each operation takes effect at a single instant
// between its start and its end, for all clients, regardless of node, clock and network faults. The
// slot's leader executes all operations (leaderships.ts):
//
//   write  decide on the local copy → write it → send to all other replicas → a majority is durable
//   read   return the local copy as soon as enough other replicas confirm the term
//
// The leader's local copy is authoritative, except for keys written before its leadership if it
// could not compare copies with all other replicas. Such a key is first read from a majority and
// rewritten under the current term, even if the key is absent. Writes left behind by a failed
// leader therefore cannot reappear, and after an unknown outcome the next read decides whether the
// write took effect.
//
// Multi-key writes are atomic, as in other keyspaces: an intent records the planned writes
// (leader/intent.ts). Each leadership starts by resolving any stored intent.

import type { Slot } from '../../base/ids.ts';
import { latestOf, liveSiblings } from '../../causality/siblings.ts';
import type { Sibling, StoredObject } from '../../causality/stored-object.ts';
import { covers, descends, EMPTY_VECTOR } from '../../causality/version-vector.ts';
import { sleep } from '../../host/host.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import type { PeerResponse } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { Progress } from '../../protocol/quorum-requirement.ts';
import type {
  GetOutcome,
  LiveValue,
  NotApplied,
  Receipt,
  TransactionItem,
  WriteOutcome,
  WriteRequest,
} from '../../protocol/request.ts';
import { checkObjectGrowth, decide, needsRead } from '../replica/change.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { MultiKeyLock } from '../replica/multi-key-lock.ts';
import { termIn, termOf } from '../replica/term-store.ts';
import {
  areUnchangedSinceRead,
  decodeIntent,
  encodeIntent,
  findRemainingWrites,
  INTENT_EXPIRY,
  intentKeyOf,
  type RemainingWrites,
  toRewriteChange,
} from './intent.ts';
import {
  type Commit,
  type Leadership,
  type PendingWrite,
  placementOf,
  Votes,
} from './leadership.ts';
import { Leaderships } from './leaderships.ts';
import { MultiKeyWrite } from './multi-key-write.ts';

type ItemChange = TransactionItem['change'];

/** A slot of a linearizable keyspace. */
export interface LinearSlot {
  readonly keyspace: Keyspace;
  readonly slot: Slot;
}

/**
 * The result of changing a set of keys. Nothing was written in these cases: `over` (the leadership
 * has ended or a key has just expired), `late` (the request deadline has passed) and `unreachable`
 * (too few nodes are available to store the write).
 */
type ChangeResult = Commit | 'refused' | 'over' | 'late' | 'unreachable' | 'unknown';

/** A change to a set of keys, which may depend on their previous values. */
interface Update {
  /** Whether the update ignores the previous values, so that they need not be read. */
  readonly isBlind: boolean;
  /**
   * Computes the changes from the copies, which are in key order. Returns undefined if nothing
   * should change.
   */
  decideAll(objects: readonly StoredObject[]): readonly ItemChange[] | undefined;
  /**
   * Returns the outcome of an update that changes nothing. Called once the copies are confirmed to
   * be current.
   */
  refusal(): WriteOutcome;
}

export class LinearKeys {
  readonly #context: ReplicationContext;
  /** The leaderships held by this node. */
  readonly leaderships: Leaderships;

  constructor(context: ReplicationContext) {
    this.#context = context;
    this.leaderships = new Leaderships(context, (leadership, deadlineMs) =>
      this.#resolveIntent(leadership, deadlineMs),
    );
  }

  /**
   * Reads a key. This method and the following methods run on the slot leader; linear-requests.ts
   * routes requests there. Rejects with the errors of Engine.get.
   */
  async get(place: LinearSlot, key: Buffer, deadlineMs: number): Promise<GetOutcome> {
    const object = await this.#withLeadership(place, deadlineMs, (leadership) => {
      return this.#read(leadership, keyAtOf(place, key), deadlineMs);
    });
    if (object === undefined) return { kind: 'no-answer', ...this.reachable(place) };
    // Expiry was checked before the other replicas confirmed the term, and is not checked again.
    const values = object.siblings.filter(({ isTombstone }) => !isTombstone);
    const { context } = object;
    const receipt = { ...this.#receipt(place), token: latestOf(object)?.time };
    if (values.length === 0) return { kind: 'missing', context, receipt };
    return { kind: 'found', context, receipt, values };
  }

  /**
   * Writes a key on the slot leader. Rejects with the errors of decide(), checkObjectGrowth() and
   * Engine.write.
   */
  async write(place: LinearSlot, request: WriteRequest, deadlineMs: number): Promise<WriteOutcome> {
    const { change, key } = request;
    if (change.kind === 'put-all') {
      const keys = [{ key, value: change.value }, ...change.others];
      return this.#writeAbsent(place, keys, deadlineMs);
    }
    const { view } = this.#context;
    let previous: LiveValue | undefined;
    const outcome = await this.#update(place, [key], deadlineMs, {
      isBlind: !needsRead(request),
      decideAll: ([before]) => {
        const decision = decide(place.keyspace, before as StoredObject, request, view.wallMs());
        previous = decision.previous;
        if (decision.kind === 'condition-failed') return undefined;
        const { expiresAt, isTombstone, value } = decision;
        checkObjectGrowth(place.keyspace, NO_SIZE, { siblings: 1, bytes: value.length });
        return [isTombstone ? DELETE : { kind: 'put', value, expiresAt }];
      },
      refusal: () => ({ kind: 'condition-failed', previous }),
    });
    return outcome.kind === 'ok' ? { ...outcome, previous } : outcome;
  }

  /**
   * Commits a transaction. The outcome `condition-failed` means that a conflicting write came first
   * and nothing was written.
   */
  transact(
    place: LinearSlot,
    items: readonly TransactionItem[],
    deadlineMs: number,
  ): Promise<WriteOutcome> {
    const keys = items.map(({ key }) => key);
    const changes = items.map(({ change }) => change);
    const isReading = changes.every((change) => change === undefined);
    let areSame = false;
    return this.#update(place, keys, deadlineMs, {
      isBlind: false,
      decideAll: (objects) => {
        areSame = areUnchangedSinceRead(objects, items);
        return areSame && !isReading ? changes : undefined;
      },
      refusal: () => (areSame ? this.#readOnlyOutcome(place) : CONFLICT),
    });
  }

  /** Implements MSETNX: writes all values if none of the keys exists. */
  #writeAbsent(
    place: LinearSlot,
    values: readonly { readonly key: Buffer; readonly value: Buffer }[],
    deadlineMs: number,
  ): Promise<WriteOutcome> {
    const { view } = this.#context;
    const { ttlMs } = place.keyspace;
    const keys = values.map(({ key }) => key);
    return this.#update(place, keys, deadlineMs, {
      isBlind: false,
      decideAll: (objects) => {
        const nowMs = view.wallMs();
        if (objects.some((object) => liveSiblings(object, nowMs).length > 0)) return undefined;
        const expiresAt = ttlMs === 0 ? 0 : nowMs + ttlMs;
        return values.map(({ value }) => ({ kind: 'put', value, expiresAt }));
      },
      refusal: () => CONFLICT,
    });
  }

  /** Applies an update to keys of one slot atomically. */
  async #update(
    place: LinearSlot,
    keys: readonly Buffer[],
    deadlineMs: number,
    { decideAll, isBlind, refusal }: Update,
  ): Promise<WriteOutcome> {
    const outcome = await this.#withLeadership(place, deadlineMs, async (leadership) => {
      if (!isBlind) {
        const known = keys.map((key) =>
          this.#ensureCurrent(leadership, keyAtOf(place, key), deadlineMs),
        );
        if ((await Promise.all(known)).includes(false)) return undefined;
      }
      const changed = await this.#change(leadership, keys, deadlineMs, decideAll);
      if (changed !== 'refused') return this.#outcomeOf(changed, place);
      return (await this.#confirmRead(leadership, keys)) ? refusal() : undefined;
    });
    return outcome ?? this.#notApplied(place);
  }

  /**
   * Runs `act` under this node's leadership, and retries while it returns undefined. Returns
   * undefined if this node cannot become the leader or the deadline has passed.
   */
  async #withLeadership<T>(
    place: LinearSlot,
    deadlineMs: number,
    act: (leadership: Leadership) => Promise<T | undefined>,
  ): Promise<T | undefined> {
    const { clock } = this.#context;
    while (clock.monotonicMs() < deadlineMs) {
      const leadership = await this.leaderships.acquire(
        place.keyspace.number,
        place.slot,
        deadlineMs,
      );
      if (leadership === undefined) return undefined;
      const result = await act(leadership);
      if (result !== undefined) return result;
      const { got, needed } = this.reachable(place);
      if (got < needed) return undefined;
      // Yield to the event loop, because otherwise no state could change before the retry.
      await sleep(clock, RETRY_DELAY_MS);
    }
    return undefined;
  }

  /** Reads a key. Returns undefined if the leadership has ended. */
  async #read(
    leadership: Leadership,
    at: KeyAt,
    deadlineMs: number,
  ): Promise<StoredObject | undefined> {
    const { engine, replica, view } = this.#context;
    const name = nameOf(at.key);
    const open = leadership.pendingWrites.get(name);
    const found = engine.get(at);
    const stored = found instanceof Promise ? await found : found;
    // Retry if the key was written during the disk read.
    if (leadership.pendingWrites.get(name) !== open) return this.#read(leadership, at, deadlineMs);
    const object = replica.objectOf(at, stored?.value);
    const isCurrent = leadership.isCurrent(latestOf(object), view.wallMs());
    if (open === undefined) {
      if (!isCurrent) return this.#rewriteKey(leadership, at, deadlineMs);
      return (await this.leaderships.confirm(leadership)) ? object : undefined;
    }
    // Confirm the term too, because the other replicas may have stored the write before this read
    // began and promised a later term since.
    const results = await Promise.all([open.done, this.leaderships.confirm(leadership)]);
    return isCurrent && !results.includes(false) ? object : undefined;
  }

  /** Ensures that the local copy of the key is authoritative. Returns whether that succeeded. */
  async #ensureCurrent(leadership: Leadership, at: KeyAt, deadlineMs: number): Promise<boolean> {
    const { engine, replica, view } = this.#context;
    const found = engine.get(at);
    const stored = found instanceof Promise ? await found : found;
    const latest = latestOf(replica.objectOf(at, stored?.value));
    if (leadership.isCurrent(latest, view.wallMs())) return true;
    return (await this.#rewriteKey(leadership, at, deadlineMs)) !== undefined;
  }

  /**
   * Returns false if a key has expired since #ensureCurrent(), because no client may observe the
   * expiry before the key is deleted.
   */
  #areCurrent(leadership: Leadership, objects: readonly StoredObject[]): boolean {
    const nowMs = this.#context.view.wallMs();
    return objects.every((object) => leadership.isCurrent(latestOf(object), nowMs));
  }

  /** Rewrites a key with its current state. Returns undefined if the leadership has ended. */
  async #rewriteKey(
    leadership: Leadership,
    at: KeyAt,
    deadlineMs: number,
  ): Promise<StoredObject | undefined> {
    if (!leadership.isSettled && !(await this.#readFromMajority(leadership, at, deadlineMs)))
      return undefined;
    const commit = await this.#change(leadership, [at.key], deadlineMs, ([object]) => {
      return [toRewriteChange(object as StoredObject, this.#context.view.wallMs())];
    });
    if (typeof commit === 'string' || !(await commit.done)) return undefined;
    return commit.objects.get(nameOf(at.key));
  }

  /** Reads the key from a majority of the primaries and merges their copies into the local copy. */
  #readFromMajority(leadership: Leadership, at: KeyAt, deadlineMs: number): Promise<boolean> {
    const { clock, peers, replica, view } = this.#context;
    const { keyspace, voters } = leadership.placement;
    const responders = new Votes(leadership.placement, view.self);
    const others = [...new Set(voters.flat())].filter((member) => member !== view.self);
    let pendingCount = others.length;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const mergeResponse = async (response: PeerResponse) => {
      if (response.kind !== 'object') return false;
      if (response.object !== undefined) await replica.merge(keyspace, at, response.object);
      return true;
    };
    const onResponse = async (member: number, response: PeerResponse) => {
      // The error can be ignored, because a disk that rejects the copy also rejects the subsequent
      // write.
      if (await mergeResponse(response).catch(() => false)) responders.add(member);
      // If the member has promised a later term, confirm() ends the leadership and the wait can
      // stop.
      if (response.kind === 'refused') await this.leaderships.confirm(leadership);
      pendingCount -= 1;
      if (responders.isEnough() || pendingCount === 0 || leadership.isFinished)
        resolve(responders.isEnough());
    };
    if (others.length === 0) resolve(true);
    else {
      const budgetMs = deadlineMs - clock.monotonicMs();
      const request = { kind: 'learn-key', ...at, term: leadership.term } as const;
      peers.sendRequest(others, { request, budgetMs, onResponse });
    }
    return promise;
  }

  /**
   * Whether the values just read were, and still are, authoritative: the pending writes to the keys
   * have succeeded, and no other node leads the slot.
   */
  async #confirmRead(leadership: Leadership, keys: readonly Buffer[]): Promise<boolean> {
    const open = keys.map((key) => leadership.pendingWrites.get(nameOf(key))?.done ?? true);
    if ((await Promise.all(open)).includes(false)) return false;
    return await this.leaderships.confirm(leadership);
  }

  /**
   * Applies the changes that `decideAll` computes for keys of the slot. `decideAll` returns
   * undefined to reject the update.
   */
  async #change(
    leadership: Leadership,
    keys: readonly Buffer[],
    deadlineMs: number,
    decideAll: Update['decideAll'],
  ): Promise<ChangeResult> {
    const { actor, clock, replica } = this.#context;
    // The transactions of a slot run sequentially, because they share the slot's intent key.
    const intents = keys.length > 1 ? [intentKeyOf(leadership.placement.slot)] : [];
    return await replica.together(leadership.placement, [...intents, ...keys], async (turn) => {
      if (isLastIntent(leadership, keys)) await leadership.lastMultiKeyWrite?.done;
      await turn.ready();
      if (clock.monotonicMs() >= deadlineMs) return 'late';
      // The slot may have gained replicas since the leadership was looked up, and they need the
      // write too.
      if (!this.leaderships.holds(leadership)) return 'over';
      const objects = turn.objects.slice(intents.length);
      const changes = decideAll(objects);
      if (changes === undefined) return this.#areCurrent(leadership, objects) ? 'refused' : 'over';
      const { got, needed } = this.leaderships.reachable(leadership.placement.sides);
      if (got < needed) return 'unreachable';
      if (intents.length === 0) return this.#store(leadership, turn, changes, deadlineMs) ?? 'over';
      const isOne = changes.filter((change) => change !== undefined).length === 1;
      if (isOne)
        return this.#store(leadership, turn, [undefined, ...changes], deadlineMs) ?? 'over';
      const items = keys.map((key, place): TransactionItem => {
        const { context } = objects[place] as StoredObject;
        return { key, context, change: changes[place] };
      });
      const last = leadership.lastMultiKeyWrite;
      let intended =
        last === undefined ? items : this.#mergeWithLastIntent(leadership, last, items);
      if (intended === undefined) {
        await last?.done;
        if (clock.monotonicMs() >= deadlineMs) return 'late';
        intended = items;
      }
      const author = actor.current;
      const value = encodeIntent({ time: leadership.term, items: intended });
      const change = { kind: 'put', value, expiresAt: INTENT_EXPIRY } as const;
      const intent = this.#store(leadership, turn, [change], deadlineMs);
      if (intent === undefined) return 'over';
      if (!(await this.#areDone([intent, last], deadlineMs))) {
        // The next leadership completes the intent before it serves any read.
        leadership.isFinished = true;
        return 'unknown';
      }
      // The next leadership detects a started transaction by later dots of the same actor
      // (findRemainingWrites).
      if (actor.current !== author) leadership.isFinished = true;
      try {
        // The intent is kept because the keys may be replicated separately, and it identifies the
        // keys that are still missing.
        const commit = this.#store(leadership, turn, [undefined, ...changes], deadlineMs);
        if (commit !== undefined) leadership.beginMultiKeyWrite(commit);
        return commit ?? 'unknown';
      } catch {
        // The write failed, for example because the disk is full. The next leadership completes the
        // intent.
        leadership.isFinished = true;
        return 'unknown';
      }
    });
  }

  /** Whether all writes succeed before the deadline, which is when their client stops waiting. */
  async #areDone(
    writes: readonly (PendingWrite | undefined)[],
    deadlineMs: number,
  ): Promise<boolean> {
    const { clock } = this.#context;
    const late = Promise.withResolvers<readonly boolean[]>();
    const timer = clock.after(deadlineMs - clock.monotonicMs(), () => late.resolve([false]));
    const results = await Promise.race([
      late.promise,
      Promise.all(writes.map((each) => each?.done)),
    ]);
    timer.cancel();
    return !results.includes(false) && clock.monotonicMs() < deadlineMs;
  }

  /**
   * Returns the items for an intent that replaces the previous transaction's intent. The result
   * includes the previous transaction's keys, because they may not have been replicated yet.
   * Returns undefined if one of those keys has been written since.
   */
  #mergeWithLastIntent(
    leadership: Leadership,
    { objects }: Commit,
    items: readonly TransactionItem[],
  ): readonly TransactionItem[] | undefined {
    const { engine, replica, view } = this.#context;
    const all = new Map(items.map((item) => [nameOf(item.key), item]));
    for (const [name, object] of objects) {
      const own = all.get(name);
      if (own?.change !== undefined) continue;
      const key = Buffer.from(name, 'latin1');
      const at = keyAtOf(leadership.placement, key);
      const stored = engine.get(at);
      if (stored === undefined || stored instanceof Promise) return undefined;
      const { context } = replica.objectOf(at, stored.value);
      if (!descends(object.context, context)) return undefined;
      all.set(name, { key, context, change: toRewriteChange(object, view.wallMs()) });
    }
    return [...all.values()];
  }

  /**
   * Writes the changes locally and sends them to the other replicas. Returns undefined if the
   * leadership has ended.
   */
  #store(
    leadership: Leadership,
    turn: MultiKeyLock,
    changes: readonly ItemChange[],
    deadlineMs: number,
  ): Commit | undefined {
    const { terms } = this.#context;
    const { at, placement, term } = leadership;
    // A copy from a later term may have arrived without either leader's involvement.
    const latest = Math.max(...turn.objects.map(termOf));
    if (latest > term) {
      // The error can be ignored: if the disk fails, the copy itself still records its term.
      Promise.resolve(terms.promise(at, latest)).catch(() => undefined);
    }
    if (terms.promised(at) > term) leadership.isFinished = true;
    if (leadership.isFinished) return undefined;
    const time = leadership.nextTime();
    const { copies, own } = turn.writeNow(time, changes);
    const { holders, keyspace, later, need } = placement;
    const write = new MultiKeyWrite(this.#context, {
      ...{ keyspace, holders, later, need, deadlineMs, own, token: time },
      copies: { ...at, term, copies },
    });
    // The locked objects reflect the state after the write, in key order.
    const after = turn.objects.filter((_, place) => changes[place] !== undefined);
    const objects = new Map(copies.map(({ key }, place) => [nameOf(key), after[place]!]));
    const commit = { objects, write, done: write.run() };
    leadership.begin(commit);
    return commit;
  }

  /**
   * Completes or discards a multi-key write that an earlier leader had prepared. The write is
   * repeated as a transaction of this leadership, because this leader may also fail partway
   * through.
   */
  async #resolveIntent(leadership: Leadership, deadlineMs: number): Promise<boolean> {
    const { engine, replica, view, watermarks } = this.#context;
    const { isSettled, placement } = leadership;
    const at = keyAtOf(placement, intentKeyOf(placement.slot));
    if (!isSettled && !(await this.#readFromMajority(leadership, at, deadlineMs))) return false;
    const stored = await engine.get(at);
    const intended = stored && latestOf(replica.objectOf(at, stored.value));
    const isOurs = intended !== undefined && termIn(intended.time) === leadership.term;
    if (intended === undefined || intended.isTombstone || isOurs) return true;
    const { items } = decodeIntent(intended.value);
    const keys = items.map(({ key }) => key);
    const learned = keys.map((key) => {
      return isSettled || this.#readFromMajority(leadership, keyAtOf(placement, key), deadlineMs);
    });
    if ((await Promise.all(learned)).includes(false)) return false;
    let rest: RemainingWrites | undefined;
    let changed = await this.#change(leadership, keys, deadlineMs, (objects) => {
      // A purged intent means that all nodes had the same keys at that time, and this node has yet
      // to erase the intent. The watermark would make absent keys appear to have seen the
      // transaction.
      const isPurged = covers(watermarks.watermarkOf(at), intended.dot);
      rest = isPurged
        ? NOTHING_LEFT
        : findRemainingWrites({ intentDot: intended.dot, items }, objects, view.wallMs());
      return rest.isDone && isSettled ? undefined : rest.changes;
    });
    if (rest?.isDone && isSettled) return true;
    if (rest !== undefined && rest.changes === undefined) {
      changed = await this.#change(leadership, [at.key], deadlineMs, () => [DELETE]);
    }
    return typeof changed !== 'string' && (await changed.done);
  }

  /**
   * Converts a change result to a write outcome. Returns undefined if nothing was written and the
   * change should be retried.
   */
  async #outcomeOf(
    changed: Exclude<ChangeResult, 'refused'>,
    place: LinearSlot,
  ): Promise<WriteOutcome | undefined> {
    if (changed === 'over') return undefined;
    if (changed === 'late' || changed === 'unreachable') return this.#notApplied(place);
    if (changed === 'unknown') return { kind: 'indeterminate', ...this.writable(place) };
    const { done, objects, write } = changed;
    if (!(await done)) return { kind: 'indeterminate', ...write.quorum.progress() };
    const { receipt } = write;
    const { context, siblings } = [...objects.values()].at(-1) as StoredObject;
    const { dot } = siblings[0] as Sibling;
    return { kind: 'ok', dot, context, previous: undefined, receipt };
  }

  /** Returns the outcome of a read-only transaction whose reads formed a consistent snapshot. */
  #readOnlyOutcome(place: LinearSlot): WriteOutcome {
    const receipt = { ...this.#receipt(place), settled: Promise.resolve() };
    const dot = this.#context.actor.last;
    return { kind: 'ok', dot, context: EMPTY_VECTOR, previous: undefined, receipt };
  }

  #receipt({ keyspace }: LinearSlot): Receipt {
    const { view } = this.#context;
    const nodes = [view.nodeId(view.self)];
    return { nodes, fallbacks: [], durability: keyspace.durability, epoch: view.epoch };
  }

  #notApplied(place: LinearSlot): NotApplied {
    return { kind: 'not-applied', ...this.writable(place) };
  }

  /** Returns the number of primaries that appear alive and the number required. */
  reachable({ keyspace, slot }: LinearSlot): Progress {
    return this.leaderships.reachable(
      placementOf(this.#context.view, keyspace.number, slot).voters,
    );
  }

  /**
   * Like reachable(), but for a write, which needs a majority of both the old and the new primaries
   * during a slot migration.
   */
  writable({ keyspace, slot }: LinearSlot): Progress {
    return this.leaderships.reachable(placementOf(this.#context.view, keyspace.number, slot).sides);
  }
}

/** Delay before a request is retried under a new leadership. */
const RETRY_DELAY_MS = 2;
const DELETE = { kind: 'delete' } as const;
const NOTHING_LEFT: RemainingWrites = { isDone: false, changes: undefined };
const NO_SIZE = { siblings: 0, bytes: 0 };
const CONFLICT: WriteOutcome = { kind: 'condition-failed', previous: undefined };

/** Whether `keys` contains only the key of an intent that is still needed. */
function isLastIntent(
  { lastMultiKeyWrite, placement }: Leadership,
  keys: readonly Buffer[],
): boolean {
  if (lastMultiKeyWrite === undefined || keys.length > 1) return false;
  return intentKeyOf(placement.slot).equals(keys[0] as Buffer);
}

function keyAtOf({ keyspace, slot }: LinearSlot, key: Buffer): KeyAt {
  return { keyspace: keyspace.number, slot, key };
}

function nameOf(key: Buffer): string {
  return key.toString('latin1');
}
