// Exchanges the state that size limits need with the other live nodes: the usage of the slots that
// each node leads, and the accesses that each node has seen to the other node's keys. A node polls
// all other nodes: frequently while clients are active, and on demand before it rejects a write or
// evicts. A cluster that never had a limit sends nothing.

import { ByteWriter, NO_BYTES } from '../../../base/bytes.ts';
import type { Timer } from '../../../base/host/host.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { Usage, UsageReply } from '../../../dynamo/protocol/messages/usage-messages.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';

export interface ExchangeListener {
  /**
   * Called when a poll begins. The returned callback receives the usage of the other nodes when
   * the poll ends.
   */
  beginPoll(): (usages: readonly Usage[]) => void;
  /** Merges the accesses and the settings of a response. */
  onReply(reply: UsageReply): void;
}

const IDLE_INTERVAL_MS = 1_000;
/**
 * Interval between polls while clients are active. It grows in large clusters, because every node
 * polls every other node.
 */
const ACTIVE_INTERVAL_MS = 50;
const ACTIVE_MS_PER_MEMBER = 8;
/** Polls stay frequent for this long after the last activity, until evictions have settled. */
const ACTIVE_FOR_MS = 500;
/** If a member takes longer than this to respond, the poll continues with its previous report. */
const RESPONSE_TIMEOUT_MS = 500;
/** A response counts for this long, which covers the next idle poll and its repetition. */
const INFORMED_MS = 2 * (IDLE_INTERVAL_MS + RESPONSE_TIMEOUT_MS);
/**
 * Size limit of the accesses queued for one member (65,536 accesses). Further accesses are dropped.
 */
const OUTBOX_BYTES_MAX = 256 * 1024;

export class UsageExchange {
  readonly #context: ReplicationContext;
  readonly #listener: ExchangeListener;
  readonly #outboxes: (ByteWriter | undefined)[] = [];
  readonly #reports = new Map<MemberIndex, readonly Usage[]>();
  /** The monotonic time of the latest request that got a response. */
  #informedMs = Number.NEGATIVE_INFINITY;
  #isRunning = false;
  /** Resolves when the next poll that has not yet begun has ended. */
  #next: PromiseWithResolvers<void> | undefined;
  #timer: Timer | undefined;
  #wasActive = false;
  #activeUntilMs = 0;
  #isClosed = false;

  constructor(context: ReplicationContext, listener: ExchangeListener) {
    this.#context = context;
    this.#listener = listener;
  }

  /** Whether another node has responded lately, so that this node knows the current limit. */
  get isInformed(): boolean {
    return this.#context.clock.monotonicMs() - this.#informedMs < INFORMED_MS;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#next?.resolve();
  }

  /** Starts the polls if they are not running, and makes them frequent. */
  recordActivity(): void {
    if (this.#wasActive) return;
    this.#wasActive = true;
    const isIdle = this.#context.clock.monotonicMs() >= this.#activeUntilMs;
    if (isIdle && !this.#isRunning && this.#next === undefined) this.#schedule(0);
  }

  /** Resolves when a poll that begins after this call has ended. Never rejects. */
  refresh(): Promise<void> {
    if (this.#isClosed) return Promise.resolve();
    if (this.#next === undefined) {
      this.#next = Promise.withResolvers();
      if (!this.#isRunning) this.#schedule(0);
    }
    return this.#next.promise;
  }

  queueAccess(member: MemberIndex, hash: number): void {
    const outbox = (this.#outboxes[member] ??= new ByteWriter());
    if (outbox.length < OUTBOX_BYTES_MAX) outbox.u32(hash);
  }

  takeAccesses(member: MemberIndex | undefined): Buffer {
    const outbox = member === undefined ? undefined : this.#outboxes[member];
    if (outbox === undefined || outbox.length === 0) return NO_BYTES;
    const accesses = outbox.copy();
    outbox.clear();
    return accesses;
  }

  /**
   * Runs one exchange with a member. Returns undefined if it does not respond. See
   * UsageRequest.probe.
   */
  async exchangeWith(member: MemberIndex, probe = 0): Promise<UsageReply | undefined> {
    const { clock, peers } = this.#context;
    const sentMs = clock.monotonicMs();
    const accesses = this.takeAccesses(member);
    const request = { kind: 'exchange-usage', accesses, probe } as const;
    return await new Promise((resolve) => {
      peers.sendRequest([member], {
        request,
        budgetMs: RESPONSE_TIMEOUT_MS,
        onResponse: (_, response) => {
          if (response.kind !== 'usage' || this.#isClosed) return resolve(undefined);
          // Merge immediately, because the accesses are a view of the frame buffer.
          this.#listener.onReply(response);
          this.#reports.set(member, response.usages);
          this.#informedMs = Math.max(this.#informedMs, sentMs);
          resolve(response);
        },
      });
    });
  }

  #schedule(ms: number): void {
    this.#timer?.cancel();
    if (!this.#isClosed) this.#timer = this.#context.clock.after(ms, () => this.#runPoll());
  }

  async #runPoll(): Promise<void> {
    const { clock, view } = this.#context;
    const waiting = this.#next;
    this.#next = undefined;
    this.#isRunning = true;
    const endPoll = this.#listener.beginPoll();
    const members = Array.from({ length: view.memberCount }, (_, member) => member);
    const present = members.filter((member) => member !== view.self && view.isPresent(member));
    const alive = present.filter((member) => view.isAlive(member));
    for (const member of members) {
      if (alive.includes(member)) continue;
      this.#reports.delete(member);
      this.#outboxes[member] = undefined;
    }
    await Promise.all(alive.map((member) => this.exchangeWith(member)));
    if (!this.#isClosed) endPoll([...this.#reports.values()].flat());
    this.#isRunning = false;
    waiting?.resolve();
    const nowMs = clock.monotonicMs();
    if (this.#wasActive) this.#activeUntilMs = nowMs + ACTIVE_FOR_MS;
    this.#wasActive = false;
    const activeMs = Math.max(ACTIVE_INTERVAL_MS, ACTIVE_MS_PER_MEMBER * alive.length);
    const pauseMs = nowMs < this.#activeUntilMs ? activeMs : Math.max(activeMs, IDLE_INTERVAL_MS);
    this.#schedule(this.#next === undefined ? pauseMs : 0);
  }
}
