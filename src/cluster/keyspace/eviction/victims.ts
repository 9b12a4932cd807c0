// Chooses the keys to evict. A clock hand moves through the slots that this node leads. Consecutive
// slots are a random sample of the keys, because slots are derived from a hash. From each sample,
// the fraction 1 / `maxmemory-samples` with the lowest rank becomes eviction candidates, lowest
// first.
//
// The hand skips large slots. They add random subranges (large-slot.ts) to every sample instead, in
// proportion to their size, so that their keys compete with all others.

import { sleep } from '../../../base/host/host.ts';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import type { KeyAt, SlotAt } from '../../../dynamo/protocol/addressing.ts';
import type { EvictionPolicy, SizeLimit } from '../../../dynamo/protocol/size-limit.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { type AccessTable, frequencyRank, withWrite } from './access-table.ts';
import type { KeyMetadata } from './key-lists.ts';
import type { SlotLedger } from './slot-ledger.ts';

export interface Candidate extends KeyAt {
  readonly hash: number;
  readonly bytes: number;
  readonly writtenMs: number;
  /** Monotonic time at which the candidate was chosen. */
  readonly chosenMs: number;
  readonly rank: number;
}

/** A sample ends after this much work (SlotLedger.measure), which takes a few milliseconds. */
const SAMPLE_WORK = 16_384;
/**
 * Minimum number of keys in a sample. Reaching it takes more work in slots with large values or
 * many tombstones.
 */
const SAMPLE_KEYS_MIN = 256;
/** The usual size of a subrange of small keys. */
const SUBRANGE_BYTES = 16 * 1024;
const CUTOFF_MARGIN = 1.25;
/** Maximum number of candidates. It bounds the memory of a sample. */
const CANDIDATES_MAX = 4_096;

export function isEvictable(policy: EvictionPolicy, { expiresAt }: KeyMetadata): boolean {
  return policy.startsWith('allkeys') || (policy !== 'noeviction' && expiresAt !== 0);
}

/** A large slot, or all other slots, as a part of a sample. */
interface Source {
  /** Size of its evictable keys, and of the keys among them that the sample has seen. */
  readonly bytes: number;
  sampledBytes: number;
  /** Visits further keys. Returns the work, which is 0 if no keys are left. */
  read(visit: KeyVisitor): number | Promise<number>;
}

type KeyVisitor = (at: SlotAt, facts: KeyMetadata) => void;

export class VictimSampler {
  readonly #context: ReplicationContext;
  /** The next position of the clock hand: slot × number of ledgers + index of the ledger. */
  #hand = 0;

  constructor(context: ReplicationContext) {
    this.#context = context;
  }

  /**
   * Returns the candidates of the next sample, with the best victim last. The result is empty if no
   * key can be evicted.
   */
  async sample(
    ledgers: readonly SlotLedger[],
    { policy, samples }: SizeLimit,
    table: AccessTable | undefined,
  ): Promise<Candidate[]> {
    const { clock, replica } = this.#context;
    const chosenMs = clock.monotonicMs();
    const rankOf = this.#ranking(policy, table);
    const wanted = (keys: number) => Math.min(CANDIDATES_MAX, Math.ceil(keys / samples));
    let found: Candidate[] = [];
    let rankMax = Number.POSITIVE_INFINITY;
    let keys = 0;
    let work = 0;
    let workAtPause = 0;
    const sources = this.#sourcesOf(ledgers, !policy.startsWith('allkeys'));
    // The first keys give a rank cutoff, so that later keys above the cutoff need not be copied.
    // The keys of a subrange are too similar for that.
    const cutoffKeys = sources.length === 1 ? SAMPLE_KEYS_MIN : undefined;
    while (sources.length > 0 && (work < SAMPLE_WORK || keys < SAMPLE_KEYS_MIN)) {
      const source = sources.reduce(lessSampled);
      const reading = source.read(({ keyspace, slot }, facts) => {
        if (!isEvictable(policy, facts)) return;
        keys += 1;
        source.sampledBytes += facts.bytes;
        const rank = rankOf(facts);
        if (rank > rankMax) return;
        const { hash, bytes, writtenMs } = facts;
        const key = Buffer.from(facts.key.view());
        // Such a key cannot be evicted, and would be the best candidate again and again.
        if (replica.marks.hasIntent({ keyspace, slot, key })) return;
        found.push({ keyspace, slot, key, hash, bytes, writtenMs, chosenMs, rank });
        if (keys !== cutoffKeys && found.length < 2 * CANDIDATES_MAX) return;
        found = lowest(found, wanted(keys * CUTOFF_MARGIN));
        rankMax = (found.at(-1) as Candidate).rank;
      });
      const stepWork = reading instanceof Promise ? await reading : reading;
      if (stepWork === 0) sources.splice(sources.indexOf(source), 1);
      work += stepWork;
      if (work - workAtPause < SAMPLE_WORK) continue;
      workAtPause = work;
      await sleep(clock, 0);
    }
    return lowest(found, wanted(keys)).reverse();
  }

  #sourcesOf(ledgers: readonly SlotLedger[], isVolatileOnly: boolean): Source[] {
    const { random } = this.#context;
    const sources: Source[] = [];
    let otherBytes = 0;
    for (const ledger of ledgers) {
      otherBytes += isVolatileOnly ? ledger.led.volatileBytes : ledger.led.bytes;
      for (const [slot, large] of ledger.largeSlots) {
        const bytes = isVolatileOnly ? large.volatileBytes : large.bytes;
        if (!ledger.isLed(slot) || bytes === 0) continue;
        otherBytes -= bytes;
        const at = { keyspace: ledger.keyspace, slot };
        const source: Source = {
          bytes,
          // The head start decides which slots take part if the sample has no room for all.
          sampledBytes: (random.u32() / 2 ** 32) * Math.min(bytes, SUBRANGE_BYTES),
          read(visit) {
            if (source.sampledBytes >= bytes) return 0;
            return ledger.sampleSubrange(slot, isVolatileOnly, (facts) => visit(at, facts));
          },
        };
        sources.push(source);
      }
    }
    return [this.#smallSlotsOf(ledgers, Math.max(1, otherBytes), isVolatileOnly), ...sources];
  }

  /** Returns the source that moves the clock hand, for at most one revolution. */
  #smallSlotsOf(ledgers: readonly SlotLedger[], bytes: number, isVolatileOnly: boolean): Source {
    const positions = SLOT_COUNT * ledgers.length;
    let steps = 0;
    const read = (visit: KeyVisitor) => {
      while (steps++ < positions) {
        const position = this.#hand % positions;
        this.#hand = position + 1;
        const ledger = ledgers[position % ledgers.length] as SlotLedger;
        const slot = Math.floor(position / ledgers.length) as Slot;
        if (!ledger.isLed(slot) || ledger.bytesOf(slot) === 0) continue;
        if (isVolatileOnly && ledger.volatileBytesOf(slot) === 0) continue;
        if (ledger.largeSlots.has(slot)) continue;
        const at = { keyspace: ledger.keyspace, slot };
        return ledger.measure(slot, (facts) => visit(at, facts));
      }
      return 0;
    };
    return { bytes, sampledBytes: 0, read };
  }

  /**
   * Returns the ranking function. Ranks are relative to the start of the sample, however long
   * sampling takes.
   */
  #ranking(policy: EvictionPolicy, table: AccessTable | undefined): (facts: KeyMetadata) => number {
    const { clock, random, view } = this.#context;
    if (policy.endsWith('random')) return () => random.u32();
    if (policy === 'volatile-ttl') return ({ expiresAt }) => expiresAt;
    const startMs = clock.monotonicMs();
    const wallMs = view.wallMs();
    const isLfu = policy.endsWith('lfu');
    return ({ hash, writtenMs }) => {
      const accesses = withWrite(table?.lookUp(hash, startMs), wallMs - writtenMs);
      return isLfu ? frequencyRank(accesses) : -accesses.idleMs;
    };
  }
}

function lessSampled(one: Source, other: Source): Source {
  return one.sampledBytes / one.bytes <= other.sampledBytes / other.bytes ? one : other;
}

function lowest(candidates: Candidate[], count: number): Candidate[] {
  return candidates.sort((a, b) => a.rank - b.rank).slice(0, count);
}
