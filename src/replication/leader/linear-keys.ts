// Reads and writes of linearizable keyspaces. Each happens at one moment between its begin and its
// end, the same for everybody, whatever nodes, clocks and networks do. The leader of the slot
// carries out all of them (reigns.ts):
//
//   write  decide on its own copy → write that → all other holders → more than half are durable
//   read   its own copy, as soon as enough others confirm the term
//
// Its own copy is the truth, except for what was written before its reign when not all others could
// be asked. Such a key is first learned from more than half of them, and written anew under the
// present term, even if it is not there. So whatever a lost leader left behind cannot come back,
// and after an unknown outcome a read decides what became of the write.
//
// Several keys are written together as in other keyspaces: an intent says what is about to be
// written (leader/intent.ts). Each reign begins with the end of what an intent tells about.

import type { Slot } from '../../base/ids.ts';
import { latestOf, liveSiblings } from '../../causality/siblings.ts';
import type { Sibling, StoredObject } from '../../causality/stored-object.ts';
import { covers, descends, EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import type { Answer } from '../../protocol/cluster-view.ts';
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
import { decide, needsRead, refuseGrowth } from '../replica/change.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { JointTurn } from '../replica/joint-turn.ts';
import { termIn, termOf } from '../replica/term-store.ts';
import {
  areAsRead,
  asItIs,
  decodeIntent,
  EXPIRED_FROM_THE_START,
  encodeIntent,
  intentKeyOf,
  type Rest,
  restOf,
} from './intent.ts';
import { JointWrite } from './joint-write.ts';
import { type Commit, type OpenWrite, placementOf, type Reign, Votes } from './reign.ts';
import { Reigns } from './reigns.ts';

type ItemChange = TransactionItem['change'];

/** A slot of a linearizable keyspace. */
export interface Place {
  readonly keyspace: Keyspace;
  readonly slot: Slot;
}

/**
 * What a change of some keys comes to. `over`: nothing was written, because the reign has ended or
 * a key has just expired. `late`: nor was it in the time of the request. `unreachable`: nor could
 * enough nodes keep it.
 */
type Changed = Commit | 'refused' | 'over' | 'late' | 'unreachable' | 'unknown';

/** A change that depends on the values before, or not. */
interface Update {
  /** Whether the values before do not matter, so that nobody has to find out what they are. */
  readonly isBlind: boolean;
  /** Decides on the copies, given in the order of the keys; undefined: nothing is to change. */
  decideAll(objects: readonly StoredObject[]): readonly ItemChange[] | undefined;
  /** The outcome if nothing is to change, when it is certain that the copies told the truth. */
  refusal(): WriteOutcome;
}

export class LinearKeys {
  readonly #context: ReplicationContext;
  /** Those of this node. */
  readonly reigns: Reigns;

  constructor(context: ReplicationContext) {
    this.#context = context;
    this.reigns = new Reigns(context, (reign, deadlineMs) => this.#endIntent(reign, deadlineMs));
  }

  /** The rest runs on the leader; linear-requests.ts finds it. Rejects as Engine.get. */
  async get(place: Place, key: Buffer, deadlineMs: number): Promise<GetOutcome> {
    const object = await this.#withReign(place, deadlineMs, (reign) => {
      return this.#read(reign, atOf(place, key), deadlineMs);
    });
    if (object === undefined) return { kind: 'no-answer', ...this.reachable(place) };
    // Whether it has expired was decided before the others were asked, and stays so.
    const values = object.siblings.filter(({ isTombstone }) => !isTombstone);
    const { context } = object;
    const receipt = { ...this.#receipt(place), token: latestOf(object)?.time };
    if (values.length === 0) return { kind: 'missing', context, receipt };
    return { kind: 'found', context, receipt, values };
  }

  /** Rejects as decide(), refuseGrowth() and Engine.write. */
  async write(place: Place, request: WriteRequest, deadlineMs: number): Promise<WriteOutcome> {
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
        refuseGrowth(place.keyspace, NO_SIZE, { siblings: 1, bytes: value.length });
        return [isTombstone ? DELETE : { kind: 'put', value, expiresAt }];
      },
      refusal: () => ({ kind: 'condition-failed', previous }),
    });
    return outcome.kind === 'ok' ? { ...outcome, previous } : outcome;
  }

  /** `condition-failed`: another writer came first, and nothing was written. */
  transact(
    place: Place,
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
        areSame = areAsRead(objects, items);
        return areSame && !isReading ? changes : undefined;
      },
      refusal: () => (areSame ? this.#readAll(place) : CONFLICT),
    });
  }

  /** MSETNX: all of the values, if none of the keys exists. */
  #writeAbsent(
    place: Place,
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

  /** Carries out an update of some keys of the slot, all of it or nothing. */
  async #update(
    place: Place,
    keys: readonly Buffer[],
    deadlineMs: number,
    { decideAll, isBlind, refusal }: Update,
  ): Promise<WriteOutcome> {
    const outcome = await this.#withReign(place, deadlineMs, async (reign) => {
      if (!isBlind) {
        const known = keys.map((key) => this.#isKnown(reign, atOf(place, key), deadlineMs));
        if ((await Promise.all(known)).includes(false)) return undefined;
      }
      const changed = await this.#change(reign, keys, deadlineMs, decideAll);
      if (changed !== 'refused') return this.#outcomeOf(changed, place);
      return (await this.#isAsRead(reign, keys)) ? refusal() : undefined;
    });
    return outcome ?? this.#notApplied(place);
  }

  /**
   * Runs `act` under a reign of this node, again if it answers undefined. Undefined if there is no
   * such reign, or no time is left.
   */
  async #withReign<T>(
    place: Place,
    deadlineMs: number,
    act: (reign: Reign) => Promise<T | undefined>,
  ): Promise<T | undefined> {
    const { clock } = this.#context;
    while (clock.monotonicMs() < deadlineMs) {
      const reign = await this.reigns.over(place.keyspace.number, place.slot, deadlineMs);
      if (reign === undefined) return undefined;
      const result = await act(reign);
      if (result !== undefined) return result;
      const { got, needed } = this.reachable(place);
      if (got < needed) return undefined;
      // Without a pause nothing else would happen on this node, and so nothing would change.
      await new Promise<void>((resolve) => void clock.after(PAUSE_MS, resolve));
    }
    return undefined;
  }

  /** Undefined if the reign has ended. */
  async #read(reign: Reign, at: KeyAt, deadlineMs: number): Promise<StoredObject | undefined> {
    const { engine, replica, view } = this.#context;
    const name = nameOf(at.key);
    const open = reign.openWrites.get(name);
    const found = engine.get(at);
    const stored = found instanceof Promise ? await found : found;
    // Somebody has written the key while the disk was read.
    if (reign.openWrites.get(name) !== open) return this.#read(reign, at, deadlineMs);
    const object = replica.objectOf(at, stored?.value);
    const isCurrent = reign.isCurrent(latestOf(object), view.wallMs());
    if (open === undefined) {
      if (!isCurrent) return this.#renew(reign, at, deadlineMs);
      return (await this.reigns.confirm(reign)) ? object : undefined;
    }
    // The others may have kept the write before this read began, and promised another term since.
    const are = await Promise.all([open.done, this.reigns.confirm(reign)]);
    return isCurrent && !are.includes(false) ? object : undefined;
  }

  /** Makes sure that this copy says what the key is. Returns whether it does. */
  async #isKnown(reign: Reign, at: KeyAt, deadlineMs: number): Promise<boolean> {
    const { engine, replica, view } = this.#context;
    const found = engine.get(at);
    const stored = found instanceof Promise ? await found : found;
    const latest = latestOf(replica.objectOf(at, stored?.value));
    if (reign.isCurrent(latest, view.wallMs())) return true;
    return (await this.#renew(reign, at, deadlineMs)) !== undefined;
  }

  /** False if a key has expired since #isKnown(): nobody may hear of that before it is deleted. */
  #areCurrent(reign: Reign, objects: readonly StoredObject[]): boolean {
    const nowMs = this.#context.view.wallMs();
    return objects.every((object) => reign.isCurrent(latestOf(object), nowMs));
  }

  /** Writes a key anew as it is. Undefined if the reign has ended. */
  async #renew(reign: Reign, at: KeyAt, deadlineMs: number): Promise<StoredObject | undefined> {
    if (!reign.isSettled && !(await this.#learn(reign, at, deadlineMs))) return undefined;
    const commit = await this.#change(reign, [at.key], deadlineMs, ([object]) => {
      return [asItIs(object as StoredObject, this.#context.view.wallMs())];
    });
    if (typeof commit === 'string' || !(await commit.done)) return undefined;
    return commit.objects.get(nameOf(at.key));
  }

  /** Merges into this copy what more than half of the primaries have of the key. */
  #learn(reign: Reign, at: KeyAt, deadlineMs: number): Promise<boolean> {
    const { clock, peers, replica, view } = this.#context;
    const { keyspace, voters } = reign.placement;
    const heard = new Votes(reign.placement, view.self);
    const others = [...new Set(voters.flat())].filter((member) => member !== view.self);
    let left = others.length;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const take = async (answer: Answer) => {
      if (answer.kind !== 'object') return false;
      if (answer.object !== undefined) await replica.merge(keyspace, at, answer.object);
      return true;
    };
    const onAnswer = async (member: number, answer: Answer) => {
      // A disk that refuses the copy refuses the write that follows too.
      if (await take(answer).catch(() => false)) heard.add(member);
      // If it has promised a later term, this ends the reign: there is nothing more to wait for.
      if (answer.kind === 'refused') await this.reigns.confirm(reign);
      left -= 1;
      if (heard.isEnough() || left === 0 || reign.isOver) resolve(heard.isEnough());
    };
    if (others.length === 0) resolve(true);
    else {
      const budgetMs = deadlineMs - clock.monotonicMs();
      const request = { kind: 'learn-key', ...at, term: reign.term } as const;
      peers.ask(others, { request, budgetMs, onAnswer });
    }
    return promise;
  }

  /**
   * Whether what this node has just read of the keys was, and is, the truth: their writes have come
   * to an end, and nobody else leads the slot.
   */
  async #isAsRead(reign: Reign, keys: readonly Buffer[]): Promise<boolean> {
    const open = keys.map((key) => reign.openWrites.get(nameOf(key))?.done ?? true);
    if ((await Promise.all(open)).includes(false)) return false;
    return await this.reigns.confirm(reign);
  }

  /** Lets `decideAll` change some keys of the slot; undefined: it refuses. */
  async #change(
    reign: Reign,
    keys: readonly Buffer[],
    deadlineMs: number,
    decideAll: Update['decideAll'],
  ): Promise<Changed> {
    const { actor, clock, replica } = this.#context;
    // Transactions of a slot run one after the other, because they share its intent.
    const intents = keys.length > 1 ? [intentKeyOf(reign.placement.slot)] : [];
    return await replica.together(reign.placement, [...intents, ...keys], async (turn) => {
      if (isLastIntent(reign, keys)) await reign.lastJoint?.done;
      await turn.ready();
      if (clock.monotonicMs() >= deadlineMs) return 'late';
      // Since the reign was found the slot may have got other holders, who need the write too.
      if (!this.reigns.holds(reign)) return 'over';
      const objects = turn.objects.slice(intents.length);
      const changes = decideAll(objects);
      if (changes === undefined) return this.#areCurrent(reign, objects) ? 'refused' : 'over';
      const { got, needed } = this.reigns.reachable(reign.placement.sides);
      if (got < needed) return 'unreachable';
      if (intents.length === 0) return this.#store(reign, turn, changes, deadlineMs) ?? 'over';
      const isOne = changes.filter((change) => change !== undefined).length === 1;
      if (isOne) return this.#store(reign, turn, [undefined, ...changes], deadlineMs) ?? 'over';
      const items = keys.map((key, place): TransactionItem => {
        const { context } = objects[place] as StoredObject;
        return { key, context, change: changes[place] };
      });
      const last = reign.lastJoint;
      let told = last === undefined ? items : this.#withLast(reign, last, items);
      if (told === undefined) {
        await last?.done;
        if (clock.monotonicMs() >= deadlineMs) return 'late';
        told = items;
      }
      const author = actor.current;
      const value = encodeIntent({ time: reign.term, items: told });
      const change = { kind: 'put', value, expiresAt: EXPIRED_FROM_THE_START } as const;
      const intent = this.#store(reign, turn, [change], deadlineMs);
      if (intent === undefined) return 'over';
      if (!(await this.#areDone([intent, last], deadlineMs))) {
        // The next reign carries it out, before anybody reads.
        reign.isOver = true;
        return 'unknown';
      }
      // By later dots of the same actor the next reign sees that this has begun (restOf).
      if (actor.current !== author) reign.isOver = true;
      try {
        // The intent stays: while some copies of the keys travel alone, it tells of the others.
        const commit = this.#store(reign, turn, [undefined, ...changes], deadlineMs);
        if (commit !== undefined) reign.beginJoint(commit);
        return commit ?? 'unknown';
      } catch {
        // A full disk, for example. The next reign carries out what the intent says.
        reign.isOver = true;
        return 'unknown';
      }
    });
  }

  /** Whether the writes are done before the deadline: until then their client waits. */
  async #areDone(writes: readonly (OpenWrite | undefined)[], deadlineMs: number): Promise<boolean> {
    const { clock } = this.#context;
    const late = Promise.withResolvers<readonly boolean[]>();
    const timer = clock.after(deadlineMs - clock.monotonicMs(), () => late.resolve([false]));
    const are = await Promise.race([late.promise, Promise.all(writes.map((each) => each?.done))]);
    timer.cancel();
    return !are.includes(false) && clock.monotonicMs() < deadlineMs;
  }

  /**
   * The items of an intent that replaces that of the last transaction, whose keys may not have
   * arrived yet: so it tells what these are, too. Undefined if one of them was written since.
   */
  #withLast(
    reign: Reign,
    { objects }: Commit,
    items: readonly TransactionItem[],
  ): readonly TransactionItem[] | undefined {
    const { engine, replica, view } = this.#context;
    const all = new Map(items.map((item) => [nameOf(item.key), item]));
    for (const [name, object] of objects) {
      const own = all.get(name);
      if (own?.change !== undefined) continue;
      const key = Buffer.from(name, 'latin1');
      const at = atOf(reign.placement, key);
      const stored = engine.get(at);
      if (stored === undefined || stored instanceof Promise) return undefined;
      const { context } = replica.objectOf(at, stored.value);
      if (!descends(object.context, context)) return undefined;
      all.set(name, { key, context, change: asItIs(object, view.wallMs()) });
    }
    return [...all.values()];
  }

  /** Writes here and sends it to the others; undefined if the reign is over. */
  #store(
    reign: Reign,
    turn: JointTurn,
    changes: readonly ItemChange[],
    deadlineMs: number,
  ): Commit | undefined {
    const { terms } = this.#context;
    const { at, placement, term } = reign;
    // A copy of a later term may have come, behind the back of both leaders.
    const latest = Math.max(...turn.objects.map(termOf));
    if (latest > term) {
      // If the disk fails meanwhile, the copy still tells its term.
      Promise.resolve(terms.promise(at, latest)).catch(() => undefined);
    }
    if (terms.promised(at) > term) reign.isOver = true;
    if (reign.isOver) return undefined;
    const time = reign.nextTime();
    const { copies, own } = turn.writeNow(time, changes);
    const { holders, keyspace, later, need } = placement;
    const write = new JointWrite(this.#context, {
      ...{ keyspace, holders, later, need, deadlineMs, own, token: time },
      copies: { ...at, term, copies },
    });
    // The copies of the turn are those after the write, in the order of the keys.
    const after = turn.objects.filter((_, place) => changes[place] !== undefined);
    const objects = new Map(copies.map(({ key }, place) => [nameOf(key), after[place]!]));
    const commit = { objects, write, done: write.run() };
    reign.begin(commit);
    return commit;
  }

  /**
   * Carries out, or forgets, what an earlier leader was about to write to several keys. It is
   * written as a transaction of this reign, because this leader may be lost on the way as well.
   */
  async #endIntent(reign: Reign, deadlineMs: number): Promise<boolean> {
    const { engine, replica, view, watermarks } = this.#context;
    const { isSettled, placement } = reign;
    const at = atOf(placement, intentKeyOf(placement.slot));
    if (!isSettled && !(await this.#learn(reign, at, deadlineMs))) return false;
    const stored = await engine.get(at);
    const told = stored && latestOf(replica.objectOf(at, stored.value));
    const isOurs = told !== undefined && termIn(told.time) === reign.term;
    if (told === undefined || told.isTombstone || isOurs) return true;
    const { items } = decodeIntent(told.value);
    const keys = items.map(({ key }) => key);
    const learned = keys.map((key) => {
      return isSettled || this.#learn(reign, atOf(placement, key), deadlineMs);
    });
    if ((await Promise.all(learned)).includes(false)) return false;
    let rest: Rest | undefined;
    let changed = await this.#change(reign, keys, deadlineMs, (objects) => {
      // All nodes had the same keys then, and this one is yet to erase the intent. By the watermark
      // absent keys would seem to have seen it.
      const isPurged = covers(watermarks.watermarkOf(at), told.dot);
      rest = isPurged ? NOTHING_LEFT : restOf({ told: told.dot, items }, objects, view.wallMs());
      return rest.isDone && isSettled ? undefined : rest.changes;
    });
    if (rest?.isDone && isSettled) return true;
    if (rest !== undefined && rest.changes === undefined) {
      changed = await this.#change(reign, [at.key], deadlineMs, () => [DELETE]);
    }
    return typeof changed !== 'string' && (await changed.done);
  }

  /** Undefined if nothing was written and the change should be tried again. */
  async #outcomeOf(
    changed: Exclude<Changed, 'refused'>,
    place: Place,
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

  /** Of a transaction that changes nothing: all its reads were of one moment. */
  #readAll(place: Place): WriteOutcome {
    const receipt = { ...this.#receipt(place), settled: Promise.resolve() };
    const dot = this.#context.actor.last;
    return { kind: 'ok', dot, context: EMPTY_VECTOR, previous: undefined, receipt };
  }

  #receipt({ keyspace }: Place): Receipt {
    const { view } = this.#context;
    const nodes = [view.nodeId(view.self)];
    return { nodes, fallbacks: [], durability: keyspace.durability, epoch: view.epoch };
  }

  #notApplied(place: Place): NotApplied {
    return { kind: 'not-applied', ...this.writable(place) };
  }

  /** How many of the primaries seem alive, and how many are needed. */
  reachable({ keyspace, slot }: Place): Progress {
    return this.reigns.reachable(placementOf(this.#context.view, keyspace.number, slot).voters);
  }

  /** The same for a write, which needs enough of them on both sides of a slot that moves. */
  writable({ keyspace, slot }: Place): Progress {
    return this.reigns.reachable(placementOf(this.#context.view, keyspace.number, slot).sides);
  }
}

/** Before a request is tried again under another reign. */
const PAUSE_MS = 2;
const DELETE = { kind: 'delete' } as const;
const NOTHING_LEFT: Rest = { isDone: false, changes: undefined };
const NO_SIZE = { siblings: 0, bytes: 0 };
const CONFLICT: WriteOutcome = { kind: 'condition-failed', previous: undefined };

/** Whether the only key is that of an intent which is still needed. */
function isLastIntent({ lastJoint, placement }: Reign, keys: readonly Buffer[]): boolean {
  if (lastJoint === undefined || keys.length > 1) return false;
  return intentKeyOf(placement.slot).equals(keys[0] as Buffer);
}

function atOf({ keyspace, slot }: Place, key: Buffer): KeyAt {
  return { keyspace: keyspace.number, slot, key };
}

function nameOf(key: Buffer): string {
  return key.toString('latin1');
}
