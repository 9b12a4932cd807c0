// Turns texts into keys of maps and sets. V8 hashes a string of 16 KiB or more only by its length.
// So a map would compare such a text, for example a vector, with all its texts of that length.

/** A piece and the number before it are short enough to be hashed. */
export const PIECE_BYTES = 8 * 1024;

export type MapKey = string | bigint;

/** It keeps a copy of each distinct long text, whose memory the caller must count. */
export class MapKeys {
  /** Numbers the prefixes of long texts. Its keys are the number of a prefix and the next piece. */
  readonly #prefixes = new Map<string, bigint>();

  /** Only equal texts get equal keys. */
  toKey(text: string): MapKey {
    if (text.length <= PIECE_BYTES) return text;
    let prefix = 0n;
    for (let from = 0; from < text.length; from += PIECE_BYTES) {
      const extended = `${prefix}:${text.slice(from, from + PIECE_BYTES)}`;
      prefix = this.#prefixes.getOrInsert(extended, BigInt(this.#prefixes.size + 1));
    }
    return prefix;
  }
}
