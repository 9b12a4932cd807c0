// The partition and the delays of a development cluster, by the names of the nodes.

export class NetworkFaults {
  /** A node belongs to the first group that lists it. The unlisted nodes form one more group. */
  #groups: readonly (readonly string[])[] = [];
  readonly #delaysMs = new Map<string, number>();

  partition(groups: readonly (readonly string[])[]): void {
    this.#groups = groups;
  }

  isolate(name: string): void {
    this.#groups = [[name], ...this.#groups];
  }

  delay(name: string, ms: number): void {
    this.#delaysMs.set(name, ms);
  }

  heal(): void {
    this.#groups = [];
    this.#delaysMs.clear();
  }

  delayMsOf(name: string): number {
    return this.#delaysMs.get(name) ?? 0;
  }

  /** Returns a cut, a delay in milliseconds, or undefined for an intact link. */
  faultBetween(a: string, b: string): 'cut' | number | undefined {
    if (a === b) return undefined;
    if (this.#groupOf(a) !== this.#groupOf(b)) return 'cut';
    return Math.max(this.delayMsOf(a), this.delayMsOf(b)) || undefined;
  }

  #groupOf(name: string): number {
    return this.#groups.findIndex((group) => group.includes(name));
  }
}
