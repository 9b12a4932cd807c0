// Follows the bytes that one sender has yet to send. The sender's figures describe its own files.
// The tables that it writes from them can be much smaller, because they are compressed. So the
// ratio of the tables that it has written corrects the figure for the rest.

/** The ratio starts as if so many bytes had kept their size, so that a tiny table says little. */
const ASSUMED_BYTES = 64 * 1024;

/** Is told about the tables of one part, which follow each other. */
export interface PartMeter {
  onWritten(table: { readonly bytes: number; readonly isLast: boolean }): void;
  onBytes(count: number): void;
  /** The table has been added, or given up. */
  onTableEnd(): void;
}

export class TransferMeter {
  /** The sender's figure for all slots. */
  surveyedBytes: number;
  /** What has arrived of the tables that are on their way. */
  bytesArrived = 0;
  /** The whole size of those tables. */
  #bytesOnTheirWay = 0;
  #skippedBytes = 0;
  /** The size of all written tables, and the part of the sender's figure that they stand for. */
  readonly #written = { bytes: 0, surveyedBytes: 0 };

  constructor(surveyedBytes: number) {
    this.surveyedBytes = surveyedBytes;
  }

  get bytesLeft(): number {
    const { bytes, surveyedBytes } = this.#written;
    const ratio = (bytes + ASSUMED_BYTES) / (surveyedBytes + ASSUMED_BYTES);
    const unwritten = Math.max(0, this.surveyedBytes - this.#skippedBytes - surveyedBytes);
    return Math.round(ratio * unwritten) + this.#bytesOnTheirWay - this.bytesArrived;
  }

  skipPart(surveyedBytes: number): void {
    this.#skippedBytes += surveyedBytes;
  }

  beginPart(surveyedBytes: number): PartMeter {
    let unwritten = surveyedBytes;
    let table = { bytes: 0, arrived: 0 };
    return {
      onWritten: ({ bytes, isLast }) => {
        const covered = isLast ? unwritten : Math.min(unwritten, bytes);
        unwritten -= covered;
        this.#written.surveyedBytes += covered;
        this.#written.bytes += bytes;
        this.#bytesOnTheirWay += bytes;
        table = { bytes, arrived: 0 };
      },
      onBytes: (count) => {
        // A chunk may arrive after its table has been given up.
        if (table.bytes === 0) return;
        table.arrived += count;
        this.bytesArrived += count;
      },
      onTableEnd: () => {
        this.#bytesOnTheirWay -= table.bytes;
        this.bytesArrived -= table.arrived;
        table = { bytes: 0, arrived: 0 };
      },
    };
  }
}
