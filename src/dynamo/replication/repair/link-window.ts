// Limits the bytes of the copies that are on their way across the link to another data center. A
// PacedWindow counts tasks and shrinks when responses are slow, so it would leave a long link
// nearly idle. This window only bounds memory, because the transport paces background work.
//
// A task learns its size when it has read its copy. Until then it takes one of a few places.

/** This much in each round trip of 100 ms fills a link of 300 Mbit/s. */
const BYTES_MAX = 4 * 1024 * 1024;
/** A task counts at least this much, for its promises and its share of a message. */
const TASK_BYTES_MIN = 1024;
const UNSIZED_TASKS_MAX = 16;

/** States the size of a task. A later call replaces the size. */
export type SetSize = (bytes: number) => void;

export class LinkWindow {
  #bytes = 0;
  #unsized = 0;
  #isClosed = false;
  /** The callers of begin(), in order. Each is resolved with whether it has got a place. */
  readonly #waiting: ((hasPlace: boolean) => void)[] = [];
  readonly #draining: (() => void)[] = [];

  /** Starts `work`, which must never reject, once there is room. Resolves when it has started. */
  async begin(work: (setSize: SetSize) => Promise<unknown>): Promise<void> {
    const hasPlace = await new Promise<boolean>((resolve) => {
      this.#waiting.push(resolve);
      this.#admit();
    });
    if (!hasPlace) return;
    let size: number | undefined;
    const resize = (bytes: number) => {
      if (size === undefined) this.#unsized -= 1;
      this.#bytes += bytes - (size ?? 0);
      size = bytes;
      this.#admit();
    };
    void work((bytes) => resize(Math.max(TASK_BYTES_MIN, bytes))).finally(() => resize(0));
  }

  /** Resolves when no task is in flight. */
  drained(): Promise<void> {
    return new Promise((resolve) => {
      this.#draining.push(resolve);
      this.#admit();
    });
  }

  /** Releases all waiting callers. No further task is started. */
  close(): void {
    this.#isClosed = true;
    this.#admit();
  }

  #admit(): void {
    if (this.#isClosed) for (const resolve of this.#waiting.splice(0)) resolve(false);
    while (this.#waiting.length > 0 && this.#hasRoom) {
      this.#unsized += 1;
      this.#waiting.shift()?.(true);
    }
    const isEmpty = this.#bytes === 0 && this.#unsized === 0;
    if (isEmpty || this.#isClosed) for (const resolve of this.#draining.splice(0)) resolve();
  }

  get #hasRoom(): boolean {
    return this.#bytes < BYTES_MAX && this.#unsized < UNSIZED_TASKS_MAX;
  }
}
