// The actor under which this node writes, and its counter. If the data directory is rolled back,
// for example to an old snapshot, the node can detect that in two ways:
//
// - A context contains later dots of this node than the node remembers. This happens if the clock
//   was also set back, and dots would be reused. The node then creates no dots until it has become
//   a new actor that is later than every actor seen so far.
// - A context contains an incarnation between the previous and the current incarnation, which the
//   data directory has no record of.
//
// In both cases the directory may have lost other writes too, so all slots are rebuilt.

import { type Actor, actorOf, type Dot, nodeNumberOf } from '../../causality/dot.ts';
import type { PlainObject } from '../../causality/plain-object.ts';
import {
  isAheadOf,
  lastIncarnationOf,
  type VersionVector,
} from '../../causality/version-vector.ts';
import type { Engine } from '../../storage/engine.ts';
import type { RebuildState } from './rebuild-state.ts';

export class OwnActor {
  readonly #engine: Engine;
  readonly #nodeNumber: number;
  readonly #rebuild: RebuildState;
  #actor: Actor;
  #counter = 0;
  #isStale = false;
  #isRetired = false;
  /**
   * The actor of the previous incarnation according to the data directory. Undefined if the
   * directory was new, or if a rebuild has already been started.
   */
  #previousActor: Actor | undefined;
  /** The highest incarnation of this node that it has seen in any context. */
  #incarnationSeen = 0;
  #renewal: Promise<void> | undefined;

  constructor(engine: Engine, nodeNumber: number, rebuild: RebuildState) {
    this.#engine = engine;
    this.#rebuild = rebuild;
    this.#nodeNumber = nodeNumber;
    const { incarnation, incarnationBefore } = engine.identity;
    this.#actor = actorOf(nodeNumber, incarnation);
    if (incarnationBefore > 0) this.#previousActor = actorOf(nodeNumber, incarnationBefore);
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
      if (actor === this.#actor) {
        if ((counters[i] as number) > this.#counter) return false;
      } else if (this.#previousActor !== undefined && actor > this.#previousActor) return false;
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
    if (this.#isIncarnationMissing(context)) {
      this.#previousActor = undefined;
      this.#rebuild.distrust();
    }
    if (!isAheadOf(context, this.last)) return false;
    if (!this.#isStale) this.#rebuild.distrust();
    this.#isStale = true;
    const seen = lastIncarnationOf(context, this.#nodeNumber);
    this.#incarnationSeen = Math.max(this.#incarnationSeen, seen);
    return true;
  }

  /**
   * Whether `context` contains an incarnation of this node between its previous and its current
   * incarnation.
   */
  #isIncarnationMissing(context: VersionVector): boolean {
    const before = this.#previousActor;
    if (before === undefined) return false;
    return context.some(({ actor }) => actor > before && actor < this.#actor);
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
    const { incarnation, incarnationBefore } = await this.#engine.renewIncarnation(
      this.#incarnationSeen,
    );
    this.#isStale = false;
    this.#isRetired = false;
    const actor = actorOf(this.#nodeNumber, incarnation);
    // The actor is unchanged if its incarnation only had to be recorded. It may have created dots
    // since.
    if (actor === this.#actor) return;
    this.#actor = actor;
    if (this.#previousActor !== undefined) {
      this.#previousActor = actorOf(this.#nodeNumber, incarnationBefore);
    }
    this.#counter = 0;
  }
}
