// The commands of this node's clients that may have been committed, but have not published yet.
// Other nodes depend on them in two ways:
//
// - They deliver a publication only after the commands that were open in its slots (inbox.ts).
// - If this node dies, the messages of these commands are lost. So each batch names the topics that
//   are _active_ here, and the subscribers of other topics stay connected (sources.ts). If a new
//   topic may have a subscriber, all nodes get a batch in the command's tick (announcements.ts).

import type { Clock, Timer } from '../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { Store } from '../../../cluster/node/store.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { toSlotId } from '../../commands/key-rank.ts';
import { addTopics, coversTopic, NO_TOPICS, type Topics } from './topics.ts';

export interface OpenCommand {
  readonly keyspace: KeyspaceNumber;
  /** The topics on which the command is expected to publish. */
  readonly topics: Topics;
  /** Whether the command may use keys that it has not declared. */
  readonly computesKeys: boolean;
  /** Whether the command waits on its leader for an element, which may take forever. */
  readonly isBlocked: boolean;
  listKeys(): Iterable<Buffer>;
}

/**
 * How long messages wait for an open command that may publish before them. It outlasts a command
 * whose leader or replica pauses for two seconds.
 */
export const COMMAND_WAIT_MS = 3_000;
/** The wait for a script that has not declared the slot and is not expected to publish. */
const UNLIKELY_WAIT_MS = 100;
/** Confirmations skip a command this long after the first wait for it. An election is shorter. */
const OVERDUE_MS = 5_000;
/** A topic stays active for one to two of these periods after its last use. */
const REVIEW_MS = 500;
/** The time within which the other nodes take over the reports of expired keys. */
const TAKEOVER_MS = { death: 5_000, stop: 500 };

interface Announcer {
  /** Whether another node may have a subscriber of one of the topics. */
  mayHaveSubscriber(topics: Topics): boolean;
  /** Sends the active topics to all other nodes at the end of the tick. */
  announce(): void;
}

interface Progress {
  /** The slot of each declared key. It is computed on first use. */
  slotIds: number[] | undefined;
  awaitedSinceMs: number | undefined;
  closed: PromiseWithResolvers<void> | undefined;
}

export class OpenCommands {
  activeTopics = NO_TOPICS;
  readonly #store: Pick<Store, 'get' | 'servers'>;
  readonly #clock: Clock;
  readonly #announcer: Announcer;
  readonly #commands = new Map<OpenCommand, Progress | undefined>();
  /** The topics that have been used since the last review. */
  #usedTopics = NO_TOPICS;
  /** The part of the active topics that has been sent to all nodes. */
  #announcedTopics = NO_TOPICS;
  #timer: Timer | undefined;
  #expiryTopics = NO_TOPICS;
  #isStopped = false;

  constructor(store: Pick<Store, 'get' | 'servers'>, clock: Clock, announcer: Announcer) {
    this.#store = store;
    this.#clock = clock;
    this.#announcer = announcer;
  }

  /** The topics on which this node reports expired keys. */
  get expiryTopics(): Topics {
    return this.#expiryTopics;
  }

  set expiryTopics(topics: Topics) {
    this.#expiryTopics = topics;
    if (topics.length > 0) this.#reviewLater();
  }

  /** Whether an open command is expected to publish. */
  get mayPublish(): boolean {
    return this.#commands.keys().some(({ topics }) => topics.length > 0);
  }

  open(command: OpenCommand): void {
    this.#commands.set(command, undefined);
    this.noteUse(command.topics);
  }

  close(command: OpenCommand): void {
    this.#commands.get(command)?.closed?.resolve();
    this.#commands.delete(command);
    if (this.#isStopped && !this.mayPublish) this.stop();
  }

  noteUse(topics: Topics): void {
    if (topics.length === 0 || this.#isStopped) return;
    this.#usedTopics = addTopics(this.#usedTopics, topics);
    this.#reviewLater();
    if (coversAll(this.#announcedTopics, topics)) return;
    this.activeTopics = addTopics(this.activeTopics, topics);
    if (this.#announcer.mayHaveSubscriber(topics)) this.#announce();
  }

  /** Leaves only the topics active on which the stop of this node can lose a message. */
  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#setActive(
      this.#findOpenTopics(this.#store.servers.expiries?.isNeededWithin(TAKEOVER_MS.stop)),
    );
  }

  /**
   * Resolves when the commands that are open in these slots have published, and so have the keys
   * that have expired there. Resolves with false if that takes too long.
   */
  async whenPublished(slotIds: readonly number[]): Promise<boolean> {
    const wanted = new Set(slotIds);
    const { expiries } = this.#store.servers;
    const likely: Promise<unknown>[] = slotIds.flatMap((id) => expiries?.reportDue(id) ?? []);
    const unlikely: Promise<void>[] = [];
    const reads = new Map<number, Promise<void>>();
    let hasSkipped = false;
    for (const command of this.#commands.keys()) {
      const slotId = this.#findDeclaredSlot(command, wanted);
      if (slotId === undefined && !command.computesKeys) continue;
      const isLikely = slotId !== undefined || command.topics.length > 0;
      const waitMs = isLikely ? COMMAND_WAIT_MS : UNLIKELY_WAIT_MS;
      if (slotId !== undefined && command.isBlocked) {
        likely.push(this.#whenBlockedOrClosed(command, slotId, reads));
      } else if (this.#isOverdue(command, slotId === undefined ? waitMs : OVERDUE_MS)) {
        hasSkipped = true;
      } else (isLikely ? likely : unlikely).push(this.#whenClosed(command));
    }
    const results = await Promise.all([
      this.#awaitAll(likely, COMMAND_WAIT_MS),
      this.#awaitAll(unlikely, UNLIKELY_WAIT_MS),
    ]);
    // A plain write publishes in a promise job after its outcome.
    await this.#whenTickEnds();
    return !hasSkipped && !results.includes(false);
  }

  /** Whether the first wait for the command has begun longer ago than `limitMs`. */
  #isOverdue(command: OpenCommand, limitMs: number): boolean {
    const nowMs = this.#clock.monotonicMs();
    const progress = this.#progressOf(command);
    progress.awaitedSinceMs ??= nowMs;
    return nowMs - progress.awaitedSinceMs >= limitMs;
  }

  #findDeclaredSlot(command: OpenCommand, wanted: ReadonlySet<number>): number | undefined {
    const progress = this.#progressOf(command);
    if (progress.slotIds === undefined) {
      progress.slotIds = [];
      for (const key of command.listKeys()) {
        progress.slotIds.push(toSlotId(command.keyspace, slotOf(key)));
      }
    }
    for (const slotId of progress.slotIds) if (wanted.has(slotId)) return slotId;
    return undefined;
  }

  #progressOf(command: OpenCommand): Progress {
    let progress = this.#commands.get(command);
    if (progress === undefined) {
      progress = { slotIds: undefined, awaitedSinceMs: undefined, closed: undefined };
      this.#commands.set(command, progress);
    }
    return progress;
  }

  #whenClosed(command: OpenCommand): Promise<void> {
    return (this.#progressOf(command).closed ??= Promise.withResolvers()).promise;
  }

  /**
   * Resolves when the command is known to be still blocked, or has closed. It reads from the
   * leader, because the result of a command that has been served arrives before that of a later
   * read.
   */
  async #whenBlockedOrClosed(
    command: OpenCommand,
    slotId: number,
    reads: Map<number, Promise<void>>,
  ): Promise<void> {
    if (!reads.has(slotId)) {
      const { keyspace } = command;
      const key = [...command.listKeys()].find(
        (each) => toSlotId(keyspace, slotOf(each)) === slotId,
      );
      reads.set(slotId, this.#readOnLeader(keyspace, key as Buffer));
    }
    await reads.get(slotId);
    if (this.#commands.has(command) && !command.isBlocked) await this.#whenClosed(command);
  }

  async #readOnLeader(keyspace: KeyspaceNumber, key: Buffer): Promise<void> {
    const request = { keyspace, key: Buffer.from(key), ranges: [], stream: {} };
    await Promise.try(() => this.#store.get(request));
    await this.#whenTickEnds();
  }

  /** Resolves with whether all promises are fulfilled in time. */
  #awaitAll(promises: readonly Promise<unknown>[], limitMs: number): MaybePromise<boolean> {
    if (promises.length === 0) return true;
    return new Promise((resolve) => {
      const timer = this.#clock.after(limitMs, () => resolve(false));
      void Promise.allSettled(promises).then((results) => {
        timer.cancel();
        resolve(results.every(({ status }) => status === 'fulfilled'));
      });
    });
  }

  #whenTickEnds(): Promise<void> {
    return new Promise((resolve) => this.#clock.atTickEnd(resolve));
  }

  /** Returns the topics of the open commands, and of expiries if they depend on this node. */
  #findOpenTopics(hasExpiries = false): Topics {
    let topics = hasExpiries ? this.#expiryTopics : NO_TOPICS;
    for (const command of this.#commands.keys()) topics = addTopics(topics, command.topics);
    return topics;
  }

  #reviewLater(): void {
    if (this.#timer !== undefined || this.#isStopped) return;
    this.#timer = this.#clock.after(REVIEW_MS, () => {
      this.#timer = undefined;
      const hasExpiries = this.#store.servers.expiries?.expectsExpiry(TAKEOVER_MS.death);
      this.#setActive(addTopics(this.#usedTopics, this.#findOpenTopics(hasExpiries)));
      this.#usedTopics = NO_TOPICS;
      if (this.activeTopics.length > 0 || this.#expiryTopics.length > 0) this.#reviewLater();
    });
  }

  #setActive(topics: Topics): void {
    // A single node may have got all active topics, together with a message.
    const isKnown =
      coversAll(this.#announcedTopics, topics) && coversAll(topics, this.activeTopics);
    this.activeTopics = topics;
    if (!isKnown) this.#announce();
  }

  #announce(): void {
    this.#announcedTopics = this.activeTopics;
    this.#announcer.announce();
  }
}

function coversAll(wide: Topics, narrow: Topics): boolean {
  return narrow.every((topic) => coversTopic(wide, topic));
}
