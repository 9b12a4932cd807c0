// One FT.AGGREGATE, which is the interface of this folder:
//
//   arguments   aggregate-request.ts, expression-parser.ts ─► plan.ts
//   rows        match-scan.ts ─► document-reading.ts, stages.ts, grouping.ts ─► a batch
//
// The caller takes the rows in one batch, or in several for a cursor, and reads the documents that
// the stages ask for. It must call close() if it does not take all rows.

import { RandomIndexes } from '../../datatypes/random-indexes.ts';
import { STEP_ELEMENTS, type Steps } from '../../datatypes/steps.ts';
import { coversKey } from '../definition.ts';
import type { DocumentStore } from '../document-store.ts';
import type { MemoryMeter } from '../result-page.ts';
import type { Visibility } from '../selection/matches.ts';
import { WorkMeter } from '../work-meter.ts';
import { readRows } from './document-reading.ts';
import { groupRows } from './grouping.ts';
import { scanMatches } from './match-scan.ts';
import type { Plan, Stage } from './plan.ts';
import { RowLoader } from './row-loader.ts';
import { type Printed, RowPrinter } from './row-printer.ts';
import { type DocumentRequest, Row, type RowStream, type StageContext } from './rows.ts';
import { collectRows, computeRows, skipRows, sortRows, takeRows } from './stages.ts';
import { type Cell, isList } from './values.ts';

const KEY_REFERENCE_BYTES = 16;
const TOO_COSTLY =
  'ERR the aggregation is too costly for one row. Use fewer steps, or shorter values or lists.';

export interface AggregationOptions extends Visibility {
  /** The seed of RANDOM_SAMPLE. */
  readonly seed: number;
}

/** The rows of one reply. It is full when it has `rowsMax` rows, or no room for the next row. */
export class RowBatch {
  readonly rows: (readonly Printed[])[] = [];
  /** The keys of the rows, or the keys that their groups show. */
  readonly keys: string[] = [];
  bytes = 0;
  readonly rowsMax: number;
  readonly bytesMax: number;

  constructor(limits: { readonly rowsMax?: number; readonly bytesMax?: number } = {}) {
    this.rowsMax = limits.rowsMax ?? Number.POSITIVE_INFINITY;
    this.bytesMax = limits.bytesMax ?? Number.POSITIVE_INFINITY;
  }
}

export class Aggregation {
  readonly plan: Plan;
  /** If the user may read only some keys, the keys of the matches, for later checks of rights. */
  readonly matchedKeys: string[] | undefined;
  readonly #context: StageContext;
  readonly #stream: RowStream;
  readonly #usesKeys: boolean;
  /** Whether rows can leave before the last FILTER has seen all rows. */
  readonly #isFiltering: boolean;
  /** The meter of the command that is taking rows. */
  #memory: MemoryMeter | undefined;
  #bytes = 0;
  /** The row for which the last batch had no room. */
  #nextRow: Row | undefined;
  #isDone = false;

  constructor(store: DocumentStore, plan: Plan, options: AggregationOptions) {
    const { definition, inputs, width, request, hashSlot } = plan;
    const { dialect } = request.search;
    const showsHashes = hashSlot !== undefined;
    const loader = new RowLoader({ definition, inputs, width, dialect, showsHashes });
    this.plan = plan;
    this.#usesKeys = inputs.some(({ origin }) => origin.kind === 'key');
    this.matchedKeys = options.mayRead && [];
    this.#context = {
      meter: new WorkMeter(TOO_COSTLY),
      memory: { add: this.#hold.bind(this) },
      random: new RandomIndexes(options.seed),
      total: 0,
      isCutShort: false,
    };
    const onMatch = this.#recordMatch.bind(this);
    let stream = scanMatches(store, { ...options, plan, loader, onMatch }, this.#context);
    const last = plan.stages.findLast((stage) => {
      return stage.kind === 'compute' ? stage.slot === undefined : /sort|group/.test(stage.kind);
    });
    const lastFilter = last?.kind === 'compute' ? last : undefined;
    // With WITHCOUNT, the first batch of a cursor has the total.
    const isCollected = request.isCounted && request.cursor !== undefined;
    for (const stage of plan.stages) {
      stream = this.#connect(stream, stage, loader);
      if (isCollected && stage === lastFilter) stream = collectRows(stream, this.#context);
    }
    this.#isFiltering = lastFilter !== undefined && !isCollected;
    this.#stream = stream;
  }

  /** The memory that it keeps between two batches. */
  get bytes(): number {
    return this.#bytes;
  }

  /** As in Redis, that is known only after a batch that is not full. */
  get isDone(): boolean {
    return this.#isDone;
  }

  /**
   * The number of matches or of groups, less those that FILTER has removed. It is undefined if a
   * FILTER has not seen all rows.
   */
  get total(): number | undefined {
    const { isCutShort, total } = this.#context;
    return this.#isFiltering && (isCutShort || !this.#isDone) ? undefined : total;
  }

  /**
   * Adds rows to the batch until it is full or the rows have ended. If it needs documents first, it
   * returns their request, and must be called again afterwards. `memory` counts the batch, and the
   * changes of `bytes`.
   */
  *fill(batch: RowBatch, memory: MemoryMeter): Steps<DocumentRequest | undefined> {
    this.#memory = memory;
    while (batch.rows.length < batch.rowsMax) {
      const step = this.#nextRow ? { value: this.#takeNextRow() } : this.#stream.next();
      if ('done' in step && step.done) {
        this.#isDone = true;
        break;
      }
      if (step.value === undefined) yield;
      else if (!(step.value instanceof Row)) return step.value;
      else if (!(yield* this.#addRow(step.value, batch, memory))) break;
    }
    this.#memory = undefined;
    return undefined;
  }

  close(): void {
    this.#memory = undefined;
    this.#stream.return();
  }

  #connect(input: RowStream, stage: Stage, loader: RowLoader): RowStream {
    const context = this.#context;
    switch (stage.kind) {
      case 'compute':
        return computeRows(input, stage, context);
      case 'read':
        return readRows(input, { stage, loader, plan: this.plan }, context);
      case 'skip':
        return skipRows(input, stage.count);
      case 'take':
        return takeRows(input, stage, context);
      case 'sort':
        return sortRows(input, stage, context);
      case 'group':
        return groupRows(input, stage, context);
    }
  }

  #hold(bytes: number): void {
    this.#bytes += bytes;
    this.#memory?.add(bytes);
  }

  #recordMatch(key: string): void {
    if (this.matchedKeys?.push(key) !== undefined) this.#hold(KEY_REFERENCE_BYTES);
  }

  #takeNextRow(): Row {
    const row = this.#nextRow as Row;
    this.#nextRow = undefined;
    this.#hold(-row.measure());
    return row;
  }

  /** Returns false if the batch has no room for the row, which then begins the next batch. */
  *#addRow(row: Row, batch: RowBatch, memory: MemoryMeter): Steps<boolean> {
    const printer = new RowPrinter(memory);
    const printed = yield* printer.print(this.plan, row);
    this.#context.meter.charge(printer.bytes >> 2);
    if (batch.rows.length > 0 && batch.bytes + printer.bytes > batch.bytesMax) {
      memory.add(-printer.bytes);
      this.#nextRow = row;
      this.#hold(row.measure());
      return false;
    }
    batch.rows.push(printed);
    batch.bytes += printer.bytes;
    if (row.key !== '') batch.keys.push(row.key);
    else if (this.#usesKeys) yield* this.#findKeys(row.cells, batch);
    return true;
  }

  /** A group shows keys if it is grouped by `@__key`, or has a reducer such as TOLIST of them. */
  *#findKeys(cells: readonly Cell[], batch: RowBatch): Steps<void> {
    for (const [at, cell] of cells.entries()) {
      if (isList(cell)) yield* this.#findKeys(cell, batch);
      else if (typeof cell === 'string' && coversKey(this.plan.definition, cell)) {
        batch.keys.push(cell);
      }
      if (at % STEP_ELEMENTS === STEP_ELEMENTS - 1) yield;
    }
  }
}
