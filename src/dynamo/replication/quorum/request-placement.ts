// Finds the replicas of a key, the nodes that may coordinate a request for it, and the quorum that
// the request needs. All of it follows from this node's view of the cluster, without I/O.

import { needsRead } from '../../objects/change.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { majority } from '../../protocol/consistency-level.ts';
import { coordinators, fallbackDataCenter } from '../../protocol/fallbacks.ts';
import { type Keyspace, refuseDropped } from '../../protocol/keyspace.ts';
import {
  type Clause,
  countAlive,
  limitedTo,
  type QuorumRequirement,
  requirementOf,
  restrictToMembers,
} from '../../protocol/quorum-requirement.ts';
import type { GetRequest, NotApplied, WriteRequest } from '../../protocol/request.ts';
import { haveSameMembers } from '../../ring/preference-list.ts';
import { slotOf } from '../../ring/slot.ts';
import { isExclusivePut } from '../register/put-rules.ts';
import { requiredPrimaries } from '../register/split-rules.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { LocatedKey } from './located-key.ts';

const NEEDS_PRIMARIES = {
  code: 'NOT_ENOUGH_REPLICAS',
  message:
    'the write depends on the old value, and too few primaries of the key are reachable; nothing ' +
    'was written; safe to retry',
} as const;

export class RequestPlacement {
  readonly #context: ReplicationContext;

  constructor(context: ReplicationContext) {
    this.#context = context;
  }

  locate(request: GetRequest | WriteRequest, isBegun = false): LocatedKey {
    if (!isBegun) this.#context.view.refuseOverruled(request.keyspace);
    const slot = slotOf(request.key);
    this.#context.traffic.note(request.keyspace, slot);
    const keyspace = this.#context.view.keyspace(request.keyspace, slot);
    if (!isBegun) refuseDropped(keyspace);
    return this.locatedAt(keyspace, { keyspace: request.keyspace, slot, key: request.key });
  }

  locatedAt(keyspace: Keyspace, at: KeyAt): LocatedKey {
    const { view } = this.#context;
    const primaries = view.primaries(keyspace, at.slot);
    return { keyspace, at, primaries, replicas: view.replicas(keyspace, at.slot) };
  }

  isPrimary({ primaries }: LocatedKey): boolean {
    return primaries.includes(this.#context.view.self);
  }

  /** Whether the primaries of the key have changed since it was located. */
  hasOtherPrimaries({ keyspace, at, primaries }: LocatedKey): boolean {
    const current = this.#context.view.primaries(keyspace, at.slot);
    return current !== primaries && !haveSameMembers(current, primaries);
  }

  coordinators({ keyspace, at }: LocatedKey): readonly MemberIndex[] {
    return coordinators(this.#context.view, keyspace, at.slot);
  }

  mayCoordinate(located: LocatedKey): boolean {
    return this.isPrimary(located) || this.coordinators(located).includes(this.#context.view.self);
  }

  /**
   * Whether this node may coordinate a forwarded request. It may not while the state of a replica
   * is unknown, as after a start, because it would skip live primaries and rely on its stale local
   * copy.
   */
  acceptsForwarded(located: LocatedKey): boolean {
    const { view } = this.#context;
    return this.mayCoordinate(located) && !located.replicas.some((each) => view.isUnknown(each));
  }

  /** Whether the outcome depends on the old value and another node is the first live primary. */
  belongsToLeader(request: WriteRequest, located: LocatedKey): boolean {
    if (!needsRead(request) || !this.isPrimary(located)) return false;
    const { view } = this.#context;
    return view.firstLivePrimary(located.keyspace, located.at.slot) !== view.self;
  }

  /**
   * Returns the primary that this node counts as in the quorum: itself, or a primary that it
   * replaces as a fallback, preferably in its own data center.
   */
  countedAs({ keyspace, primaries }: LocatedKey): MemberIndex {
    const { view } = this.#context;
    if (primaries.includes(view.self)) return view.self;
    const near = primaries.find((member) => {
      return (
        fallbackDataCenter(view, keyspace, member) === fallbackDataCenter(view, keyspace, view.self)
      );
    });
    return near ?? (primaries[0] as MemberIndex);
  }

  get home(): string {
    return this.#context.view.dataCenterOf(this.#context.view.self);
  }

  /**
   * Adds this node's data center to the request, because that is what `local` means to the client.
   */
  withHome<Write extends WriteRequest>(request: Write): Write {
    return { home: this.home, ...request };
  }

  needOfRead(
    { r, home }: Pick<GetRequest, 'r' | 'home'>,
    { keyspace }: LocatedKey,
  ): QuorumRequirement {
    return requirementOf(keyspace, {
      letter: 'R',
      level: r ?? keyspace.r,
      home: home ?? this.home,
    });
  }

  /** During a slot migration, the write needs a quorum among both the old and the new replicas. */
  needOfWrite(
    request: Pick<WriteRequest, 'w' | 'home'>,
    { keyspace, at, primaries }: LocatedKey,
  ): QuorumRequirement {
    const need = this.needOfSide(request, keyspace);
    const other = this.#context.view.otherSide(keyspace, at.slot);
    if (other === undefined) return need;
    const { w } = request;
    const level = typeof w === 'number' ? Math.min(w, other.keyspace.n) : w;
    const needThere = this.needOfSide({ ...request, w: level }, other.keyspace);
    return [
      ...restrictToMembers(need, primaries),
      ...restrictToMembers(needThere, other.primaries),
    ];
  }

  needOfSide({ w, home }: Pick<WriteRequest, 'w' | 'home'>, keyspace: Keyspace): QuorumRequirement {
    return requirementOf(keyspace, {
      letter: 'W',
      level: w ?? keyspace.w,
      home: home ?? this.home,
    });
  }

  /** Whether a put without a context is exclusive, if this node coordinates it as a primary. */
  isExclusivePut(
    { replicas, keyspace }: Pick<LocatedKey, 'replicas' | 'keyspace'>,
    need: QuorumRequirement,
  ): boolean {
    const { view } = this.#context;
    return isExclusivePut(keyspace, need, (clause) => countAlive(view, replicas, clause));
  }

  /** Returns the outcome of a write that must not run without the log, or else undefined. */
  refuseDirectWrite(
    request: WriteRequest,
    { keyspace, primaries }: LocatedKey,
    need: QuorumRequirement,
  ): NotApplied | undefined {
    const count = (clause: Clause) => countAlive(this.#context.view, primaries, clause);
    const required = requiredPrimaries(keyspace, request, count({ needed: keyspace.n }));
    const needed = required === 'log' ? majority(keyspace.n) : required;
    if (required !== 'log' && count({ needed }) >= needed) return undefined;
    const short = need.find((clause) => count(clause) < clause.needed) ?? { needed };
    return { kind: 'not-applied', ...short, got: count(short), why: NEEDS_PRIMARIES };
  }

  limitedToAlive(need: QuorumRequirement, { primaries }: LocatedKey): QuorumRequirement {
    return limitedTo(need, (clause) => countAlive(this.#context.view, primaries, clause));
  }

  deadline(): number {
    return this.#context.clock.monotonicMs() + this.#context.requestMs;
  }
}
