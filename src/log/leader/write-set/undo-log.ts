// The versions that the writes of a command have replaced, the oldest first. The steps are reused
// for the next command, so a write allocates nothing here.

import { assert } from '../../../base/assert.ts';
import { appendTo } from '../../../base/lists/short-lists.ts';
import type { BatchRecord } from './batch-record.ts';

export interface UndoStep {
  record: BatchRecord;
  written: unknown;
  writtenBytes: number;
}

export class UndoLog {
  #steps: UndoStep[] = [];
  #length = 0;

  get length(): number {
    return this.#length;
  }

  recordAt(index: number): BatchRecord {
    return this.#steps[index]!.record;
  }

  /** Keeps the version that the record has before a write. */
  push(record: BatchRecord): void {
    const { written, writtenBytes } = record;
    if (this.#length === this.#steps.length) {
      this.#steps = appendTo(this.#steps, { record, written, writtenBytes });
    }
    const step = this.#steps[this.#length++] as UndoStep;
    step.record = record;
    step.written = written;
    step.writtenBytes = writtenBytes;
  }

  /** Removes the last step. It is valid until the next push(). */
  pop(): UndoStep {
    assert(this.#length > 0, 'only a write is undone');
    return this.#steps[--this.#length]!;
  }

  /** Forgets all steps after the first `length`, and frees their versions. */
  truncate(length: number): void {
    while (this.#length > length) this.pop().written = undefined;
  }
}
