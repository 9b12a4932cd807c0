// The state of a collection is all of its elements, however few have changed. So after a large
// collection was sent, it pauses for a time that is proportional to its size. A change during the
// pause makes it _pending_, and it is read again when the pause ends. The cursor carries the list.
//
// Among several busy collections, some are always pending. So a consumer has caught up once it has
// the collections that were pending at the end of one pass, which are _awaited_.

/** A smaller collection costs no more than a few dozen strings, and does not pause. */
const PACED_BYTES_MIN = 32 * 1024;
const BYTES_PER_SECOND = 256 * 1024;
/** Limits the list in a cursor: to about 1,500 collections if their keys are short. */
const LIST_BYTES_MAX = 64 * 1024;
const ENTRY_BYTES = 16;

export interface PacedCollection {
  readonly key: Buffer;
  readonly sentMs: number;
  readonly pauseMs: number;
  readonly isPending: boolean;
  readonly isAwaited: boolean;
}

export class CollectionPace {
  readonly #byKey = new Map<string, PacedCollection>();
  readonly #nowMs: number;
  #bytes = 0;

  constructor(paced: readonly PacedCollection[], nowMs: number) {
    this.#nowMs = nowMs;
    for (const each of paced) if (each.isPending || this.#isPausing(each)) this.#add(each);
  }

  list(): PacedCollection[] {
    return [...this.#byKey.values()];
  }

  /** Returns the keys of the pending collections whose pause has ended. */
  listDue(): Buffer[] {
    return this.list().flatMap((each) =>
      each.isPending && !this.#isPausing(each) ? [each.key] : [],
    );
  }

  /** Makes a changed collection pending, and returns true, if it is pausing. */
  defer(key: Buffer): boolean {
    const known = this.#byKey.get(key.toString('latin1'));
    if (known === undefined || !this.#isPausing(known)) return false;
    this.#byKey.set(key.toString('latin1'), { ...known, isPending: true });
    return true;
  }

  forget(key: Buffer): void {
    if (this.#byKey.delete(key.toString('latin1'))) this.#bytes -= ENTRY_BYTES + key.length;
  }

  /** Records that the latest state of a key was sent, with pages of this size. */
  noteSent(key: Buffer, { pageBytes, sentMs }: { pageBytes: number; sentMs: number }): void {
    this.forget(key);
    if (pageBytes < PACED_BYTES_MIN || this.#bytes >= LIST_BYTES_MAX) return;
    const pauseMs = Math.ceil((1000 * pageBytes) / BYTES_PER_SECOND);
    this.#add({ key, sentMs, pauseMs, isPending: false, isAwaited: false });
  }

  #add(paced: PacedCollection): void {
    this.#byKey.set(paced.key.toString('latin1'), paced);
    this.#bytes += ENTRY_BYTES + paced.key.length;
  }

  /** A clock that has jumped back ends the pause too. */
  #isPausing({ sentMs, pauseMs }: PacedCollection): boolean {
    return Math.abs(this.#nowMs - sentMs) < pauseMs;
  }
}
