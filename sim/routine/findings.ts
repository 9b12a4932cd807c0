// Collects what the oracles of a run of events object to, each with its time and the event that was
// under way. One fault often harms many clients, so only the first findings of a rule are spelled
// out for each event.

import type { SimWorld } from '../world/sim-host.ts';

/** The rules of the routine run, each named after its violation. */
export type Rule =
  | 'error reply'
  | 'no reply'
  | 'closed connection'
  | 'wrong data'
  | 'lost message'
  | 'duplicate message'
  | 'message out of order'
  | 'early expiry'
  | 'late expiry'
  | 'wrong time'
  | 'endless step'
  | 'idle pattern';

const SHOWN_MAX = 2;

export class Findings<Name extends string = Rule> {
  readonly #world: SimWorld;
  readonly #events = [{ name: 'start', fromMs: 0 }];
  /** The findings by event and rule. */
  readonly #groups = new Map<string, string[]>();

  constructor(world: SimWorld) {
    this.#world = world;
  }

  beginEvent(name: string): void {
    this.#events.push({ name, fromMs: this.#world.nowMs });
  }

  add(rule: Name, text: string, atMs = this.#world.nowMs): void {
    const title = `${this.#events.findLast(({ fromMs }) => fromMs <= atMs)?.name}: ${rule}`;
    const group = this.#groups.get(title) ?? [];
    this.#groups.set(title, group);
    group.push(`at ${atMs.toFixed(1)} ms, ${text}`);
  }

  list(): string[] {
    return [...this.#groups].flatMap(([title, texts]) => {
      const hidden = texts.length > SHOWN_MAX ? [`${texts.length - SHOWN_MAX} more`] : [];
      return [...texts.slice(0, SHOWN_MAX), ...hidden].map((text) => `${title}: ${text}`);
    });
  }
}
