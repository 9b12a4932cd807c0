// The partition and the delays of a development cluster, by the names of nodes and data centers.

import type { DevNode } from './dev-layout.ts';

export type PlacedNode = Pick<DevNode, 'name' | 'dataCenter'>;

export class NetworkFaults {
  /** The delay between data centers that have no other delay. It is no fault, so it never ends. */
  readonly #distanceMs: number;
  /** A node belongs to the first group that lists it. The unlisted nodes form one more group. */
  #groups: readonly (readonly string[])[] = [];
  readonly #nodeDelaysMs = new Map<string, number>();
  readonly #dataCenterDelaysMs = new Map<string | undefined, number>();

  constructor(distanceMs = 0) {
    this.#distanceMs = distanceMs;
  }

  partition(groups: readonly (readonly string[])[]): void {
    this.#groups = groups;
  }

  /** Cuts a group off from all other nodes. Cuts within the group end. */
  isolate(names: readonly string[]): void {
    this.#groups = [names, ...this.#groups];
  }

  delayNode(name: string, ms: number): void {
    this.#nodeDelaysMs.set(name, ms);
  }

  /** Delays the links to the other data centers, also for nodes that are added later. */
  delayDataCenter(name: string, ms: number): void {
    this.#dataCenterDelaysMs.set(name, ms);
  }

  heal(): void {
    this.#groups = [];
    this.#nodeDelaysMs.clear();
    this.#dataCenterDelaysMs.clear();
  }

  delayMsOf(name: string): number {
    return this.#nodeDelaysMs.get(name) ?? 0;
  }

  /** Returns the delay between the data centers of two nodes. */
  distanceMsBetween(a: PlacedNode, b: PlacedNode): number {
    if (a.dataCenter === b.dataCenter) return 0;
    const given = [a, b].flatMap(({ dataCenter }) => {
      return this.#dataCenterDelaysMs.get(dataCenter) ?? [];
    });
    return given.length === 0 ? this.#distanceMs : Math.max(...given);
  }

  /** Returns a cut, a delay in milliseconds, or undefined for an intact link. */
  faultBetween(a: PlacedNode, b: PlacedNode): 'cut' | number | undefined {
    if (a.name === b.name) return undefined;
    if (this.#groupOf(a.name) !== this.#groupOf(b.name)) return 'cut';
    const nodeDelayMs = Math.max(this.delayMsOf(a.name), this.delayMsOf(b.name));
    return nodeDelayMs + this.distanceMsBetween(a, b) || undefined;
  }

  #groupOf(name: string): number {
    return this.#groups.findIndex((group) => group.includes(name));
  }
}
