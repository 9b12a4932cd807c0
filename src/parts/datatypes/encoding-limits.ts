// The sizes up to which Redis uses its compact encodings. Here they decide what OBJECT ENCODING
// reports, and what clients know of these encodings: a scan returns all elements at once, a small
// hash keeps the order of insertion, and a set of integers is sorted.

export interface EncodingLimits {
  /** hash-max-listpack-entries */
  readonly hashEntries: number;
  /** hash-max-listpack-value */
  readonly hashValueBytes: number;
  /** set-max-intset-entries */
  readonly intsetEntries: number;
  /** set-max-listpack-entries */
  readonly setEntries: number;
  /** set-max-listpack-value */
  readonly setValueBytes: number;
  /** zset-max-listpack-entries */
  readonly sortedSetEntries: number;
  /** zset-max-listpack-value */
  readonly sortedSetValueBytes: number;
  /** list-max-listpack-size: a number of elements, or from -1 to -5 a size of 4 to 64 KiB. */
  readonly listSize: number;
  /** stream-node-max-entries */
  readonly streamNodeEntries: number;
  /** stream-node-max-bytes */
  readonly streamNodeBytes: number;
  /** hll-sparse-max-bytes */
  readonly sparseHyperLogLogBytes: number;
}

export const DEFAULT_ENCODING_LIMITS: EncodingLimits = {
  hashEntries: 512,
  hashValueBytes: 64,
  intsetEntries: 512,
  setEntries: 128,
  setValueBytes: 64,
  sortedSetEntries: 128,
  sortedSetValueBytes: 64,
  listSize: -2,
  streamNodeEntries: 100,
  streamNodeBytes: 4_096,
  sparseHyperLogLogBytes: 3_000,
};
