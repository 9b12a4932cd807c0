// Tells whether addresses are on the same host, although they may name it differently. Two names
// mean the same host if they resolve to a common IP address.

import type { Clock } from '../../../base/host/host.ts';
import { type Address, splitAddress } from '../../../base/ids.ts';

/** The record of a new name may appear only after the node has started. */
const LOOKUP_INTERVAL_MS = 5_000;

/** Resolves with the IP addresses of a host name, or with none if its lookup fails. */
export type ResolveHost = (name: string) => Promise<readonly string[]>;

/** `unknown` means that the first lookup of a name has not ended. */
export type HostComparison = 'shared' | 'disjoint' | 'unknown';

interface Lookup {
  /** Undefined until the first lookup has ended. */
  ips: readonly string[] | undefined;
  /** The monotonic time of the next lookup, which is infinite while a lookup runs. */
  dueMs: number;
}

export class HostNames {
  readonly #clock: Clock;
  readonly #resolve: ResolveHost;
  readonly #lookups = new Map<string, Lookup>();

  /** Without `resolve`, each host has only one name. */
  constructor(clock: Clock, resolve: ResolveHost = async () => []) {
    this.#clock = clock;
    this.#resolve = resolve;
  }

  /** Starts the lookups that it needs, so a later call may know more. */
  compare(some: readonly Address[], others: readonly Address[]): HostComparison {
    const names = listHosts(some);
    const otherNames = listHosts(others);
    if (!names.isDisjointFrom(otherNames)) return 'shared';
    if (!this.#addIps(names).isDisjointFrom(this.#addIps(otherNames))) return 'shared';
    const isResolved = (name: string) => this.#lookups.get(name)?.ips !== undefined;
    return [...names, ...otherNames].every(isResolved) ? 'disjoint' : 'unknown';
  }

  #addIps(names: ReadonlySet<string>): Set<string> {
    return new Set([...names].flatMap((name) => [name, ...this.#readIps(name)]));
  }

  #readIps(name: string): readonly string[] {
    const lookup = this.#lookups.getOrInsert(name, { ips: undefined, dueMs: -Infinity });
    if (lookup.dueMs <= this.#clock.monotonicMs()) void this.#lookUp(name, lookup);
    return lookup.ips ?? [];
  }

  async #lookUp(name: string, lookup: Lookup): Promise<void> {
    lookup.dueMs = Number.POSITIVE_INFINITY;
    lookup.ips = await this.#resolve(name);
    lookup.dueMs = this.#clock.monotonicMs() + LOOKUP_INTERVAL_MS;
  }
}

function listHosts(addresses: readonly Address[]): Set<string> {
  return new Set(addresses.map((address) => splitAddress(address).host));
}
