// The actor under which this node writes, and its counter.
//
// If both the data directory and the clock are set back, the node may begin an incarnation again,
// and would reuse its dots. A context with later dots of this node than the node remembers shows
// that. The node then creates no dots until it has become a new actor that is later than every
// actor seen so far. The directory may have lost other writes too, so all slots are rebuilt.

import { type Actor, actorOf, type Dot, nodeNumberOf } from '../../causality/dot.ts';
import type { PlainObject } from '../../causality/plain-object.ts';
import {
  isAheadOf,
  lastIncarnationOf,
  type VersionVector,
} from '../../causality/version-vector.ts';
import type { NodeEngine } from '../../local-data/node-engine.ts';
import type { RebuildState } from './recovery/rebuild-state.ts';

export class OwnActor {
  readonly #engine: NodeEngine;
  readonly #nodeNumber: number;
  readonly #rebuild: RebuildState;
  #actor: Actor;
  #counter = 0;
  #isStale = false;
  #isRetired = false;
  /** The highest incarnation of this node that it has seen in any context. */
  #incarnationSeen = 0;
  #renewal: Promise<void> | undefined;

  constructor(engine: NodeEngine, nodeNumber: number, rebuild: RebuildState) {
    this.#engine = engine;
    this.#rebuild = rebuild;
    this.#nodeNumber = nodeNumber;
    this.#actor = actorOf(nodeNumber, engine.identity.incarnation);
  }

  /** The last dot that was created; counter 0 if there is none. */
  get last(): Dot {
    return { actor: this.#actor, counter: this.#counter };
  }

  /**
   * Whether the actor must be renewed before it creates more dots, because another node knows later
   * dots of it, it was retired, or the disk had no room to record the incarnation.
   */
  get isStale(): boolean {
    return this.#isStale || this.#isRetired || this.#engine.identity.isProvisional === true;
  }

  /** Retires the actor, so that the next write uses a new actor. */
  retire(): void {
    this.#isRetired = true;
  }

  get current(): Actor {
    return this.#actor;
  }

  /** Creates a new dot. Not allowed while the actor is stale. */
  nextDot(): Dot {
    this.#counter += 1;
    return this.last;
  }

  /** Creates a new dot of the current actor, and returns only its counter. */
  nextCounter(): number {
    this.#counter += 1;
    return this.#counter;
  }

  /**
   * Whether this node already knows all of its own dots in the context of `object`, so that learn()
   * would change nothing.
   */
  knowsAllOf({ actors, counters, entryCount }: PlainObject): boolean {
    for (let i = 0; i < entryCount; i++) {
      const actor = actors[i] as Actor;
      if (nodeNumberOf(actor) !== this.#nodeNumber) continue;
      if (actor > this.#actor) return false;
      if (actor === this.#actor && (counters[i] as number) > this.#counter) return false;
    }
    return true;
  }

  /**
   * Skips two dots and returns the second, for use in a purge watermark. The watermark is then
   * ahead of the first dot that this node would create after a rollback of its data directory, even
   * if nothing was written since. If the watermark ended exactly at the last dot, the rollback
   * would go unnoticed.
   */
  skipAhead(): Dot {
    this.#counter += 2;
    return this.last;
  }

  /**
   * Checks `context` for signs of a rollback. Returns whether it contains later dots of this node
   * than the node has created.
   */
  learn(context: VersionVector): boolean {
    if (!isAheadOf(context, this.last)) return false;
    if (!this.#isStale) this.#rebuild.distrust();
    this.#isStale = true;
    const seen = lastIncarnationOf(context, this.#nodeNumber);
    this.#incarnationSeen = Math.max(this.#incarnationSeen, seen);
    return true;
  }

  /**
   * Call this before a copy with this context is erased without a purge watermark. If the context
   * has dots of the current actor, the next write of the key would claim to have seen them,
   * although this node has forgotten them. The node therefore continues as a new actor.
   */
  async renewIfInContext(context: VersionVector): Promise<void> {
    if (context.some(({ actor }) => actor === this.#actor)) await this.renewed();
  }

  /**
   * Resolves when this node has become a new actor. Rejects if the new incarnation could not be
   * written to disk.
   */
  renewed(): Promise<void> {
    this.#renewal ??= this.#renew().finally(() => {
      this.#renewal = undefined;
    });
    return this.#renewal;
  }

  async #renew(): Promise<void> {
    const { incarnation } = await this.#engine.renewIncarnation(this.#incarnationSeen);
    this.#isStale = false;
    this.#isRetired = false;
    const actor = actorOf(this.#nodeNumber, incarnation);
    // The actor is unchanged if its incarnation only had to be recorded. It may have created dots
    // since.
    if (actor === this.#actor) return;
    this.#actor = actor;
    this.#counter = 0;
  }
}
