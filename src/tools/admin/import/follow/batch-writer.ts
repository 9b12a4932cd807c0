// Commits the source's transactions in batches, in their order within each keyspace. Between the
// batches, it postpones the expiries that have come near (expiry-schedule.ts).

import { hasCode } from '../../../../base/errors.ts';
import type { Word } from '../../../client/executor.ts';
import { isWrongType } from '../../../client/failure.ts';
import type { SlotRange } from '../live/source-cluster.ts';
import { type ExpiringItem, type ExpirySchedule, trueExpiryOf } from './expiry-schedule.ts';
import type { FencedTarget } from './fenced-target.ts';
import { SnapshotNeeded } from './interruptions.ts';
import { scanKeys } from './keyspace-claims.ts';
import { describeCommand, expiryCommand, type Words } from './translate-command.ts';

/** A batch shares the cost of a commit, but should not become a large transaction on the leader. */
const BATCH_MAX = { commands: 1_000, bytes: 512 * 1024 } as const;

export const SPLIT_NOTE =
  'A transaction of the source is too large for the cluster, and is applied in parts.';

type Transaction = readonly Words[];

interface WriterOptions {
  readonly target: FencedTarget;
  readonly schedule: ExpirySchedule;
  /** Makes flush() reject. */
  readonly signal: AbortSignal;
  onNote(text: string): void;
}

export class BatchWriter {
  readonly #options: WriterOptions;
  #batches = new Map<string, Transaction[]>();
  #commands = 0;
  #bytes = 0;

  constructor(options: WriterOptions) {
    this.#options = options;
  }

  get isFull(): boolean {
    return this.#commands >= BATCH_MAX.commands || this.#bytes >= BATCH_MAX.bytes;
  }

  /** Queues commands that must be committed together. */
  add(keyspace: string, transaction: Transaction): void {
    this.#batches.getOrInsert(keyspace, []).push(transaction);
    this.#commands += transaction.length;
    for (const words of transaction) {
      for (const word of words) this.#bytes += typeof word === 'number' ? 0 : word.length;
    }
  }

  /** Commits what is queued, and postpones near expiries. It must be called often, even if idle. */
  async flush(): Promise<void> {
    const { schedule, signal } = this.#options;
    await this.#commitInTime();
    while (schedule.isDue) {
      await this.#review(schedule.listNear(), 'schedule');
      await this.#commitInTime();
    }
    signal.throwIfAborted();
  }

  /** Drops some outdated rows from the schedule, which would otherwise prolong the cutover. */
  async pruneSchedule(): Promise<void> {
    await this.flush();
    await this.#review(this.#options.schedule.listOutdated(), 'schedule');
    await this.flush();
  }

  /** Gives all postponed expiries their true time. Only deletions may be applied afterwards. */
  async restoreExpiries(): Promise<void> {
    while (true) {
      await this.commitQueued();
      const items = this.#options.schedule.listPostponed();
      if (items.length === 0) return;
      await this.#review(items, 'restore');
    }
  }

  /**
   * Deletes the keys of some slots. FLUSHDB would also delete the fence, and is not guarded by it.
   */
  async deleteKeys(
    keyspace: string,
    slots: readonly SlotRange[],
    isKept: (key: Buffer) => boolean = () => false,
  ): Promise<void> {
    const { target, schedule } = this.#options;
    await this.flush();
    for await (const keys of scanKeys(target, keyspace, slots)) {
      for (const key of keys.filter((each) => !isKept(each))) {
        schedule.removeKey({ keyspace, key });
        this.add(keyspace, [['UNLINK', key]]);
      }
      await this.flush();
    }
  }

  async #commitInTime(): Promise<void> {
    const { schedule } = this.#options;
    await this.commitQueued();
    if (schedule.isOverdue) {
      throw new SnapshotNeeded('keys may have expired during a delay of about --expiry-margin');
    }
    schedule.updateFirstDeadline();
  }

  async commitQueued(): Promise<void> {
    const batches = this.#batches;
    this.#batches = new Map();
    this.#commands = 0;
    this.#bytes = 0;
    for (const [keyspace, batch] of batches) await this.#commit(keyspace, batch);
  }

  /**
   * Small commands can change much data, so only the cluster knows whether a batch is too large.
   */
  async #commit(keyspace: string, batch: readonly Transaction[]): Promise<void> {
    const commands = batch.flat();
    try {
      await this.#options.target.commit(keyspace, joinSets(commands));
    } catch (error) {
      if (!hasCode(error, 'VALUE_TOO_LARGE') && !hasCode(error, 'KEY_TOO_LONG')) throw error;
      if (commands.length <= 1) {
        const what = `${describeCommand(commands[0] ?? [])} exceeds a limit (${error.message})`;
        throw new SnapshotNeeded(what, { cause: error });
      }
      if (batch.length === 1) this.#options.onNote(SPLIT_NOTE);
      const parts = batch.length === 1 ? commands.map((words) => [words]) : batch;
      const middle = Math.ceil(parts.length / 2);
      await this.#commit(keyspace, parts.slice(0, middle));
      await this.#commit(keyspace, parts.slice(middle));
    }
  }

  /** Reads the stored expiries, and queues the commands that correct them. */
  async #review(items: readonly ExpiringItem[], action: 'schedule' | 'restore'): Promise<void> {
    const { schedule } = this.#options;
    const times = await Promise.all(items.map((item) => this.#readExpiry(item)));
    for (const [index, item] of items.entries()) {
      const storedMs = times[index] as number;
      schedule.remove(item);
      if (storedMs < 0) continue;
      const expiresAt = trueExpiryOf(storedMs);
      const wantedMs = action === 'restore' ? expiresAt : schedule.add([item], expiresAt);
      if (wantedMs !== storedMs) this.add(item.keyspace, [expiryCommand(item, wantedMs)]);
    }
  }

  /** Returns a negative number if the item does not exist or does not expire. */
  async #readExpiry({ keyspace, key, field }: ExpiringItem): Promise<number> {
    const words = field ? ['HPEXPIRETIME', key, 'FIELDS', 1, field] : ['PEXPIRETIME', key];
    try {
      const reply = await this.#options.target.read(keyspace, words);
      return Number(Array.isArray(reply) ? reply[0] : reply);
    } catch (error) {
      if (isWrongType(error) || hasCode(error, 'KEY_TOO_LONG')) return -1;
      throw error;
    }
  }
}

/** Joins consecutive SETs without options into an MSET, which costs the leader a third less. */
function joinSets(commands: readonly Words[]): Words[] {
  const joined: Words[] = [];
  let mset: Word[] = [];
  for (const words of commands) {
    if (words[0] !== 'SET' || words.length !== 3) joined.push(words);
    else if (joined.at(-1) === mset) mset.push(...words.slice(1));
    else {
      mset = words.with(0, 'MSET');
      joined.push(mset);
    }
  }
  return joined;
}
