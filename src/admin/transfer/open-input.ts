// An input file that was opened for an import.

/** The bytes of a file, and the first of them as Latin-1 text. */
export interface OpenInput {
  readonly name: string;
  readonly head: string;
  readonly pieces: AsyncIterable<Buffer>;
}
