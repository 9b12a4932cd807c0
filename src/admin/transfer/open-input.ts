// An input file that was opened for an import.

/** An opened input: its bytes, and its first bytes as Latin-1 text. */
export interface OpenInput {
  readonly name: string;
  readonly head: string;
  readonly pieces: AsyncIterable<Buffer>;
}
