// Turns a row into the strings that its reply shows. It counts the memory of each value as it goes,
// because a row can refer to one long list many times.

import { STEP_ELEMENTS, type Steps } from '../../datatypes/steps.ts';
import type { MemoryMeter } from '../result-page.ts';
import type { Plan } from './plan.ts';
import type { Row } from './rows.ts';
import { type Cell, FormattedValue, isList, printNumber, readCell } from './values.ts';

/** A value of a reply as a string, and later as an object or as encoded bytes. */
const PRINTED_VALUE_BYTES = 64;

/** A value as a reply shows it. A row is the list of the names and values of its properties. */
export type Printed = string | null | readonly Printed[];

export class RowPrinter {
  bytes = 0;
  readonly #memory: MemoryMeter;
  #valueCount = 0;

  constructor(memory: MemoryMeter) {
    this.#memory = memory;
    this.#count('');
  }

  /** Leaves out the fields that the document lacks. */
  *print({ columns, hashSlot }: Plan, { cells }: Row): Steps<Printed[]> {
    const printed: Printed[] = [];
    for (const [name, slot] of columns) {
      const cell = cells[slot];
      if (cell === undefined) continue;
      printed.push(
        this.#count(name),
        isList(cell) ? yield* this.#printList(cell) : this.#print(cell),
      );
    }
    const words = (hashSlot === undefined ? [] : cells[hashSlot]) as readonly string[];
    for (let at = 0; at < words.length; at += 2) {
      const name = words[at] as string;
      const slot = columns.get(name);
      if (slot !== undefined && cells[slot] !== undefined) continue;
      printed.push(this.#count(name), this.#print(words[at + 1]));
      if (at % STEP_ELEMENTS === STEP_ELEMENTS - 2) yield;
    }
    return printed;
  }

  *#printList(list: readonly Cell[]): Steps<Printed[]> {
    const printed: Printed[] = [];
    this.#count('');
    for (const cell of list) {
      printed.push(isList(cell) ? yield* this.#printList(cell) : this.#print(cell));
      if (++this.#valueCount % STEP_ELEMENTS === 0) yield;
    }
    return printed;
  }

  #print(cell: Cell): string | null {
    const value = cell instanceof FormattedValue ? cell.text : readCell(cell);
    if (typeof value === 'number') return this.#count(printNumber(value));
    return this.#count(typeof value === 'string' ? value : null);
  }

  #count<Text extends string | null>(text: Text): Text {
    const bytes = PRINTED_VALUE_BYTES + (text?.length ?? 0);
    this.bytes += bytes;
    this.#memory.add(bytes);
    return text;
  }
}
