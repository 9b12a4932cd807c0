// Collects work for the end of the current event-loop tick. Everything that a tick produces for one
// receiver, from any socket, disk or timer event, can then be sent in a single write.

interface TickClock {
  atTickEnd(run: () => void): void;
}

export class TickEndQueue<Item> {
  readonly #clock: TickClock;
  readonly #run: (item: Item) => void;
  readonly #items = new WorkList<Item>();

  constructor(clock: TickClock, run: (item: Item) => void) {
    this.#clock = clock;
    this.#run = run;
  }

  /** Queues an item. An item that is added twice in one tick is run twice. */
  add(item: Item): void {
    if (this.#items.isEmpty) this.#clock.atTickEnd(this.#runAll);
    this.#items.add(item);
  }

  readonly #runAll = (): void => this.#items.drain(this.#run);
}

const RESOLVED = Promise.resolve();

/**
 * Returns a function that schedules `run` after all other work at the end of the tick. It continues
 * in a promise job, which allocates a third as much as queueMicrotask().
 */
export function prepareLastInTick(clock: TickClock, run: () => void): () => void {
  const runAfterOthers = () => void RESOLVED.then(run);
  return () => clock.atTickEnd(runAfterOthers);
}

/** A list that is drained in every tick. Unlike an emptied array, it keeps its memory. */
export class WorkList<Item> {
  #items: (Item | undefined)[] = [];
  #spare: (Item | undefined)[] | undefined;
  #count = 0;

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  add(item: Item): void {
    this.#items[this.#count++] = item;
  }

  /** Empties the list, and then runs its items. Items that are added meanwhile stay in the list. */
  drain(run: (item: Item) => void): void {
    const items = this.#items;
    const count = this.#count;
    this.#items = this.#spare ?? [];
    this.#spare = undefined;
    this.#count = 0;
    for (let index = 0; index < count; index++) {
      const item = items[index] as Item;
      items[index] = undefined;
      run(item);
    }
    this.#spare = items;
  }
}
