// The states of a connection. It is open in the three states on the left.
//
//   ┌───────────────────────┐
//   │ parsing ◄───► paused  │ ── end() ──► ending ── close() ──► closed
//   │    │            ▲     │                │                     ▲
//   │    └─► queued ──┘     │ ───────────────┴────── abort() ──────┘
//   └───────────────────────┘
//
// A command, a timer or the socket may end a connection at any moment, even while it starts a
// command. So a connection that is not open ignores the transitions between the open states.

import { assert } from '../../../../base/assert.ts';

type State =
  /** Commands start as they arrive. */
  | 'parsing'
  /** The next command waits for a limit, the disk, a login or the next tick. */
  | 'paused'
  /** The next command waits in the admission queue of the node. */
  | 'queued'
  /** Further input is dropped. The commands that have started still get their replies. */
  | 'ending'
  /** Nothing more is written. The socket may stay open, to linger or to serve HTTP. */
  | 'closed';

export class ConnectionState {
  #state: State = 'parsing';

  get isParsing(): boolean {
    return this.#state === 'parsing';
  }

  get isPaused(): boolean {
    return this.#state === 'paused';
  }

  get isEnding(): boolean {
    return this.#state === 'ending';
  }

  get isClosed(): boolean {
    return this.#state === 'closed';
  }

  get isOpen(): boolean {
    return this.#state !== 'ending' && this.#state !== 'closed';
  }

  pause(): void {
    if (!this.isOpen) return;
    assert(this.#state === 'parsing', 'only a parsing connection pauses');
    this.#state = 'paused';
  }

  resume(): void {
    if (!this.isOpen) return;
    assert(this.#state === 'paused', 'only a paused connection resumes');
    this.#state = 'parsing';
  }

  joinQueue(): void {
    if (!this.isOpen) return;
    assert(this.#state === 'parsing', 'only a parsing connection joins the admission queue');
    this.#state = 'queued';
  }

  leaveQueue(): void {
    if (!this.isOpen) return;
    assert(this.#state === 'queued', 'a connection leaves the admission queue once');
    this.#state = 'paused';
  }

  end(): void {
    if (this.isOpen) this.#state = 'ending';
  }

  close(): void {
    assert(this.#state === 'ending', 'a connection is closed gracefully once, after it has ended');
    this.#state = 'closed';
  }

  /** Records that the socket is gone or is being destroyed, which can happen in any state. */
  abort(): void {
    this.#state = 'closed';
  }
}
