// The data center of each simulated machine, and the long links between the data centers. There
// are no long links until separate() is called, so a data center is at first only a name.

import { assert } from '../../src/base/assert.ts';
import type { SimEvents } from './sim-events.ts';
import { type LongLinkQuality, SimLongLink } from './sim-long-link.ts';

export class SimGeography {
  readonly #events: SimEvents;
  readonly #dataCenters = new Map<string, string>();
  readonly #links = new Map<string, SimLongLink>();
  #quality: LongLinkQuality | undefined;

  constructor(events: SimEvents) {
    this.#events = events;
  }

  place(node: string, dataCenter: string): void {
    this.#dataCenters.set(node, dataCenter);
  }

  dataCenterOf(node: string): string | undefined {
    return this.#dataCenters.get(node);
  }

  /** Puts a long link between every two data centers, including those that are added later. */
  separate(quality: LongLinkQuality): void {
    this.#quality = quality;
    for (const link of this.#links.values()) link.quality = quality;
  }

  /** Returns the link from one data center to another. */
  link(from: string, to: string): SimLongLink {
    assert(this.#quality !== undefined && from !== to, 'the data centers are separated');
    const name = `${from}>${to}`;
    const link = this.#links.get(name) ?? new SimLongLink(this.#events, name, this.#quality);
    this.#links.set(name, link);
    return link;
  }

  /** Returns the long link that the frames from one node to another cross, if there is any. */
  linkOfNodes(from: string, to: string): SimLongLink | undefined {
    if (this.#quality === undefined) return undefined;
    const [here, there] = [this.#dataCenters.get(from), this.#dataCenters.get(to)];
    if (here === undefined || there === undefined || here === there) return undefined;
    return this.link(here, there);
  }

  /** The links that have been used, by names such as `east>west`. */
  get links(): ReadonlyMap<string, SimLongLink> {
    return this.#links;
  }

  /** Stops the links between two data centers in both directions. */
  stop(one: string, other: string): void {
    this.link(one, other).stop();
    this.link(other, one).stop();
  }

  resume(one: string, other: string): void {
    this.link(one, other).resume();
    this.link(other, one).resume();
  }
}
