// Runs aggregations on a SearchFixture as a node does, but without pauses.

import { finish } from '../../../src/parts/datatypes/steps.ts';
import { parseAggregateRequest } from '../../../src/parts/search/aggregate/aggregate-request.ts';
import { type Aggregation, RowBatch } from '../../../src/parts/search/aggregate/aggregation.ts';
import { planAggregation } from '../../../src/parts/search/aggregate/plan.ts';
import type { Printed } from '../../../src/parts/search/aggregate/row-printer.ts';
import { type SearchFixture, toWords, type Word } from '../search-fixture.ts';

export type PrintedRow = Record<string, Printed>;

/** Splits strings at their spaces, but keeps the text between backticks as one word. */
export function toArguments(...parts: readonly Word[]): Buffer[] {
  return parts.flatMap((part) =>
    typeof part === 'string'
      ? part.split('`').flatMap((text, at) => (at % 2 === 1 ? Buffer.from(text) : toWords(text)))
      : toWords(part),
  );
}

export class AggregateRun {
  readonly aggregation: Aggregation;
  /** The keys whose documents it has read. */
  readonly readKeys: string[] = [];
  /** The memory that it has counted, and the most that it has counted at once. */
  bytes = 0;
  peakBytes = 0;
  readonly #fixture: SearchFixture;

  /** `parts` are the arguments of FT.AGGREGATE after the name of the index. */
  constructor(fixture: SearchFixture, ...parts: readonly Word[]) {
    const { index, options } = fixture;
    const request = parseAggregateRequest(index.definition, toArguments(...parts));
    const plan = planAggregation(index.definition, request);
    this.aggregation = index.aggregate(plan, { ...options, seed: 1 });
    this.#fixture = fixture;
  }

  add(bytes: number): void {
    this.bytes += bytes;
    this.peakBytes = Math.max(this.peakBytes, this.bytes);
  }

  /** Returns the next rows, by default all of them. */
  take(limits: ConstructorParameters<typeof RowBatch>[0] = {}): PrintedRow[] {
    const batch = new RowBatch(limits);
    for (;;) {
      const request = finish(this.aggregation.fill(batch, this));
      if (request === undefined) break;
      this.readKeys.push(...request.keys);
      for (const key of request.keys) finish(request.accept(key, this.#fixture.stored.get(key)));
    }
    this.add(-batch.bytes);
    return batch.rows.map((row) =>
      Object.fromEntries(row.flatMap((name, at) => (at % 2 === 0 ? [[name, row[at + 1]]] : []))),
    );
  }
}

export function aggregate(fixture: SearchFixture, ...parts: readonly Word[]): PrintedRow[] {
  return new AggregateRun(fixture, ...parts).take();
}
