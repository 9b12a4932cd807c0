// The rows of an aggregation, and the streams in which they pass from stage to stage.
//
// A stream is a generator, so a stage does only the work that the next stage asks for, and a cursor
// is a stream that waits. Besides its rows, it yields pauses and requests for documents, which each
// stage passes on to the caller.

import type { RandomIndexes } from '../../datatypes/random-indexes.ts';
import type { Steps } from '../../datatypes/steps.ts';
import type { MemoryMeter } from '../result-page.ts';
import type { Source } from '../source.ts';
import type { WorkMeter } from '../work-meter.ts';
import { type Cell, measureCell } from './values.ts';

/** The object of a row, the array of its cells, and its place in a list. */
export const ROW_BYTES = 96;

export class Row {
  /** The key of its document. It is empty for a group. */
  readonly key: string;
  /** The digest of the indexed document (source.ts), or the rank of the group. */
  readonly serial: number;
  readonly cells: Cell[];

  constructor(key: string, serial: number, cells: Cell[]) {
    this.key = key;
    this.serial = serial;
    this.cells = cells;
  }

  measure(): number {
    let bytes = ROW_BYTES;
    for (const cell of this.cells) bytes += measureCell(cell);
    return bytes;
  }
}

/** The stream goes on when the current document of each key has been passed to `accept`. */
export interface DocumentRequest {
  readonly keys: readonly string[];
  accept(key: string, source: Source | undefined): Steps<void>;
}

// biome-ignore lint/suspicious/noConfusingVoidType: a stream passes on the pauses of Steps.
export type RowStream = Generator<Row | DocumentRequest | void, void, void>;

/** What the stages of one aggregation share. */
export interface StageContext {
  /** Only a stage that produces or keeps rows pauses, so the meter limits the work for one row. */
  readonly meter: WorkMeter;
  /** Counts what the stages keep. */
  readonly memory: MemoryMeter;
  readonly random: RandomIndexes;
  /** The matches or the groups, less those that were filtered out. */
  total: number;
  /** Whether a LIMIT has ended its input early. */
  isCutShort: boolean;
}
