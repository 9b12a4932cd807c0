// Chooses the keys to evict. A clock hand moves through the slots that this node leads. Consecutive
// slots are a random sample of the keys, because slots are derived from a hash. From each sample,
// the fraction 1 / `maxmemory-samples` with the lowest rank becomes eviction candidates, lowest
// first.

import { SLOT_COUNT, type Slot } from '../../base/ids.ts';
import { sleep } from '../../host/host.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import type { EvictionPolicy, SizeLimit } from '../../protocol/size-limit.ts';
import type { BaseContext } from '../replica/base-context.ts';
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
const CUTOFF_MARGIN = 1.25;
/** Maximum number of candidates. It bounds the memory used for a slot with very many keys. */
const CANDIDATES_MAX = 4_096;

export function isEvictable(policy: EvictionPolicy, { expiresAt }: KeyMetadata): boolean {
  return policy.startsWith('allkeys') || (policy !== 'noeviction' && expiresAt !== 0);
}

export class VictimSampler {
  readonly #context: BaseContext;
  /** The next position of the clock hand: slot × number of ledgers + index of the ledger. */
  #hand = 0;

  constructor(context: BaseContext) {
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
    const { clock } = this.#context;
    const positions = SLOT_COUNT * ledgers.length;
    const chosenMs = clock.monotonicMs();
    const rankOf = this.#ranking(policy, table);
    const wanted = (keys: number) => Math.min(CANDIDATES_MAX, Math.ceil(keys / samples));
    let found: Candidate[] = [];
    let rankMax = Number.POSITIVE_INFINITY;
    let [keys, work, workAtPause] = [0, 0, 0];
    for (let step = 0; step < positions && (work < SAMPLE_WORK || keys < SAMPLE_KEYS_MIN); step++) {
      const position = this.#hand % positions;
      this.#hand = position + 1;
      const ledger = ledgers[position % ledgers.length] as SlotLedger;
      const slot = Math.floor(position / ledgers.length) as Slot;
      if (!ledger.isLed(slot) || ledger.bytesOf(slot) === 0) continue;
      const { keyspace } = ledger;
      const measured = ledger.measure(slot, (facts) => {
        if (!isEvictable(policy, facts)) return;
        keys += 1;
        const rank = rankOf(facts);
        if (rank > rankMax) return;
        const { hash, bytes, writtenMs } = facts;
        const key = Buffer.from(facts.key.view());
        found.push({ keyspace, slot, key, hash, bytes, writtenMs, chosenMs, rank });
        if (keys !== SAMPLE_KEYS_MIN && found.length < 2 * CANDIDATES_MAX) return;
        // The first keys give a rank cutoff, so that later keys above the cutoff need not be
        // copied.
        found = lowest(found, wanted(keys * CUTOFF_MARGIN));
        rankMax = (found.at(-1) as Candidate).rank;
      });
      work += measured instanceof Promise ? await measured : measured;
      if (work - workAtPause < SAMPLE_WORK) continue;
      workAtPause = work;
      await sleep(clock, 0);
    }
    return lowest(found, wanted(keys)).reverse();
  }

  /**
   * Returns the ranking function. Ranks are relative to the start of the sample, however long
   * sampling takes.
   */
  #ranking(policy: EvictionPolicy, table: AccessTable | undefined): (facts: KeyMetadata) => number {
    const { clock, random, view } = this.#context;
    if (policy.endsWith('random')) return () => random.u32();
    if (policy === 'volatile-ttl') return ({ expiresAt }) => expiresAt;
    const [startMs, wallMs] = [clock.monotonicMs(), view.wallMs()];
    const isLfu = policy.endsWith('lfu');
    return ({ hash, writtenMs }) => {
      const accesses = withWrite(table?.lookUp(hash, startMs), wallMs - writtenMs);
      return isLfu ? frequencyRank(accesses) : -accesses.idleMs;
    };
  }
}

function lowest(candidates: Candidate[], count: number): Candidate[] {
  return candidates.sort((a, b) => a.rank - b.rank).slice(0, count);
}
