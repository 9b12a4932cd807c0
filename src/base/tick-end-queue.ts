// Collects work for the end of the current event-loop tick. Everything that a tick produces for one
// receiver, from any socket, disk or timer event, can then be sent in a single write.

export class TickEndQueue<Item> {
  readonly #clock: { atTickEnd(run: () => void): void };
  readonly #run: (item: Item) => void;
  #items: Item[] = [];

  constructor(clock: { atTickEnd(run: () => void): void }, run: (item: Item) => void) {
    this.#clock = clock;
    this.#run = run;
  }

  /** Queues an item. An item that is added twice in one tick is run twice. */
  add(item: Item): void {
    if (this.#items.length === 0) this.#clock.atTickEnd(this.#runAll);
    this.#items.push(item);
  }

  readonly #runAll = (): void => {
    const items = this.#items;
    this.#items = [];
    for (const item of items) this.#run(item);
  };
}
