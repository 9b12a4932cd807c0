// An ordered collection for items that come and go with every request.
//
// A long-lived Set would keep these items from dying young. V8 replaces its table every few dozen
// insertions, and each replaced table stays in the old generation with all the items that it had.

export interface Link<Item> {
  readonly item: Item;
  previous: Link<Item> | undefined;
  next: Link<Item> | undefined;
}

export class LinkedList<Item> {
  #first: Link<Item> | undefined;
  #last: Link<Item> | undefined;

  get isEmpty(): boolean {
    return this.#first === undefined;
  }

  /** Appends an item, and returns the link by which it is removed. */
  add(item: Item): Link<Item> {
    const link = { item, previous: this.#last, next: undefined };
    if (this.#last === undefined) this.#first = link;
    else this.#last.next = link;
    this.#last = link;
    return link;
  }

  /** Removes an item. A second call has no effect. */
  remove(link: Link<Item>): void {
    const { previous, next } = link;
    if (previous !== undefined) previous.next = next;
    else if (this.#first === link) this.#first = next;
    else return;
    if (next === undefined) this.#last = previous;
    else next.previous = previous;
    link.previous = undefined;
    link.next = undefined;
  }

  /** Removes and returns the oldest item. On a long array, shift() would copy all other items. */
  shift(): Item | undefined {
    const first = this.#first;
    if (first !== undefined) this.remove(first);
    return first?.item;
  }

  /** Returns the items in the order in which they were added. */
  toArray(): Item[] {
    const items: Item[] = [];
    for (let link = this.#first; link !== undefined; link = link.next) items.push(link.item);
    return items;
  }
}
