// The stage that completes rows from their documents, which it asks for in batches.
//
// A document may have changed since it was indexed. As in FT.SEARCH, it is then tested again. Its
// row gets all values from the new document, and repeats the earlier steps of APPLY and FILTER. So
// no row mixes two versions of a document.

import { assert } from '../../../base/assert.ts';
import type { Steps } from '../../datatypes/steps.ts';
import { retestDocument } from '../result-page.ts';
import { computeDigest, type Source, SourceReader } from '../source.ts';
import { COSTS } from '../work-meter.ts';
import type { Plan, Reading } from './plan.ts';
import type { RowLoader } from './row-loader.ts';
import { Row, type RowStream, type StageContext } from './rows.ts';
import { applyComputation } from './stages.ts';
import { UNREAD } from './values.ts';

/** The first batch is small. The next batches take about BATCH_BYTES, if their rows are alike. */
const FIRST_BATCH_ROWS = 16;
const BATCH_ROWS_MAX = 256;
const BATCH_BYTES = 2 * 1024 * 1024;

export interface ReadingOptions {
  readonly stage: Reading;
  readonly plan: Plan;
  readonly loader: RowLoader;
}

export function* readRows(
  input: RowStream,
  options: ReadingOptions,
  context: StageContext,
): RowStream {
  const { slots, count } = options.stage;
  const batch = new Batch(options, context);
  for (const item of input) {
    if (!(item instanceof Row)) yield item;
    else {
      const isUnread = batch.passed < count && slots.some((slot) => item.cells[slot] === UNREAD);
      // A complete row waits too, so that the order stays.
      if (isUnread || !batch.isEmpty) batch.add(item, isUnread);
      else {
        batch.passed += 1;
        yield item;
      }
      if (batch.isFull) yield* batch.read();
    }
  }
  if (!batch.isEmpty) yield* batch.read();
}

class Batch {
  /** The rows that have left the stage. */
  passed = 0;
  readonly #options: ReadingOptions;
  readonly #context: StageContext;
  /** The rows in their order, each with its counted bytes. */
  readonly #rows = new Map<Row, number>();
  readonly #unread = new Map<string, Row>();
  #rowsMax = FIRST_BATCH_ROWS;
  #bytes = 0;

  constructor(options: ReadingOptions, context: StageContext) {
    this.#options = options;
    this.#context = context;
  }

  get isEmpty(): boolean {
    return this.#rows.size === 0;
  }

  get isFull(): boolean {
    const rowsMax = Math.min(this.#rowsMax, this.#options.stage.count - this.passed);
    return !this.isEmpty && this.#rows.size >= rowsMax;
  }

  add(row: Row, isUnread: boolean): void {
    if (isUnread) this.#unread.set(row.key, row);
    this.#count(row, row.measure());
  }

  *read(): RowStream {
    const { meter } = this.#context;
    const { size } = this.#rows;
    yield { keys: [...this.#unread.keys()], accept: (key, source) => this.#accept(key, source) };
    assert(this.#unread.size === 0, 'an aggregation goes on when it has all its documents');
    this.#rowsMax = Math.min(Math.ceil((BATCH_BYTES * size) / this.#bytes), BATCH_ROWS_MAX);
    for (const row of this.#rows.keys()) {
      this.#remove(row);
      this.passed += 1;
      yield row;
      meter.charge(COSTS.visit);
      if (meter.isStepOver()) yield;
    }
  }

  *#accept(key: string, source: Source | undefined): Steps<void> {
    const row = this.#unread.get(key);
    assert(row !== undefined, 'an aggregation accepts only the keys that it has asked for');
    const isOfIndex = source?.type === this.#options.plan.definition.keyType;
    if (isOfIndex && (yield* this.#complete(row, new SourceReader(source)))) {
      this.#count(row, row.measure());
    } else {
      this.#remove(row);
      this.#context.total -= 1;
    }
    this.#unread.delete(key);
  }

  /** Returns false if the document has changed, and fails the query or a filter. */
  *#complete(row: Row, reader: SourceReader): Steps<boolean> {
    const { loader, plan, stage } = this.#options;
    const { meter, memory } = this.#context;
    const { definition, request } = plan;
    const hasChanged = computeDigest(definition, reader.source) !== row.serial;
    if (hasChanged) {
      const hit = yield* retestDocument(definition, request.search, { key: row.key, reader });
      if (hit === undefined) return false;
      loader.takeDistances(row.cells, hit);
    }
    yield* loader.takeFromDocument(row.cells, reader, memory);
    if (meter.isStepOver()) yield;
    return !hasChanged || stage.computations.every((each) => applyComputation(each, row, meter));
  }

  #count(row: Row, bytes: number): void {
    const growth = bytes - (this.#rows.get(row) ?? 0);
    this.#rows.set(row, bytes);
    this.#bytes += growth;
    this.#context.memory.add(growth);
  }

  #remove(row: Row): void {
    this.#count(row, 0);
    this.#rows.delete(row);
  }
}
