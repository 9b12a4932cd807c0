// The entrance for plain reads and writes: those of one key, whose only option is a time to live.
// What all clients send in one turn of the event loop is collected here and travels together: one
// batch of the log, one question to each other node, and no object for a key.
//
//   get, put ──► own copy ──► expected answer ──► end of the turn: other primaries are asked
//                                                    └─► the answer is confirmed, or corrected
//
// A request that does not fit is not taken, and the coordinator gets it: for example if this node
// is no primary of the key or would have to read it from disk, if a fallback has to stand in for a
// primary that is away, or if the key has several siblings. Nothing is decided here that the
// coordinator decides: a batch only recognizes that all replicas agree, and whatever differs
// becomes a request of its own.
//
// A client that sends a put and then a get of the same key reads its own write, because both use
// the own copy in this order. The other direction is up to the caller: a get that is read again
// could see a later put.

import type { ByteSpan } from '../../base/bytes.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { slotOfBytes } from '../../ring/slot.ts';
import { KeySpan } from '../../storage/engine.ts';
import type { ReplicationContext } from '../context.ts';
import type { Coordinator } from '../coordinator.ts';
import type { ExpectedAnswers, PlainRequests, PlainValue } from '../protocol/request.ts';
import { PlainCopies } from '../replica/plain-copies.ts';
import type { Meters } from './batch-dependencies.ts';
import { BatchScheduler } from './batch-scheduler.ts';
import { LinearizableRequests } from './linearizable-requests.ts';
import { OpenPuts } from './open-puts.ts';
import { PlainReads } from './plain-reads.ts';
import { PlainWrites } from './plain-writes.ts';
import { ReplicaSets } from './replica-sets.ts';

export class TurnBatches implements PlainRequests {
  readonly copies: PlainCopies;
  readonly #context: ReplicationContext;
  readonly #coordinator: Coordinator;
  readonly #scheduler: BatchScheduler;
  readonly #sets: ReplicaSets;
  readonly #reads: PlainReads;
  readonly #writes: PlainWrites;
  readonly #linearizable: LinearizableRequests;
  readonly #key = new KeySpan();
  /** Takes the requests of a linearizable keyspace only where this node leads. */
  readonly led: PlainRequests = {
    get: (keyspace, span, answers) => {
      const rules = this.#sets.rulesOf(keyspace);
      if (rules.r === undefined || this.#context.admission.isFull('read')) return false;
      return this.#noted(this.#linearizable.getLed(rules, this.#locate(keyspace, span), answers));
    },
    put: (keyspace, span, value, answers) => {
      const rules = this.#sets.rulesOf(keyspace);
      if (rules.w === undefined || this.#context.admission.isFull('write')) return false;
      return this.#noted(
        this.#linearizable.putLed(rules, this.#locate(keyspace, span), value, answers),
      );
    },
  };

  constructor(context: ReplicationContext, coordinator: Coordinator, meters: Meters) {
    const copies = new PlainCopies(context, context.replica);
    const scheduler = new BatchScheduler(context.clock, () => {
      this.#reads.endTick();
      this.#linearizable.endTick();
    });
    const sets = new ReplicaSets(context, coordinator, scheduler);
    const openPuts = new OpenPuts();
    const dependencies = { context, coordinator, meters, copies, openPuts, sets, scheduler };
    this.copies = copies;
    this.#context = context;
    this.#coordinator = coordinator;
    this.#scheduler = scheduler;
    this.#sets = sets;
    this.#reads = new PlainReads(dependencies);
    this.#writes = new PlainWrites(dependencies);
    this.#linearizable = new LinearizableRequests(dependencies, this.#reads);
  }

  get(keyspace: KeyspaceNumber, span: ByteSpan, answers: ExpectedAnswers): boolean {
    const rules = this.#sets.rulesOf(keyspace);
    if (rules.r === undefined || this.#context.admission.isFull('read')) return false;
    const key = this.#locate(keyspace, span);
    if (rules.keyspace.isLinearizable)
      return this.#noted(this.#linearizable.get(rules, key, answers));
    const set = this.#sets.setOf(rules, key);
    return set !== undefined && this.#noted(this.#reads.get(set, rules.r, key, answers));
  }

  put(
    keyspace: KeyspaceNumber,
    span: ByteSpan,
    value: PlainValue,
    answers: ExpectedAnswers,
  ): boolean {
    const rules = this.#sets.rulesOf(keyspace);
    if (rules.w === undefined || this.#context.admission.isFull('write')) return false;
    const { ttlMs } = rules.keyspace;
    if (ttlMs !== 0 && value.expiresAt === 0) value.expiresAt = this.#context.view.wallMs() + ttlMs;
    const key = this.#locate(keyspace, span);
    if (rules.keyspace.isLinearizable)
      return this.#noted(this.#linearizable.put(rules, key, value, answers));
    const set = this.#sets.setOf(rules, key);
    return set !== undefined && this.#noted(this.#writes.put(set, key, value, answers));
  }

  /** Sends what is waiting and forgets the replica sets, because the topology is about to change. */
  renew(): void {
    this.#scheduler.endTick();
    this.#coordinator.stores.sendAll();
    this.#sets.reset();
  }

  /** Counts the present request if it was taken. If not, the coordinator counts it. */
  #noted(isTaken: boolean): boolean {
    if (isTaken) this.#context.traffic.note(this.#key.slot);
    return isTaken;
  }

  #locate(keyspace: KeyspaceNumber, { bytes, from, length }: ByteSpan): KeySpan {
    const key = this.#key;
    key.keyspace = keyspace;
    key.slot = slotOfBytes(bytes, from, length);
    key.pointAt(bytes, from, length);
    return key;
  }
}
