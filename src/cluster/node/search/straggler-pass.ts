// Reads the changes of the members that the passes of queries have not awaited (participants.ts).
// Their positions would otherwise stay behind, so they would retain removals for ever, and a query
// would meet their whole backlog when another member fails.
//
// This pass awaits all members, and so runs beside the passes of queries. Its states could overtake
// those of the other passes. Therefore it only names keys, which the follower reads in its turn.

import type { SerialQueue } from '../../../base/serial-queue.ts';
import type { Cursor } from '../feed/cursor.ts';
import type { IndexFollower } from './index-follower.ts';
import type { SearchContext } from './search-context.ts';

/** A query waits for at most one read of this many keys. */
const KEYS_PER_TURN = 128;

export class StragglerPass {
  /** The removals after this cursor must be retained while the pass runs. */
  readonly from: Cursor;
  readonly #context: SearchContext;
  readonly #follower: IndexFollower;
  readonly #turns: SerialQueue;
  readonly #generation: number;

  /** The follower must be complete. `turns` runs all its work. */
  constructor(context: SearchContext, follower: IndexFollower, turns: SerialQueue) {
    this.from = follower.passedCursor as Cursor;
    this.#context = context;
    this.#follower = follower;
    this.#turns = turns;
    this.#generation = follower.generation;
  }

  /** Ends early if the follower's cursor goes back. Rejects with the errors of the feed. */
  async run(): Promise<void> {
    const { checkOpen, feed } = this.#context;
    const follower = this.#follower;
    const reader = { ...follower.reader, hasValues: false, isUrgent: false };
    let cursor = this.from;
    do {
      checkOpen();
      const keys: string[] = [];
      for await (const event of feed.step(reader, cursor)) {
        if (event.kind === 'key') keys.push(event.key.toString('latin1'));
        else if (event.kind === 'position') cursor = event.cursor;
        else if (event.kind === 'reset') {
          // A majority shows the other reasons too.
          if (event.reason === 'data-loss') await this.#inTurn(() => follower.restart());
          return;
        }
      }
      for (let at = 0; at < keys.length; at += KEYS_PER_TURN) {
        await this.#inTurn(() => follower.reread(keys.slice(at, at + KEYS_PER_TURN), checkOpen));
      }
    } while (cursor.pass !== undefined && this.#isUseful);
    await this.#inTurn(() => follower.advance(this.from, cursor));
  }

  get #isUseful(): boolean {
    return this.#follower.generation === this.#generation;
  }

  #inTurn(work: () => Promise<void> | void): Promise<void> {
    return this.#turns.run(async () => (this.#isUseful ? work() : undefined));
  }
}
