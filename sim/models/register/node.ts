// The state of a node in the model: its copy of the only key, its marks and its clocks.

import type { ClusterTime } from '../../../src/cluster/node/time/cluster-time.ts';
import { actorOf, type Dot } from '../../../src/dynamo/causality/dot.ts';
import { type HybridTime, limitLag, tick } from '../../../src/dynamo/causality/hybrid-clock.ts';
import { EMPTY_OBJECT, newestLive, subsumes } from '../../../src/dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../src/dynamo/causality/stored-object.ts';
import { EXPIRY_MARK_MS, mayBeExtended } from '../../../src/dynamo/objects/expiry-rules.ts';
import { DEFAULT_KEYSPACE, mergeCopies } from '../../../src/dynamo/protocol/keyspace.ts';
import type { ChangeSource } from '../../../src/dynamo/replication/register/change-source.ts';
import { mayVouch } from '../../../src/dynamo/replication/register/read-rules.ts';
import type { Rules } from './rules.ts';

const NAMES = ['n1', 'n2', 'n3', 'n4'];

export interface Put {
  /** The result of the last attempt. */
  object: StoredObject;
  state: 'tentative' | 'settled' | 'abandoned';
  /** The peers that have outranked the last attempt on its arrival, and so lack its value. */
  readonly outrankingPeers?: readonly ModelNode[];
}

/** What the paths of reads and writes need to know of leases (lease.ts). */
export interface Leases {
  /** The node to which this node has a running grant. */
  readonly holder: ModelNode | undefined;
  /** Whether this node shows no copy, because it has a write that the holder may lack. */
  readonly isWithholding: boolean;
  localReadCount: number;
  mayAnswerAlone(): boolean;
  /** Must be called in the step that changes the copy. */
  noteChange(source: ChangeSource): void;
  /** Ends the lease that this node holds, and tells the grantors. */
  release(): void;
  /** Asks the holder to end its lease. The grant lasts until the holder has confirmed that. */
  revoke(): void;
  /** Returns a function that says whether the present grant, if there is any, has ended. */
  watchGrant(): () => boolean;
}

export class ModelNode {
  readonly name: string;
  readonly index: number;
  /** Set when the cluster has all its nodes. */
  leases!: Leases;
  copy = EMPTY_OBJECT;
  isUp = true;
  /** The wall clock, which may step, and the monotonic clock. */
  clockMs: number;
  monotonicMs = 0;
  /** The put whose attempt, first or second, was the last that this node has written. */
  lastPut: Put | undefined;
  readonly puts = new Set<Put>();
  /** The key is marked while fewer entries are applied than logged. */
  loggedCount = 0;
  appliedCount = 0;
  readonly #rules: Rules;
  #clusterTime: ClusterTime;
  #expiryMarkUntilMs = 0;
  #time: HybridTime = 0;
  #dotCount = 0;

  constructor({ clockMs, number }: { clockMs: number; number: number }, rules: Rules) {
    this.name = `n${number}`;
    this.clockMs = clockMs;
    this.index = number - 1;
    this.#rules = rules;
    this.#clusterTime = this.#startTime(clockMs);
  }

  get nowMs(): number {
    return this.#clusterTime.wallMs();
  }

  get hasExpiryMark(): boolean {
    return this.nowMs < this.#expiryMarkUntilMs;
  }

  get mayVouch(): boolean {
    return mayVouch({
      isTrusted: !this.leases.isWithholding,
      isMarked: this.appliedCount < this.loggedCount,
      isExpiryUndecided: this.hasExpiryMark && mayBeExtended(expiryOf(this.copy), this.nowMs),
    });
  }

  noteTime(senderMs: number): void {
    this.#clusterTime.observe(senderMs);
  }

  /** Takes the answer to a gossip exchange, without its cluster time. */
  readClockOf(sender: ModelNode): void {
    this.#clusterTime.recordAnswer(sender.name, { askedMs: this.monotonicMs, clusterMs: 0 });
    this.#clusterTime.recordReading(sender.name, sender.clockMs);
  }

  /** Forgets all about time, as in a restart, and gets the first response of a running node. */
  restartTime(peer: ModelNode): void {
    this.#clusterTime = this.#startTime(this.#rules.adoptsTimeAtStart ? peer.nowMs : this.clockMs);
  }

  #startTime(firstFrameMs: number): ClusterTime {
    const time = this.#rules.createTime({
      monotonicMs: () => this.monotonicMs,
      wallMs: () => this.clockMs,
      wallUs: () => this.clockMs * 1_000,
    });
    time.setMachines(new Set(NAMES.filter((name) => name !== this.name)));
    time.observe(firstFrameMs);
    return time;
  }

  markExpiry(expiresAt: number | undefined): void {
    if (!this.#rules.needsExpiryMark(expiresAt, this.nowMs)) return;
    this.#expiryMarkUntilMs = this.nowMs + EXPIRY_MARK_MS;
  }

  store(object: StoredObject, source: ChangeSource): void {
    if (!subsumes(this.copy, object)) this.leases.noteChange(source);
    this.copy = this.#rules.mergeIntoCopy(this.copy, object);
  }

  nextDot(): Dot {
    return { actor: actorOf(this.index + 1, 1), counter: ++this.#dotCount };
  }

  /** It ignores the times of other nodes, which makes a wrong guess as likely as possible. */
  nextTime(): HybridTime {
    this.#time = tick(this.#time, limitLag(this.clockMs, this.nowMs));
    return this.#time;
  }
}

export function merge(one: StoredObject, other: StoredObject): StoredObject {
  return mergeCopies(DEFAULT_KEYSPACE, one, other);
}

export function readValue(object: StoredObject, nowMs: number): number | null {
  const live = newestLive(object, nowMs);
  return live === undefined ? null : Number(live.value);
}

export function expiryOf({ siblings }: StoredObject): number {
  return siblings[0]?.expiresAt ?? 0;
}
