// Plays the rounds of all client patterns. They begin at random times, whether or not earlier
// rounds have ended, so a node that stands still keeps receiving requests.

import { UnknownOutcome } from './clients.ts';
import type { Pattern, Round } from './patterns/pattern.ts';
import { PATTERNS } from './patterns/patterns.ts';

export class Application {
  /** Maps each pattern to the number of its rounds that were checked to their end. */
  readonly completed = new Map(Object.keys(PATTERNS).map((name) => [name, 0]));
  /** No round begins while this is set. */
  isSuspended = false;
  readonly #context: Omit<Round, 'id'>;
  #begunCount = 0;
  #runningCount = 0;

  constructor(context: Omit<Round, 'id'>) {
    this.#context = context;
  }

  get isIdle(): boolean {
    return this.#runningCount === 0;
  }

  start(): void {
    for (const [name, pattern] of Object.entries(PATTERNS)) this.#schedule(name, pattern);
  }

  #schedule(name: string, pattern: Pattern): void {
    const { clients, random, world } = this.#context;
    world.after(random.exponential(pattern.everyMs), `a round of ${name} is due`, () => {
      if (!this.isSuspended && clients.nodes.length > 0) void this.#play(name, pattern);
      this.#schedule(name, pattern);
    });
  }

  async #play(name: string, pattern: Pattern): Promise<void> {
    this.#begunCount += 1;
    this.#runningCount += 1;
    try {
      await pattern.play({ ...this.#context, id: `${name}:${this.#begunCount}` });
      this.completed.set(name, (this.completed.get(name) as number) + 1);
    } catch (error) {
      if (!(error instanceof UnknownOutcome)) throw error;
    } finally {
      this.#runningCount -= 1;
    }
  }
}
