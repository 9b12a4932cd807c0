// The leader of one group in the transactions across groups, for one term. It takes requests, and
// returns what to log and what to answer. coordinator.ts has the other side.
//
//            lock          prepare              commit, abort
//   (none) ───────► active ───────► intent ───────────────────► (none)
//                     │               │ commit, if it is parallel
//                     │    decide     ▼         forget
//                     ├───────────► decision ─────────────────► (none)
//                     └── validate, abort, wounded, lease over ► (none)
//
// Active transactions exist only in memory, and are lost with the term. Intents and decisions are
// in the log (open-records.ts).
//
// The caller logs the effects in their order, or ends the term. It sends an answer only when all
// effects so far are committed, and a majority has confirmed the term since the request arrived.
// For a request with `skipsTermCheck`, the coordinator gets that confirmation.

import { assert } from '../../base/assert.ts';
import type { Slot } from '../../base/ids.ts';
import type {
  Answer,
  CommitRecord,
  CommitRequest,
  DecideRequest,
  Decision,
  Grant,
  Intent,
  LockRequest,
  PrepareRequest,
  SlotKey,
  TransactionId,
} from '../../dynamo/protocol/messages/commit-messages.ts';
import { listIds } from '../../dynamo/protocol/messages/commit-messages.ts';
import type { LockHolder, LockTable } from './lock-table.ts';

/** What a participant may know about its node. */
export interface ParticipantView {
  readonly term: number;
  epoch(): number;
  wallMs(): number;
  /** Returns the last term whose writes a flush of the keyspace has erased, or 0. */
  flushedTerm(): number;
  /** Whether this group executes the commands of the slot. */
  executes(slot: Slot): boolean;
  /** Returns the name of a key in the lock table. */
  nameOf(key: SlotKey): string;
}

export interface Effect {
  readonly answer: Answer;
  readonly records?: readonly CommitRecord[] | undefined;
  /** The objects that take effect, in the same entry as the records. */
  readonly writes?: readonly Buffer[] | undefined;
}

export interface Locked {
  readonly grant: Grant;
  /** For each key of the request, the transaction that has it instead, if any. */
  readonly obstacles: readonly (LockHolder | undefined)[];
}

interface Active {
  readonly grant: Grant;
  readonly holder: LockHolder;
  readonly keys: SlotKey[];
  readonly neverWaits: boolean;
}

const YES: Effect = { answer: 'yes' };
const NO: Effect = { answer: 'no' };

export function termOfGrant(grant: Grant): number {
  return Number.parseInt(grant, 10);
}

export class Participant {
  readonly #view: ParticipantView;
  readonly #locks: LockTable;
  readonly #active = new Map<TransactionId, Active>();
  readonly #intents = new Map<TransactionId, { intent: Intent; holder: LockHolder }>();
  readonly #decisions = new Map<TransactionId, Decision>();
  /** The transactions that have ended, and whose writes may not be in the log yet. */
  readonly #ended: LockHolder[] = [];
  #grantCount = 0;

  /** Begins a term with the open records of the leader's log. */
  constructor(view: ParticipantView, locks: LockTable, open: readonly (Intent | Decision)[]) {
    this.#view = view;
    this.#locks = locks;
    for (const record of open) {
      if (record.kind === 'decision') this.#decisions.set(record.id, record);
      else this.#restore(record);
    }
  }

  get isEmpty(): boolean {
    return this.#active.size + this.#intents.size + this.#decisions.size === 0;
  }

  listOpenRecords(): (Intent | Decision)[] {
    const intents = Array.from(this.#intents.values(), ({ intent }) => intent);
    return [...intents, ...this.#decisions.values()];
  }

  findIntent(id: TransactionId): Intent | undefined {
    return this.#intents.get(id)?.intent;
  }

  /**
   * Whether the group may pass a barrier of this epoch. After the barrier, another group may
   * execute the slots that this group has lost, and the members of this group may leave the
   * cluster.
   */
  mayPassBarrier(epoch: number): boolean {
    return this.listOpenRecords().every((record) => record.epoch >= epoch);
  }

  /** Locks the keys that are free. Returns undefined if the transaction must begin again. */
  lock(request: LockRequest): Locked | undefined {
    if (!this.#executesAll(request.keys)) return undefined;
    const active = this.#find(request) ?? this.#begin(request);
    if (active === undefined) return undefined;
    const { grant, holder, keys } = active;
    const obstacles = request.keys.map((key) => {
      const obstacle = this.#acquire(active, this.#view.nameOf(key));
      if (holder.names.length > keys.length) keys.push(key);
      return obstacle;
    });
    return { grant, obstacles };
  }

  #acquire({ holder, neverWaits }: Active, name: string): LockHolder | undefined {
    const other = this.#locks.holderOf(name);
    if (other !== undefined && other !== holder) {
      if (neverWaits || this.#active.get(other.id)?.neverWaits) return other;
    }
    return this.#locks.acquire(holder, name);
  }

  /** Whether the next releaseEnded() releases the locks of this holder. */
  hasEnded(holder: LockHolder): boolean {
    return this.#ended.includes(holder);
  }

  /** After the answer `yes` to any request but `inquire`, the transaction needs no lease. */
  handle(request: Exclude<CommitRequest, LockRequest>): Effect {
    if ('furtherIds' in request) {
      const effects = listIds(request).map((id) => this.handle({ kind: request.kind, id }));
      const records = effects.flatMap((each) => each.records ?? []);
      return { answer: 'yes', records, writes: effects.flatMap((each) => each.writes ?? []) };
    }
    const effect = this.#execute(request);
    // A late copy of the first request may have locked keys again.
    if (effect.answer === 'yes' && request.kind !== 'inquire') this.expire(request.id);
    return effect;
  }

  #execute(request: Exclude<CommitRequest, LockRequest>): Effect {
    const { id } = request;
    switch (request.kind) {
      case 'prepare':
        return this.#prepare(request);
      case 'decide':
        return this.#decide(request);
      case 'validate': {
        const active = this.#confirm(request);
        if (active !== undefined) this.#ended.push(active.holder);
        return active === undefined ? NO : YES;
      }
      case 'commit':
      case 'abort':
        return this.#resolve(id, request.kind);
      case 'inquire':
        if (this.#decisions.has(id)) return YES;
        if (this.#intents.has(id)) return { answer: 'prepared' };
        // Without its grant, which is never given again, the transaction cannot be decided.
        return this.#find({ id, grant: undefined }) === undefined ? NO : { answer: 'undecided' };
      case 'forget':
        return this.#decisions.delete(id) ? { answer: 'yes', records: [{ kind: 'end', id }] } : YES;
    }
  }

  /** Releases the locks of the ended transactions. Call it when all effects are in the log. */
  releaseEnded(): void {
    for (const holder of this.#ended.splice(0)) this.#locks.release(holder);
  }

  /** Takes the locks from a transaction, unless it is prepared. That is always safe. */
  expire(id: TransactionId): void {
    const active = this.#active.get(id);
    this.#active.delete(id);
    if (active !== undefined) this.#locks.release(active.holder);
  }

  #restore(intent: Intent): void {
    const holder = this.#locks.open({ id: intent.id, sinceMs: intent.loggedMs });
    for (const key of intent.keys) {
      const obstacle = this.#locks.acquire(holder, this.#view.nameOf(key));
      assert(obstacle === undefined, 'no two open intents have the same key');
    }
    this.#locks.prepare(holder);
    this.#intents.set(intent.id, { intent, holder });
  }

  #begin(request: LockRequest): Active | undefined {
    if (request.grant !== undefined) return undefined;
    this.#grantCount += 1;
    const grant = `${this.#view.term}.${this.#grantCount}`;
    const { neverWaits = false } = request;
    const active: Active = { grant, holder: this.#locks.open(request), keys: [], neverWaits };
    this.#active.set(request.id, active);
    return active;
  }

  /** Returns the transaction if it has the locks of this grant, or without a grant any locks. */
  #find({ id, grant }: Pick<LockRequest, 'id' | 'grant'>): Active | undefined {
    const active = this.#active.get(id);
    if (active?.holder.state !== 'active') return undefined;
    return grant === undefined || grant === active.grant ? active : undefined;
  }

  #executesAll(keys: readonly SlotKey[]): boolean {
    return keys.every(({ slot }) => this.#view.executes(slot));
  }

  /**
   * Returns the transaction if its keys are as it has read them. It cannot be wounded afterwards.
   */
  #confirm(request: Pick<PrepareRequest, 'id' | 'grant'>): Active | undefined {
    const active = this.#find(request);
    if (active === undefined || !this.#executesAll(active.keys)) return undefined;
    this.#active.delete(request.id);
    this.#locks.prepare(active.holder);
    return active;
  }

  #prepare(request: PrepareRequest): Effect {
    const { id, home, peers, writes } = request;
    if (this.#intents.has(id)) return YES;
    const active = this.#confirm(request);
    if (active === undefined) return NO;
    const intent: Intent = {
      kind: 'intent',
      id,
      epoch: this.#view.epoch(),
      loggedMs: this.#view.wallMs(),
      home,
      term: this.#view.term,
      keys: active.keys,
      writes,
      ...(peers && { peers }),
    };
    this.#intents.set(id, { intent, holder: active.holder });
    return { answer: 'yes', records: [intent] };
  }

  #decide(request: DecideRequest): Effect {
    const { id, participants } = request;
    const writes = [request.writes];
    if (this.#decisions.has(id)) return YES;
    const active = this.#confirm(request);
    if (active === undefined) return NO;
    this.#ended.push(active.holder);
    if (participants.length === 0) return { answer: 'yes', writes };
    const decision: Decision = {
      kind: 'decision',
      id,
      epoch: this.#view.epoch(),
      loggedMs: this.#view.wallMs(),
      participants,
    };
    this.#decisions.set(id, decision);
    return { answer: 'yes', records: [decision], writes };
  }

  #resolve(id: TransactionId, outcome: 'commit' | 'abort'): Effect {
    const prepared = this.#intents.get(id);
    if (prepared === undefined) return YES;
    const { holder, intent } = prepared;
    this.#intents.delete(id);
    this.#ended.push(holder);
    // A transaction that has read its keys before a flush is ordered before that flush.
    const takesEffect = outcome === 'commit' && intent.term > this.#view.flushedTerm();
    const writes = takesEffect ? [intent.writes] : undefined;
    const records: CommitRecord[] = [{ kind: 'end', id }];
    const { epoch, loggedMs, peers } = intent;
    // A peer that finds neither an intent nor a decision here would abort.
    if (peers !== undefined && outcome === 'commit') {
      const decision: Decision = { kind: 'decision', id, epoch, loggedMs, participants: peers };
      this.#decisions.set(id, decision);
      records.push(decision);
    }
    return { answer: 'yes', records, writes };
  }
}
