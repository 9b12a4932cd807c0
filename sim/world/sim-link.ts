// The link from one simulated node to another, in one direction.

import { IN_LINE_MS } from './sim-life.ts';
import type { SimRandom } from './sim-random.ts';

export interface LinkQuality {
  /** Minimum delay of a frame. */
  readonly delayMsMin: number;
  /** Mean additional delay, exponentially distributed. */
  readonly delayMsMean: number;
  /** Chance that a frame takes up to `tailMs` longer. */
  readonly tailChance: number;
  readonly tailMs: number;
  readonly lossChance: number;
  readonly duplicateChance: number;
  /** Chance that a frame may overtake earlier ones. The others stay in order. */
  readonly reorderChance: number;
  /** Chance that a node is told (onLost) that a peer does not listen. */
  readonly lossNoticeChance: number;
  /**
   * Whether frames share the fate of their connection, as with TCP: what a cut swallows arrives
   * after it, perhaps seconds late, and nothing reaches a node that was sent to its last life.
   */
  readonly isLikeTcp: boolean;
}

/** A healthy data center: no losses and no reordering. */
export const QUIET_LINK: LinkQuality = {
  delayMsMin: 0.1,
  delayMsMean: 0.1,
  tailChance: 0,
  tailMs: 0,
  lossChance: 0,
  duplicateChance: 0,
  reorderChance: 0,
  lossNoticeChance: 1,
  isLikeTcp: false,
};

export class SimLink {
  /** Differences from the general quality of the network. */
  own: Partial<LinkQuality> = {};
  isCut = false;
  #lastArrivalMs = 0;

  /**
   * Draws the delay of a frame that is sent now. Frames that stay in order arrive after the
   * previous one.
   */
  drawDelayMs(quality: LinkQuality, nowMs: number, random: SimRandom): number {
    let delayMs = quality.delayMsMin + random.exponential(quality.delayMsMean);
    if (random.chance(quality.tailChance)) delayMs += random.unit() * quality.tailMs;
    if (random.chance(quality.reorderChance)) return delayMs;
    this.#lastArrivalMs = Math.max(nowMs + delayMs, this.#lastArrivalMs + IN_LINE_MS);
    return this.#lastArrivalMs - nowMs;
  }
}
