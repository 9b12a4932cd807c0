// Finds out whether the copies of this node are what a quorum of reads would return. Each write
// whose outcome depends on the old value needs to know. Usually they are, and then nothing has to
// be read: the keys of one turn of the event loop are compared in one question to another primary.
// What differs, and what this cannot decide, is read on its own (quorum-reader.ts).

import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { BatchItems } from '../../protocol/batch-items.ts';
import { type Answer, areLocal, type Question } from '../../protocol/cluster-view.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { Request } from '../../protocol/messages.ts';
import type { QuorumRequirement } from '../../protocol/quorum-requirement.ts';
import { KeySpan } from '../../storage/engine.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { PlainCopies } from '../replica/plain-copies.ts';
import { FillingBatches } from './filling-batches.ts';
import { DISK_SLOW_MS } from './hedger.ts';
import type { QuorumReader } from './quorum-reader.ts';
import type { DeadlineSweep, PendingWrite } from './replicated-write.ts';

interface Parts {
  readonly context: ReplicationContext;
  readonly reader: QuorumReader;
  readonly ownDisk: DeadlineSweep;
}

export class CopyChecks {
  readonly #parts: Parts;
  readonly #copies: PlainCopies;
  readonly #key = new KeySpan();
  readonly #batches: FillingBatches<CheckBatch>;

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#batches = new FillingBatches(parts.context.clock);
    this.#copies = new PlainCopies(parts.context, parts.context.replica);
  }

  /** Undefined if the key must be read on its own. Never rejects. */
  isCurrent(keyspace: Keyspace, at: KeyAt, need: QuorumRequirement): Promise<boolean> | undefined {
    const { rebuild, view } = this.#parts.context;
    const [share] = need;
    const isUsual = need.length === 1 && share?.needed === 2 && share.among === undefined;
    if (!isUsual || rebuild.isRebuilding(at)) return undefined;
    const member = this.#otherOf(view.primaries(keyspace, at.slot));
    if (member === undefined) return undefined;
    const key = this.#key;
    key.keyspace = at.keyspace;
    key.slot = at.slot;
    key.pointAt(at.key);
    const peeked = this.#copies.peek(key);
    if (peeked === 'other') return undefined;
    const make = () => new CheckBatch(this.#parts, keyspace, member);
    const batch = this.#batches.next(`${keyspace.number}:${member}`, make);
    return batch.add(key, this.#copies, peeked === 'found');
  }

  /**
   * One of the other primaries, if this node is one of them and all are near. If all are late, as
   * under overload, one of them is asked all the same: single reads would add to their load.
   */
  #otherOf(primaries: readonly MemberIndex[]): MemberIndex | undefined {
    const { context, reader } = this.#parts;
    const { clock, peers, view } = context;
    const count = primaries.length;
    const self = primaries.indexOf(view.self);
    if (self < 0 || !areLocal(view, primaries)) return undefined;
    const nowMs = clock.monotonicMs();
    const rotation = reader.nextRotation();
    let late: MemberIndex | undefined;
    for (let i = 0; i < count - 1; i++) {
      const place = (self + 1 + ((rotation + i) % (count - 1))) % count;
      const member = primaries[place] as MemberIndex;
      const isThere = view.isAlive(member) && peers.supports(member, 'batches');
      if (!isThere) continue;
      if (!reader.hedger.isLate(member, nowMs)) return member;
      late ??= member;
    }
    return late;
  }
}

/** What the other node has found: the indexes of the keys that differ, or that all may. */
type Differing = ReadonlySet<number> | 'all';

/** The keys of which one other node is asked in one turn. */
class CheckBatch implements Question, PendingWrite {
  request: Request;
  slowAfterMs = 0;
  readonly budgetMs: number;
  readonly deadlineMs: number;
  readonly #parts: Parts;
  readonly #keyspace: Keyspace;
  readonly #member: MemberIndex;
  readonly items = BatchItems.take();
  readonly #askedMs: number;
  readonly #decided = Promise.withResolvers<Differing>();
  /** Sequence of the latest of these copies. It must be durable before clients hear of it. */
  #sequence = 0;
  #isOwnDurable = true;
  #answer: Differing | undefined;

  constructor(parts: Parts, keyspace: Keyspace, member: MemberIndex) {
    const { clock, requestMs } = parts.context;
    this.#parts = parts;
    this.#keyspace = keyspace;
    this.#member = member;
    this.#askedMs = clock.monotonicMs();
    this.budgetMs = requestMs;
    this.deadlineMs = this.#askedMs + DISK_SLOW_MS;
    this.request = { kind: 'compare-many', keyspace: keyspace.number, items: this.items.view() };
  }

  /** Adds a key with the version of the copy that was found, if any. */
  async add(key: KeySpan, { copy, sequence }: PlainCopies, isFound: boolean): Promise<boolean> {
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

  /** Called once, at the end of the turn. */
  send(): void {
    const { context, ownDisk, reader } = this.#parts;
    const { hedger } = reader;
    const { engine, peers } = context;
    const { durability, number } = this.#keyspace;
    this.request = { kind: 'compare-many', keyspace: number, items: this.items.view() };
    this.slowAfterMs = hedger.slowAfterMs(this.#member);
    hedger.times.asked(this.#member, this.#askedMs);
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
    peers.ask([this.#member], this);
  }

  onAnswer(member: MemberIndex, answer: Answer): void {
    const { context, reader } = this.#parts;
    const { times } = reader.hedger;
    const tookMs = context.clock.monotonicMs() - this.#askedMs;
    if (answer.kind === 'lost') times.lost(member);
    else times.answered(member, tookMs, false);
    this.#answer = answer.kind === 'compared-many' ? new Set(answer.differing) : 'all';
    this.items.release();
    this.#conclude();
  }

  /** Reads on their own ask another node. */
  onSlow(): void {
    this.giveUp();
  }

  /** The disk of this node is slow, and others may have durable copies. */
  giveUp(): void {
    this.#decided.resolve('all');
  }

  #conclude(): void {
    if (this.#answer !== undefined && this.#isOwnDurable) this.#decided.resolve(this.#answer);
  }
}
