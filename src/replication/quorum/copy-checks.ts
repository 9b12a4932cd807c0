// Checks whether the local copies equal what a quorum read would return. Every write that depends
// on the old value needs this check. The copies are usually current, so no values have to be read:
// the keys of one event-loop tick are compared with another primary in a single request. Keys that
// differ, or that cannot be checked this way, get an individual quorum read (quorum-reader.ts).

import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { BatchItems } from '../../protocol/batch-items.ts';
import { areLocal, type PeerCall, type PeerResponse } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { Request } from '../../protocol/messages.ts';
import type { QuorumRequirement } from '../../protocol/quorum-requirement.ts';
import { KeySpan } from '../../storage/engine.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { FastPathCopies } from '../replica/fast-path-copies.ts';
import { FillingBatches } from './filling-batches.ts';
import { DISK_SLOW_MS } from './hedger.ts';
import type { QuorumReader } from './quorum-reader.ts';
import type { DeadlineSweep, PendingWrite } from './replicated-write.ts';

interface Dependencies {
  readonly context: ReplicationContext;
  readonly reader: QuorumReader;
  readonly ownDisk: DeadlineSweep;
}

export class CopyChecks {
  readonly #dependencies: Dependencies;
  readonly #copies: FastPathCopies;
  readonly #key = new KeySpan();
  readonly #batches: FillingBatches<CheckBatch>;

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies;
    this.#batches = new FillingBatches(dependencies.context.clock);
    this.#copies = new FastPathCopies(dependencies.context, dependencies.context.replica);
  }

  /**
   * Resolves with whether the local copy is current. Returns undefined if the key needs an
   * individual quorum read. Never rejects.
   */
  isCurrent(keyspace: Keyspace, at: KeyAt, need: QuorumRequirement): Promise<boolean> | undefined {
    const { rebuild, view } = this.#dependencies.context;
    const [share] = need;
    const isUsual = need.length === 1 && share?.needed === 2 && share.among === undefined;
    if (!isUsual || rebuild.isRebuilding(at)) return undefined;
    const member = this.#selectPeer(view.primaries(keyspace, at.slot));
    if (member === undefined) return undefined;
    const key = this.#key;
    key.keyspace = at.keyspace;
    key.slot = at.slot;
    key.pointAt(at.key);
    const peeked = this.#copies.peek(key);
    if (peeked === 'other') return undefined;
    const make = () => new CheckBatch(this.#dependencies, keyspace, member);
    const batch = this.#batches.next(`${keyspace.number}:${member}`, make);
    return batch.add(key, this.#copies, peeked === 'found');
  }

  /**
   * Selects another primary, provided that this node is a primary and all primaries are in the
   * local data center. If all are late, as under overload, a late primary is still selected,
   * because individual reads would add to the load.
   */
  #selectPeer(primaries: readonly MemberIndex[]): MemberIndex | undefined {
    const { context, reader } = this.#dependencies;
    const { clock, view } = context;
    const count = primaries.length;
    const self = primaries.indexOf(view.self);
    if (self < 0 || !areLocal(view, primaries)) return undefined;
    const nowMs = clock.monotonicMs();
    const rotation = reader.nextRotation();
    let late: MemberIndex | undefined;
    for (let i = 0; i < count - 1; i++) {
      const index = (self + 1 + ((rotation + i) % (count - 1))) % count;
      const member = primaries[index] as MemberIndex;
      if (!view.isAlive(member)) continue;
      if (!reader.hedger.isLate(member, nowMs)) return member;
      late ??= member;
    }
    return late;
  }
}

/**
 * The result of a comparison: the indexes of the keys that differ, or `all` if any key may differ.
 */
type Differing = ReadonlySet<number> | 'all';

/** The keys that are compared with one other node in one event-loop tick. */
class CheckBatch implements PeerCall, PendingWrite {
  request: Request;
  slowAfterMs = 0;
  readonly budgetMs: number;
  readonly deadlineMs: number;
  readonly #dependencies: Dependencies;
  readonly #keyspace: Keyspace;
  readonly #member: MemberIndex;
  readonly items = BatchItems.take();
  readonly #requestedMs: number;
  readonly #decided = Promise.withResolvers<Differing>();
  /**
   * Sequence number of the newest local copy in the batch. That copy must be durable before clients
   * see it.
   */
  #sequence = 0;
  #isOwnDurable = true;
  #response: Differing | undefined;

  constructor(dependencies: Dependencies, keyspace: Keyspace, member: MemberIndex) {
    const { clock, requestMs } = dependencies.context;
    this.#dependencies = dependencies;
    this.#keyspace = keyspace;
    this.#member = member;
    this.#requestedMs = clock.monotonicMs();
    this.budgetMs = requestMs;
    this.deadlineMs = this.#requestedMs + DISK_SLOW_MS;
    this.request = { kind: 'compare-many', keyspace: keyspace.number, items: this.items.view() };
  }

  /** Adds a key with the version of the copy that was found, if any. */
  async add(key: KeySpan, { copy, sequence }: FastPathCopies, isFound: boolean): Promise<boolean> {
    const items = this.items;
    const index = items.count;
    const length = isFound ? copy.versionEnd - copy.from : 0;
    const at = items.begin(key, length);
    if (isFound) copy.bytes.copy(items.buffer, at, copy.from, copy.versionEnd);
    items.end(at, at + length);
    this.#sequence = Math.max(this.#sequence, sequence);
    const differing = await this.#decided.promise;
    return differing !== 'all' && !differing.has(index);
  }

  /** Sends the batch. Called once, at the end of the event-loop tick. */
  send(): void {
    const { context, ownDisk, reader } = this.#dependencies;
    const { hedger } = reader;
    const { engine, peers } = context;
    const { durability, number } = this.#keyspace;
    this.request = { kind: 'compare-many', keyspace: number, items: this.items.view() };
    this.slowAfterMs = hedger.slowAfterMs(this.#member);
    hedger.times.recordRequest(this.#member, this.#requestedMs);
    if (durability === 'fsync' && this.#sequence > engine.durableSequence()) {
      this.#isOwnDurable = false;
      ownDisk.add(this);
      engine.whenDurable(this.#sequence).then(
        () => {
          ownDisk.delete(this);
          this.#isOwnDurable = true;
          this.#conclude();
        },
        () => this.giveUp(),
      );
    }
    peers.sendRequest([this.#member], this);
  }

  onResponse(member: MemberIndex, response: PeerResponse): void {
    const { context, reader } = this.#dependencies;
    const { times } = reader.hedger;
    const tookMs = context.clock.monotonicMs() - this.#requestedMs;
    if (response.kind === 'lost') times.recordLoss(member);
    else times.recordResponse(member, tookMs, false);
    this.#response = response.kind === 'compared-many' ? new Set(response.differing) : 'all';
    this.items.release();
    this.#conclude();
  }

  /** Gives up on a slow member, because the individual reads will contact another node. */
  onSlow(): void {
    this.giveUp();
  }

  /**
   * Falls back to individual reads. If the local disk is slow, other replicas may have durable
   * copies.
   */
  giveUp(): void {
    this.#decided.resolve('all');
  }

  #conclude(): void {
    if (this.#response !== undefined && this.#isOwnDurable) this.#decided.resolve(this.#response);
  }
}
