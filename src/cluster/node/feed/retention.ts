// How far each consumer has got, as this node knows it, and which removals the engine therefore
// retains. Removals are released a while after a cursor has passed them, so that a consumer may
// return to an earlier cursor after a crash.
//
// Invariant: before the engine may discard a removal, `releasedMs` durably excludes the cursors
// that are older than the cursor which has released it.
//
//   keyspace 255, slot 0;  key: 14 (hex)   value: varint count │ (varint id │ varint currentMs
//                                                 │ varint releasedMs │ varint releasedSequence)*
//
// Without that record, the node retains all removals until the next acknowledgement.

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import { list, record, VARINT } from '../../../dynamo/protocol/field-codec.ts';
import {
  databaseOf,
  KEYSPACE_NUMBER_MAX,
  PURGE_KEYSPACE,
} from '../../../dynamo/protocol/keyspace.ts';
import type {
  Acknowledgement,
  ConsumerProgress,
} from '../../../dynamo/protocol/messages/feed-messages.ts';
import {
  type Identity,
  isCorruption,
  type RemovalRetention,
} from '../../../parts/storage/engine.ts';
import { decodeTopology } from '../../topology/topology-codec.ts';
import type { FeedContext } from './feed-context.ts';

/** A cursor stays valid for this long after a later cursor was acknowledged. */
export const RELEASE_DELAY_MS = 5 * 60_000;

interface SavedProgress {
  readonly id: number;
  currentMs: number;
  releasedMs: number;
  /** The consumer needs no removal up to this sequence of the local engine. */
  releasedSequence: number;
}

interface Release {
  readonly atMs: number;
  readonly sequence: number;
  /** The monotonic time from which it may take effect. */
  readonly dueMs: number;
}

interface Progress extends SavedProgress {
  /** The oldest and the newest acknowledgement that have not taken effect. */
  releases: Release[];
}

const RECORD_KEY = { keyspace: PURGE_KEYSPACE, slot: 0 as Slot, key: Buffer.of(20) };
const RECORD = list(
  record<SavedProgress>({
    id: VARINT,
    currentMs: VARINT,
    releasedMs: VARINT,
    releasedSequence: VARINT,
  }),
);

/** Compactions begin before the node has loaded its state, and must discard nothing until then. */
export function retentionAtStart({ topology }: Identity): RemovalRetention {
  const hasConsumers = topology !== undefined && decodeTopology(topology).consumers?.length;
  return hasConsumers ? new Array<number>(KEYSPACE_NUMBER_MAX + 1).fill(0) : {};
}

export class Retention {
  readonly #context: FeedContext;
  #byId = new Map<number, Progress>();
  #retained: RemovalRetention = {};

  constructor(context: FeedContext) {
    this.#context = context;
  }

  /** Rejects with the errors of Engine.get, except for corruption. */
  async load(): Promise<void> {
    const { engine, map } = this.#context;
    try {
      const stored = map.topology.consumers && (await engine.get(RECORD_KEY));
      const saved = stored === undefined ? [] : RECORD.read(new ByteReader(stored.value));
      this.#byId = new Map(saved.map((each) => [each.id, { ...each, releases: [] }]));
    } catch (error) {
      if (!isCorruption(error)) throw error;
    }
    this.follow();
  }

  /** Tells the engine what the consumers of the current topology need. */
  follow(): void {
    const { consumers = [], served } = this.#context.map.topology;
    const known = this.#byId;
    const retained: Record<number, number> = {};
    this.#byId = new Map();
    for (const { id, database, registeredMs: currentMs } of consumers) {
      const fresh = { id, currentMs, releasedMs: 0, releasedSequence: 0, releases: [] };
      const progress = known.get(id) ?? fresh;
      this.#byId.set(id, progress);
      for (const keyspace of served) {
        if (database !== undefined && database !== databaseOf(keyspace)) continue;
        const forOthers = retained[keyspace.number] ?? Number.POSITIVE_INFINITY;
        retained[keyspace.number] = Math.min(forOthers, progress.releasedSequence);
      }
    }
    this.#retained = retained;
    this.#context.engine.retainRemovals(retained);
  }

  /** Returns the sequence after which removals are retained; undefined without a consumer. */
  retainedSince(keyspace: KeyspaceNumber): number | undefined {
    return this.#retained[keyspace];
  }

  progressOf(id: number): ConsumerProgress {
    const { currentMs = 0, releasedMs = 0 } = this.#byId.get(id) ?? {};
    return { id, currentMs, releasedMs };
  }

  listProgress(): ConsumerProgress[] {
    return Array.from(this.#byId.keys(), (id) => this.progressOf(id));
  }

  /** Merges what another node knows. */
  learn(reports: readonly ConsumerProgress[]): void {
    const nowMs = Math.floor(this.#context.view.wallMs());
    for (const { id, currentMs, releasedMs } of reports) {
      const progress = this.#byId.get(id);
      if (progress === undefined) continue;
      // A time in the future would keep an absent consumer beyond its retention.
      progress.currentMs = Math.max(progress.currentMs, Math.min(currentMs, nowMs));
      progress.releasedMs = Math.max(progress.releasedMs, releasedMs);
    }
  }

  acknowledge({ id, atMs, state }: Acknowledgement): void {
    const { clock, rollback } = this.#context;
    const progress = this.#byId.get(id);
    const sequence = rollback.sequenceOf(state);
    if (progress === undefined || sequence === undefined) return;
    const dueMs = clock.monotonicMs() + RELEASE_DELAY_MS;
    progress.releases = [...progress.releases.slice(0, 1), { atMs, sequence, dueMs }];
  }

  /** Saves the progress, and releases the removals that are due. Rejects like save(). */
  async release(): Promise<void> {
    const nowMs = this.#context.clock.monotonicMs();
    const due = new Map<Progress, Release>();
    for (const progress of this.#byId.values()) {
      const release = progress.releases.findLast(({ dueMs }) => dueMs <= nowMs);
      if (release === undefined) continue;
      progress.releasedMs = Math.max(progress.releasedMs, release.atMs);
      due.set(progress, release);
    }
    await this.save();
    for (const [progress, { sequence }] of due) {
      progress.releasedSequence = Math.max(progress.releasedSequence, sequence);
      progress.releases = progress.releases.filter(({ dueMs }) => dueMs > nowMs);
    }
    if (due.size > 0) this.follow();
  }

  /** Resolves when the progress is durable. Rejects with the errors of the engine. */
  async save(): Promise<void> {
    const { engine } = this.#context;
    const stored = await engine.get(RECORD_KEY);
    const w = new ByteWriter();
    RECORD.write(w, [...this.#byId.values()]);
    const value = w.view();
    if (stored?.value.equals(value)) return await engine.whenDurable(stored.sequence);
    const growth = stored === undefined ? 1 : 0;
    await engine.write([{ ...RECORD_KEY, kind: 'put', value, growth }], 0, 'drop').durable;
  }
}
