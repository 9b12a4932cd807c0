// Confirms that the local copies of keys are current before direct writes change them. The keys of
// one event-loop tick that have the same primaries share one message. It is the comparison of a
// batch of reads (fast-path/reads/get-batch.ts), for which no reply has to be prepared.

import { KeySpan, StoredSpan } from '../../../parts/storage/engine.ts';
import { lengthOfVersion } from '../../causality/object-format.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { BATCH_BYTES_MAX, BatchItems } from '../../protocol/messages/batch-items.ts';
import type { ItemsRequest, Request } from '../../protocol/messages/messages.ts';
import type { PeerResponse } from '../../protocol/peers.ts';
import { type Clause, countsTowardClause } from '../../protocol/quorum-requirement.ts';
import { mayVouchFor } from '../fast-path/reads/vouching.ts';
import type { Hedger } from '../quorum/hedger.ts';
import type { LocatedKey } from '../quorum/located-key.ts';
import { ResponseCollector } from '../quorum/response-collector.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** `isCurrent` is false if the copy differs from another copy, or if it could not be compared. */
type OnChecked = (isCurrent: boolean) => void;

export class CopyChecks {
  readonly #context: ReplicationContext;
  readonly #hedger: Hedger;
  readonly #key = new KeySpan();
  readonly #found = new StoredSpan();
  /** The batches of this tick, by their keyspace, their quorum and their members. */
  readonly #batches = new Map<string, CheckBatch>();

  constructor(context: ReplicationContext, hedger: Hedger) {
    this.#context = context;
    this.#hedger = hedger;
  }

  /** Compares the local copy with as many other copies as the clause needs. */
  check({ at, primaries }: LocatedKey, clause: Clause, onChecked: OnChecked): void {
    const { clock, engine, view } = this.#context;
    const key = this.#key.of(at);
    const peeked = engine.peekPrefix(key, this.#found);
    const copy = peeked === 'found' ? this.#found : undefined;
    const members = primaries.filter((member) => countsTowardClause(clause, view, member));
    const counts = members.includes(view.self) && peeked !== 'on-disk';
    if (!counts || !mayVouchFor(this.#context, key, copy)) {
      onChecked(false);
      return;
    }
    const name = `${at.keyspace}:${clause.needed}:${members.sort()}`;
    let batch = this.#batches.get(name);
    if (batch === undefined || batch.items.length >= BATCH_BYTES_MAX) {
      batch?.send();
      if (this.#batches.size === 0) clock.atTickEnd(this.#sendAll);
      const check = { keyspace: at.keyspace, members, needed: clause.needed };
      batch = new CheckBatch(this.#context, this.#hedger, check);
      this.#batches.set(name, batch);
    }
    batch.items.addPrefix(key, this.#found, copy ? lengthOfVersion(copy.view()) : 0);
    batch.waiting.push(onChecked);
  }

  readonly #sendAll = (): void => {
    const batches = [...this.#batches.values()];
    this.#batches.clear();
    for (const batch of batches) batch.send();
  };
}

interface Check {
  readonly keyspace: ItemsRequest['keyspace'];
  readonly members: readonly MemberIndex[];
  /** The number of equal copies, including the local copy. */
  readonly needed: number;
}

class CheckBatch extends ResponseCollector {
  readonly items = BatchItems.take();
  /** The callbacks, by the indexes of their items. */
  readonly waiting: OnChecked[] = [];
  /** Set by send(). */
  request!: Request;
  isFinished = false;
  readonly #keyspace: Check['keyspace'];
  readonly #differing = new Set<number>();
  #missingCount: number;

  constructor(context: ReplicationContext, hedger: Hedger, check: Check) {
    super(context, hedger, check.members);
    this.#keyspace = check.keyspace;
    this.#missingCount = check.needed - 1;
  }

  send(): void {
    this.request = { kind: 'compare-many', keyspace: this.#keyspace, items: this.items.view() };
    for (let count = 0; count < this.#missingCount; count++) this.askAnother();
    this.watch();
    this.probe();
    this.#conclude();
  }

  /** A quorum read may find fallbacks or substitutes, which this batch does not ask. */
  override onSlow(): void {
    if (!this.isFinished && !this.askAnother()) this.#finish();
  }

  protected override chooseAnother(): MemberIndex | undefined {
    return this.takeCandidate('quick') ?? this.takeCandidate('alive');
  }

  protected budgetAt(): number {
    return this.context.requestMs;
  }

  protected addResponse(_: MemberIndex, response: PeerResponse): boolean {
    if (this.isFinished) return false;
    if (response.kind === 'compared-many') {
      this.#missingCount -= 1;
      for (const index of response.differing) this.#differing.add(index);
    } else this.askAnother();
    this.#conclude();
    return this.#missingCount === 0;
  }

  #conclude(): void {
    if (this.#missingCount === 0 || this.outstanding.length < this.#missingCount) this.#finish();
  }

  #finish(): void {
    this.isFinished = true;
    this.items.release();
    for (const [index, onChecked] of this.waiting.entries()) {
      onChecked(this.#missingCount === 0 && !this.#differing.has(index));
    }
  }
}
