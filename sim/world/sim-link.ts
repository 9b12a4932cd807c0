// The link from one simulated node to another, in one direction.

import { ORDERING_GAP_MS } from './sim-process.ts';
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
  /** Probability that a frame may overtake earlier frames. All other frames stay in order. */
  readonly reorderChance: number;
  /** Probability that a node is notified through `onLost` that a peer is not listening. */
  readonly lossNoticeChance: number;
  /**
   * Whether frames are tied to their connection, as with TCP: frames caught in a cut arrive after
   * it, possibly seconds late, and frames sent to a node's previous process never arrive.
   */
  readonly isLikeTcp: boolean;
}

/** A link in a healthy data center, with no loss and no reordering. */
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
  /** This link's overrides of the network's default quality. */
  overrides: Partial<LinkQuality> | undefined;
  isCut = false;
  /** A longer frame blocks its connection, as a packet above the MTU of the path does. */
  frameBytesMax = Number.POSITIVE_INFINITY;
  #lastArrivalMs = 0;

  /**
   * Returns a random delay for a frame that is sent at `nowMs`. An in-order frame always arrives
   * after the previous in-order frame.
   */
  randomDelayMs(quality: LinkQuality, nowMs: number, random: SimRandom): number {
    let delayMs = quality.delayMsMin + random.exponential(quality.delayMsMean);
    if (random.chance(quality.tailChance)) delayMs += random.unit() * quality.tailMs;
    if (random.chance(quality.reorderChance)) return delayMs;
    this.#lastArrivalMs = Math.max(nowMs + delayMs, this.#lastArrivalMs + ORDERING_GAP_MS);
    return this.#lastArrivalMs - nowMs;
  }

  /** Returns the mean delay of an in-order frame. It draws no number, and delays no other frame. */
  meanDelayMs(quality: LinkQuality, nowMs: number): number {
    const behindOthersMs = this.#lastArrivalMs + ORDERING_GAP_MS - nowMs;
    return Math.max(quality.delayMsMin + quality.delayMsMean, behindOthersMs);
  }
}
