// This node's side of a comparison of slots that clients keep writing to (baseline-comparison.ts).
// A baseline holds the digests of some slots at one moment. While a baseline is open, the node
// records which keys of these slots change, and how their digests change. The node can therefore
// compute what each key contributed to the baseline, without keeping old copies.
//
// The change record is bounded, and correctness does not depend on its completeness: if a change is
// missing, the digests fail to match, and the slot is compared by another method.

import { ByteReader, copyUnpooled } from '../../../base/bytes.ts';
import { fanOut } from '../../../base/fan-out.ts';
import type { Timer } from '../../../base/host/host.ts';
import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { ChangeView } from '../../../parts/storage/engine.ts';
import { readVersion } from '../../causality/object-format.ts';
import { EMPTY_VECTOR } from '../../causality/version-vector.ts';
import type { KeyAt, SlotKey } from '../../protocol/addressing.ts';
import { DIGEST_BYTES } from '../../protocol/hash-tree.ts';
import { digestOf } from '../../protocol/key-digest.ts';
import type { Reply } from '../../protocol/messages/messages.ts';
import type {
  BaselineKeysRequest,
  BaselineRequest,
  BaselineSlotsRequest,
} from '../../protocol/messages/purge-messages.ts';
import type { ReplicationContext } from '../replica/context.ts';

/** A key that has changed since the baseline, with the XOR of its old and its current digest. */
interface ChangedKey extends SlotKey {
  high: number;
  low: number;
}

interface Baseline {
  readonly keyspace: KeyspaceNumber;
  slots: ReadonlySet<Slot>;
  /** Changed keys, indexed by the key's bytes as a latin1 string. */
  readonly changes: Map<string, ChangedKey>;
  bytes: number;
  readonly timer: Timer;
}

/** Limits a change record to about 4,000 short keys, which is more than are in flight at a time. */
const RECORD_BYTES_MAX = 512 * 1024;
const ENTRY_BYTES = 112;
const READ_CONCURRENCY = 16;

export class DigestBaselines {
  readonly #context: ReplicationContext;
  /** Maps a token to its open baseline. */
  readonly #baselines = new Map<number, Baseline>();
  /** The keys recorded by noteWidened(), oldest first. */
  readonly #widened = new Map<string, KeyAt>();
  #widenedBytes = 0;

  constructor(context: ReplicationContext) {
    this.#context = context;
  }

  /** Handles a baseline request from another node. Rejects if the local disk fails. */
  respond(request: BaselineRequest): MaybePromise<Reply> {
    if (request.kind === 'take-baseline') return this.#begin(request);
    const baseline = this.#baselines.get(request.token);
    if (baseline === undefined) {
      const why = 'the digest baseline is no longer open';
      return { kind: 'refused', code: 'NOT_ENOUGH_REPLICAS', why, fix: 'Restart the comparison.' };
    }
    if (request.kind === 'digest-keys') return this.#digestKeys(baseline, request);
    return this.#listChanges(baseline, request);
  }

  /**
   * Records a copy that arrived while its key was absent, so that the purge watermark gave it a
   * larger context than it has on the sender. This happens to writes that are in flight when a
   * purge ends. Such keys are listed as changed, so that their slots need not be scanned to
   * find them.
   */
  noteWidened({ keyspace, slot, key }: KeyAt): void {
    const name = `${keyspace}:${key.toString('latin1')}`;
    if (this.#widened.has(name)) return;
    this.#widened.set(name, { keyspace, slot, key: copyUnpooled(key) });
    this.#widenedBytes += ENTRY_BYTES + key.length;
    for (const [oldest, at] of this.#widened) {
      if (this.#widenedBytes <= RECORD_BYTES_MAX) break;
      this.#widened.delete(oldest);
      this.#widenedBytes -= ENTRY_BYTES + at.key.length;
    }
  }

  close(): void {
    for (const token of this.#baselines.keys()) this.#end(token);
  }

  #begin({ keyspace, token, slots }: BaselineSlotsRequest): Reply {
    const { clock, engine, requestMs } = this.#context;
    const words = engine.digests(keyspace)?.words;
    const digests = Buffer.alloc(slots.length * DIGEST_BYTES);
    for (const [index, slot] of slots.entries()) {
      digests.writeInt32BE(words?.[2 * slot] ?? 0, index * DIGEST_BYTES);
      digests.writeInt32BE(words?.[2 * slot + 1] ?? 0, index * DIGEST_BYTES + 4);
    }
    this.#end(token);
    const timer = clock.after(2 * requestMs, () => this.#end(token));
    const baseline = { keyspace, slots: new Set(slots), changes: new Map(), bytes: 0, timer };
    this.#baselines.set(token, baseline);
    engine.onChange = this.#record;
    return { kind: 'digest-list', digests };
  }

  #end(token: number): void {
    this.#baselines.get(token)?.timer.cancel();
    this.#baselines.delete(token);
    if (this.#baselines.size === 0) this.#context.engine.onChange = undefined;
  }

  readonly #record = ({ key, digestHigh, digestLow }: ChangeView): void => {
    for (const baseline of this.#baselines.values()) {
      if (baseline.keyspace !== key.keyspace || !baseline.slots.has(key.slot)) continue;
      const name = key.bytes.toString('latin1', key.from, key.from + key.length);
      let changed = baseline.changes.get(name);
      if (changed === undefined) {
        if (baseline.bytes > RECORD_BYTES_MAX) continue;
        changed = { slot: key.slot, key: Buffer.from(name, 'latin1'), high: 0, low: 0 };
        baseline.changes.set(name, changed);
        baseline.bytes += ENTRY_BYTES + key.length;
      }
      changed.high ^= digestHigh;
      changed.low ^= digestLow;
    }
  };

  #listChanges(baseline: Baseline, { token, slots }: BaselineSlotsRequest): Reply {
    if (slots.length === 0) {
      this.#end(token);
      return { kind: 'changed-keys', keys: [] };
    }
    baseline.slots = new Set(slots);
    const widened = [...this.#widened.values()].filter((at) => at.keyspace === baseline.keyspace);
    const keys = [...baseline.changes.values(), ...widened];
    return { kind: 'changed-keys', keys: keys.filter(({ slot }) => baseline.slots.has(slot)) };
  }

  async #digestKeys(
    { keyspace, changes }: Baseline,
    { keys }: BaselineKeysRequest,
  ): Promise<Reply> {
    const { digestSeed, engine } = this.#context;
    const digests = Buffer.alloc(2 * DIGEST_BYTES * keys.length);
    await fanOut([...keys.entries()], READ_CONCURRENCY, async ([index, { slot, key }]) => {
      const at = { keyspace, slot, key };
      // Read the recorded change in the same event-loop tick as the stored value.
      const { high = 0, low = 0 } = changes.get(key.toString('latin1')) ?? {};
      const stored = await engine.get(at);
      const context = stored ? readVersion(new ByteReader(stored.value)).context : EMPTY_VECTOR;
      const current = digestOf(digestSeed, at, context);
      const offset = 2 * DIGEST_BYTES * index;
      digests.writeInt32BE(current.high ^ high, offset);
      digests.writeInt32BE(current.low ^ low, offset + 4);
      digests.writeInt32BE(current.high, offset + 8);
      digests.writeInt32BE(current.low, offset + 12);
    });
    return { kind: 'digest-list', digests };
  }
}
