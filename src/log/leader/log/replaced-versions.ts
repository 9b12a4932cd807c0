// The versions that logged writes have replaced on this node, so that a query can read a key as it
// was at a cut. The engine keeps only the latest version. When the memory is full, the oldest
// versions are forgotten.

import type { TransactionId } from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { MemoryBudget } from '../../../parts/storage/engine.ts';
import type { Stored } from '../../../parts/storage/engine-key.ts';

/** The versions are heap objects, which prolong full garbage collections. */
const BYTES_MAX = 64 * 1024 * 1024;
/** The objects that hold one version, apart from its key and its bytes. */
const OVERHEAD_BYTES = 256;
/** Forgetting many versions at once is much cheaper than forgetting them one by one. */
const KEPT_SHARE = 7 / 8;
/** Each report resizes the block cache. */
const REPORTED_STEP_BYTES = 128 * 1024;

const NO_REPLACEMENTS: readonly Replacement[] = [];

/** A logged write, with the version that it has replaced. */
export interface Replacement {
  /** Names the key or the page among all keyspaces. */
  readonly key: string;
  /** The name of the group whose log has the write. */
  readonly group: string;
  readonly position: number;
  /** Defined if the write has committed an intent. */
  readonly transaction: TransactionId | undefined;
  /** The last sequence of the engine before the write's entry was applied. */
  readonly sequence: number;
  /** The encoded object, with one character for each byte. Undefined if the key was absent. */
  readonly previous: string | undefined;
  readonly previousSequence: number;
}

export class ReplacedVersions {
  /** The `sequence` of the newest replacement that has been forgotten. */
  forgottenSequence = 0;
  readonly #memory: MemoryBudget;
  /** All lists go from the oldest to the newest replacement. */
  readonly #byKey = new Map<string, Replacement[]>();
  readonly #all: Replacement[] = [];
  #bytes = 0;
  #reportedBytes = 0;

  constructor(memory: MemoryBudget) {
    this.#memory = memory;
  }

  get bytesMax(): number {
    return Math.min(this.#memory.indexBytesMax, BYTES_MAX);
  }

  listFor(key: string): readonly Replacement[] {
    return this.#byKey.get(key) ?? NO_REPLACEMENTS;
  }

  add(replacement: Replacement): void {
    const earlier = this.#byKey.get(replacement.key);
    // An entry may be applied again after a failure.
    if (earlier?.at(-1)?.position === replacement.position) return;
    if (earlier === undefined) this.#byKey.set(replacement.key, [replacement]);
    else earlier.push(replacement);
    this.#all.push(replacement);
    this.#bytes += measure(replacement);
    if (this.#bytes > this.bytesMax) this.#shrinkTo(KEPT_SHARE * this.bytesMax);
    if (Math.abs(this.#bytes - this.#reportedBytes) >= REPORTED_STEP_BYTES) this.#reportUsage();
  }

  clear(): void {
    this.#shrinkTo(0);
    this.#reportUsage();
  }

  #reportUsage(): void {
    this.#reportedBytes = this.#bytes;
    this.#memory.setUsage('replaced-versions', this.#bytes);
  }

  #shrinkTo(bytes: number): void {
    const counts = new Map<string, number>();
    let total = 0;
    for (; this.#bytes > bytes; total++) {
      const oldest = this.#all[total] as Replacement;
      counts.set(oldest.key, (counts.get(oldest.key) ?? 0) + 1);
      this.#bytes -= measure(oldest);
      this.forgottenSequence = Math.max(this.forgottenSequence, oldest.sequence);
    }
    this.#all.splice(0, total);
    for (const [key, count] of counts) {
      const replacements = this.#byKey.get(key) as Replacement[];
      if (count === replacements.length) this.#byKey.delete(key);
      else replacements.splice(0, count);
    }
  }
}

export function restoreVersion({ previous, previousSequence }: Replacement): Stored | undefined {
  if (previous === undefined) return undefined;
  return { value: Buffer.from(previous, 'latin1'), sequence: previousSequence };
}

function measure({ key, previous = '' }: Replacement): number {
  return OVERHEAD_BYTES + key.length + previous.length;
}
