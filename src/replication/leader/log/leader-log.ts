// The log as its leader uses it. The Raft core replicates the entries. This file decides when the
// log is too long, and releases an applied entry for trimming once its objects have reached the
// other side of a migration or are also in a later committed entry (pending-copies.ts).

import { KvorumError } from '../../../base/errors.ts';
import { termOf } from '../../../causality/position.ts';
import type { LogEntry } from '../../../protocol/log-messages.ts';
import { mayExecute } from '../../../raft/leader.ts';
import { bytesOf, epochOf, LOG_BYTES_MAX, lastOf } from '../../../raft/log-state.ts';
import type { SpaceUse } from '../../../storage/engine-key.ts';
import { transferMs } from '../../load/admission.ts';
import type { ReplicationContext } from '../../replica/context.ts';
import type { Group } from '../group.ts';
import type { Driver } from './driver.ts';
import type { HandOver } from './hand-over.ts';
import { PendingCopies } from './pending-copies.ts';
import { RetainedEntries } from './retention.ts';

/** Number of unsettled entries beyond which the leader waits. */
const UNSETTLED_MAX = 512;

export interface LeaderLogDependencies {
  readonly context: ReplicationContext;
  readonly driver: Driver;
  readonly handOver: HandOver;
}

export class LeaderLog {
  readonly copies: PendingCopies;
  readonly retained: RetainedEntries;
  /** The entries up to here are visible, as of the last call of settle(). */
  visible: number;
  readonly #context: ReplicationContext;
  readonly #driver: Driver;
  readonly #group: Group;
  /** The entries up to here are applied by a majority, as of the last call of settle(). */
  #applied: number;
  /** When `#applied` last advanced or had nothing to wait for. */
  #progressMs: number;

  /** `onCopied` is called when an attempt to reach the other side of a migration has ended. */
  constructor(dependencies: LeaderLogDependencies, group: Group, onCopied: () => void) {
    const { context, driver, handOver } = dependencies;
    this.#context = context;
    this.#driver = driver;
    this.#group = group;
    this.copies = new PendingCopies(group, handOver, onCopied);
    this.retained = new RetainedEntries(context.logs.retention, group.log);
    this.visible = group.raft.settled;
    this.#applied = group.raft.settled;
    this.#progressMs = context.clock.monotonicMs();
  }

  /** Appends an entry. Throws the errors of Engine.write, in which case nothing has changed. */
  append({ position, items, replies, records }: Omit<LogEntry, 'epoch'>, use: SpaceUse): void {
    const { clock, view } = this.#context;
    const { log } = this.#group;
    const entry = { position, epoch: Math.max(view.epoch, epochOf(log)), items, replies, records };
    this.#driver.step(this.#group, { kind: 'propose', entry }, use);
    if (this.#applied >= lastOf(log)) this.#progressMs = clock.monotonicMs();
    this.retained.add(entry);
  }

  /** Sends newly committed objects to the other side, and settles the entries that need no copy. */
  settle(): void {
    const { leader, settled } = this.#group.raft;
    if (leader === undefined) return;
    if (leader.applied > this.#applied) this.#progressMs = this.#context.clock.monotonicMs();
    this.visible = leader.visible;
    this.#applied = leader.applied;
    const position = this.copies.advance() - 1;
    if (Math.min(this.#applied, position) <= settled) return;
    this.#driver.step(this.#group, { kind: 'release', position });
  }

  /** Whether no majority has applied the next entry in time. */
  get isStalled(): boolean {
    const { clock, requestMs } = this.#context;
    const { log } = this.#group;
    const limitMs = requestMs + transferMs(bytesOf(log.entries));
    return this.#applied < lastOf(log) && clock.monotonicMs() - this.#progressMs > limitMs;
  }

  /** Whether the log is too long for another batch of commands. */
  get isFull(): boolean {
    return this.#exceeds(this.#group.log.entries, 1);
  }

  /** The objects that the other side of a migration has failed to store stay, and do not count. */
  #exceeds(entries: readonly LogEntry[], share: number): boolean {
    if (entries.length >= share * UNSETTLED_MAX) return true;
    return bytesOf(entries) - this.copies.failedBytes >= share * LOG_BYTES_MAX;
  }

  /**
   * Logs the objects of failed copies again if they keep a half-full log from being trimmed. This
   * takes a position, so no commands may be executing.
   */
  repeatFailedCopies(): void {
    const { raft } = this.#group;
    if (this.copies.isEmpty || !this.#context.view.isMigrating || !mayExecute(raft)) return;
    const unsettled = raft.log.entries.filter(({ position }) => position > raft.settled);
    const position = lastOf(raft.log) + 1;
    if (!this.#exceeds(unsettled, 1 / 2) || termOf(position) !== raft.log.term) return;
    try {
      this.copies.repeat(unsettled[0] as LogEntry, (items) => {
        this.append({ position, items }, 'upkeep');
        return position;
      });
    } catch (error) {
      // The next tick tries again.
      if (!(error instanceof KvorumError)) throw error;
    }
  }
}
