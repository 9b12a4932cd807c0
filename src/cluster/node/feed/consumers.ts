// Registers, lists and removes the consumers of changes: readers of the feed, search indexes, and
// incremental backups. While a consumer is in the topology, all nodes retain the removals that it
// has not acknowledged (retention.ts). So only its removal from the topology frees the space of an
// absent consumer, and its cursors then fail on every node.

import { assert } from '../../../base/assert.ts';
import { badOption, KvorumError, messageOf } from '../../../base/errors.ts';
import { majority } from '../../../dynamo/protocol/consistency-level.ts';
import { databaseOf } from '../../../dynamo/protocol/keyspace.ts';
import { describeExceededShare, exceedsShare } from '../../../parts/access/user-shares.ts';
import { type ConsumerRecord, isBackup, isReader } from '../../topology/consumer-records.ts';
import { withNextEpoch } from '../../topology/steps.ts';
import type { AgreedTopology } from '../../topology/topology.ts';
import type { Positions } from './cursor.ts';
import type { FeedContext } from './feed-context.ts';
import type { Retention } from './retention.ts';

export const READERS_MAX = 256;
const BACKUPS_MAX = 256;
const DEFAULT_RETENTION_MS = 24 * 3_600_000;
const UPKEEP_INTERVAL_MS = 15_000;
/** After a start, consumers get this long to return, because the cluster may have been down. */
export const START_GRACE_MS = 5 * 60_000;

export interface Registration extends Pick<ConsumerRecord, 'name' | 'user' | 'database' | 'kind'> {
  /** By default, that of the existing consumer, or a day. */
  readonly retentionMs?: number | undefined;
  /** Whether the user gets only its share of the consumers. */
  readonly hasSeveralUsers?: boolean;
}

export interface AcknowledgedCursor {
  readonly atMs: number;
  readonly positions: Positions;
  /** A later time than `atMs` up to which nothing has changed. */
  readonly currentMs?: number;
}

export interface ConsumerReport {
  readonly name: string;
  /** Null stands for all keyspaces. */
  readonly keyspace: string | null;
  readonly user: string;
  readonly lagSeconds: number;
  readonly retentionSeconds: number;
}

export class Consumers {
  readonly #context: FeedContext;
  readonly #retention: Retention;
  readonly #startedMs: number;
  #nextUpkeepMs = 0;

  constructor(context: FeedContext, retention: Retention) {
    this.#context = context;
    this.#retention = retention;
    this.#startedMs = context.clock.monotonicMs();
  }

  find(name: string): ConsumerRecord | undefined {
    return this.#records.find((each) => each.name === name);
  }

  list(): ConsumerReport[] {
    const { served } = this.#context.map.topology;
    return this.#records.map(({ database, id, name, retentionMs, user }) => {
      const keyspace = served.find((each) => databaseOf(each) === database)?.name ?? `${database}`;
      return {
        name,
        keyspace: database === undefined ? null : keyspace,
        user,
        lagSeconds: Math.round(this.#lagMsOf(id)) / 1000,
        retentionSeconds: Math.round(retentionMs / 1000),
      };
    });
  }

  /**
   * Registers a consumer, unless it exists. Rejects with BAD_OPTION, NOT_PERMITTED or
   * NO_ANSWER.
   */
  async register(registration: Registration): Promise<ConsumerRecord> {
    const { map } = this.#context;
    const add = (latest: AgreedTopology) =>
      this.#limitBackups(withConsumer(latest, registration, map.wallMs()));
    const topology = add(map.topology) === map.topology ? map.topology : await this.#change(add);
    const record = topology.consumers?.find(({ name }) => name === registration.name);
    assert(record !== undefined, 'the decided topology has the registered consumer');
    return record;
  }

  /**
   * Beyond the limit, drops the backup location that lags most, which is probably abandoned. Its
   * next backup would only fetch more data.
   */
  #limitBackups(next: AgreedTopology): AgreedTopology {
    const { consumers = [] } = next;
    const backups = consumers.filter(isBackup);
    if (backups.length <= BACKUPS_MAX) return next;
    const currentMsOf = ({ id, registeredMs }: ConsumerRecord) =>
      Math.max(registeredMs, this.#retention.progressOf(id).currentMs);
    const [dropped] = backups
      .filter(({ id }) => id !== next.epoch)
      .sort((a, b) => currentMsOf(a) - currentMsOf(b));
    return { ...next, consumers: consumers.filter((each) => each !== dropped) };
  }

  /** Rejects with NO_ANSWER. */
  async remove(id: number): Promise<void> {
    await this.#change((latest) => {
      if (!latest.consumers?.some((each) => each.id === id)) return latest;
      const consumers = latest.consumers.filter((each) => each.id !== id);
      return { ...withNextEpoch(latest), consumers };
    });
  }

  /** Returns the consumer of a cursor. Rejects with CURSOR_EXPIRED, and like register(). */
  async resume(id: number, registration: Registration): Promise<ConsumerRecord> {
    const { topology } = this.#context.map;
    const latest = topology.epoch >= id ? topology : await this.#change((same) => same);
    const record = latest.consumers?.find((each) => each.id === id);
    if (record === undefined) {
      throw cursorExpired(
        'its consumer, user or keyspace was removed, or it has lagged beyond its retention',
      );
    }
    if (record.name !== registration.name) {
      const why = `the cursor belongs to the consumer "${record.name}"`;
      throw badOption(why, 'Use that name, or start without a cursor.');
    }
    checkSameUse(record, registration);
    return record;
  }

  /** Whether the removals after a cursor of this time are retained, as far as this node knows. */
  isRetained(id: number, atMs: number): boolean {
    const isRegistered = this.#records.some((each) => each.id === id);
    return isRegistered && atMs >= this.#retention.progressOf(id).releasedMs;
  }

  /** Tells the reachable members how far the consumer has got. Never rejects. */
  async acknowledge(id: number, cursor: AcknowledgedCursor): Promise<void> {
    const atMs = Math.floor(cursor.atMs);
    const progress = [{ ...this.#retention.progressOf(id), currentMs: cursor.currentMs ?? atMs }];
    const requests = this.#context.map.listAlive().map((member) => {
      const state = cursor.positions.get(member);
      const acknowledged = state && { id, atMs, state };
      return this.#context.send(member, { kind: 'feed-share', progress, acknowledged });
    });
    await Promise.all(requests);
  }

  /** Call it regularly with the monotonic time. */
  tick(nowMs: number): void {
    if (this.#records.length > 0 && nowMs >= this.#nextUpkeepMs) void this.#runUpkeep();
  }

  get #records(): readonly ConsumerRecord[] {
    return this.#context.map.topology.consumers ?? [];
  }

  #lagMsOf(id: number): number {
    return Math.max(0, this.#context.view.wallMs() - this.#retention.progressOf(id).currentMs);
  }

  async #runUpkeep(): Promise<void> {
    const { clock, log } = this.#context;
    this.#nextUpkeepMs = Number.POSITIVE_INFINITY;
    try {
      await this.#checkLagging();
      await this.#retention.release();
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      log.debug('progress of consumers not saved', { why: messageOf(error) });
    }
    this.#nextUpkeepMs = clock.monotonicMs() + UPKEEP_INTERVAL_MS;
  }

  /**
   * Asks the members about the lagging consumers, because this node may have missed their
   * acknowledgements. The first live member removes the consumers that are beyond their retention.
   */
  async #checkLagging(): Promise<void> {
    const { clock, log, map, send } = this.#context;
    const lagging = this.#records.filter(({ id }) => this.#lagMsOf(id) > UPKEEP_INTERVAL_MS);
    if (lagging.length === 0) return;
    const members = this.#context.map.listAlive();
    const progress = lagging.map(({ id }) => this.#retention.progressOf(id));
    const request = { kind: 'feed-share', progress, acknowledged: undefined } as const;
    const responses = await Promise.all(members.map((member) => send(member, request)));
    const replies = responses.filter((response) => response.kind === 'feed-shared');
    for (const reply of replies) this.#retention.learn(reply.progress);
    if (members[0] !== map.self || replies.length < majority(map.present.length)) return;
    if (clock.monotonicMs() - this.#startedMs < START_GRACE_MS) return;
    for (const { id, name, retentionMs } of this.#records) {
      if (this.#lagMsOf(id) <= retentionMs) continue;
      await this.remove(id);
      log.warn('consumer expired', { name, retentionMs });
    }
  }

  async #change(change: (latest: AgreedTopology) => AgreedTopology): Promise<AgreedTopology> {
    const outcome = await this.#context.node.changeTopology(change);
    if (outcome.kind === 'decided') return outcome.topology;
    const why = 'too few voters responded to decide on the consumers';
    throw new KvorumError(
      'NO_ANSWER',
      why,
      'Try again; "kvorum status" shows which nodes are down.',
    );
  }
}

export function cursorExpired(why: string): KvorumError {
  const fix = 'Changes may be missing. Start without a cursor, which copies all keys.';
  return new KvorumError('CURSOR_EXPIRED', `the cursor has expired: ${why}`, fix);
}

/** Returns the next topology with the consumer, or `topology` itself if it has that consumer. */
function withConsumer(
  topology: AgreedTopology,
  registration: Registration,
  nowMs: number,
): AgreedTopology {
  const { consumers = [] } = topology;
  const known = consumers.find(({ name }) => name === registration.name);
  if (known !== undefined) checkSameUse(known, registration);
  else if (isReader(registration)) checkRoom(consumers, registration);
  const { name, user, database, kind } = registration;
  const retentionMs = Math.ceil(
    registration.retentionMs ?? known?.retentionMs ?? DEFAULT_RETENTION_MS,
  );
  if (retentionMs === known?.retentionMs) return topology;
  const next = withNextEpoch(topology);
  const record = known ?? {
    id: next.epoch,
    name,
    user,
    database,
    registeredMs: Math.floor(nowMs),
    ...(kind && { kind }),
  };
  const others = consumers.filter((each) => each !== known);
  return { ...next, consumers: [...others, { ...record, retentionMs }] };
}

/**
 * Counts the consumers to which READERS_MAX applies. The consumers of indexes need no limit,
 * because a member has at most one for each database.
 */
export function countReaders(consumers: readonly ConsumerRecord[]): number {
  return consumers.filter(isReader).length;
}

function checkRoom(consumers: readonly ConsumerRecord[], registration: Registration): void {
  const fix = 'Remove a consumer that is not needed; "kvorum status" lists them.';
  const free = READERS_MAX - countReaders(consumers) - 1;
  if (free < 0) throw badOption(`a cluster can have at most ${READERS_MAX} consumers`, fix);
  const held = countReaders(consumers.filter(({ user }) => user === registration.user));
  if (registration.hasSeveralUsers && exceedsShare({ held, free })) {
    throw badOption(describeExceededShare(`the ${READERS_MAX} consumers`), fix);
  }
}

function checkSameUse(known: ConsumerRecord, { name, user, database }: Registration): void {
  const fix = 'Choose another name, or remove that consumer.';
  if (known.user !== user) {
    throw new KvorumError('NOT_PERMITTED', `the consumer "${name}" belongs to another user`, fix);
  }
  if (known.database !== database)
    throw badOption(`the consumer "${name}" reads another keyspace`, fix);
}
