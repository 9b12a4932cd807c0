// Runs asynchronous operations one at a time, in the order of their submission. A failed operation
// rejects only its own promise, and the next operation still runs.

export class SerialQueue {
  #last: Promise<void> = Promise.resolve();

  /** Resolves when all operations submitted so far have finished. Never rejects. */
  get drained(): Promise<void> {
    return this.#last;
  }

  run<Result>(operation: () => Promise<Result>): Promise<Result> {
    const result = this.#last.then(operation);
    this.#last = result.then(ignore, ignore);
    return result;
  }
}

function ignore(): void {}
