// The input that waits for a paused virtual machine, and the order in which the node then reads it.
// An event loop reads each socket to its end before it turns to the next, in no promised order.
// This is the order that is the worst for a lease:
//
//   first tick    a client's socket, if it became readable first: the poll may precede the pause
//   second tick   the sockets of the other clients, and then the frames, timers and disk operations

/** The work of one tick of the event loop, without the callbacks at its end. */
export type Tick = readonly (() => void)[];

export class PausedInput {
  readonly #bySocket = new Map<object, (() => void)[]>();
  #isClientFirst: boolean | undefined;

  addFromClient(socket: object, receive: () => void): void {
    this.#isClientFirst ??= true;
    this.#bySocket.set(socket, [...(this.#bySocket.get(socket) ?? []), receive]);
  }

  noteFrame(): void {
    this.#isClientFirst ??= false;
  }

  /** `others` are the callbacks that have waited, apart from the input of clients. */
  listTicks(others: Tick): Tick[] {
    const sockets = [...this.#bySocket.values()];
    const polled = this.#isClientFirst ? sockets.splice(0, 1) : [];
    return [...polled, [...sockets.flat(), ...others]];
  }
}
