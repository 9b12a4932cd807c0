// Resolves the host names of peers. A name is resolved again for every connection, because
// containers and virtual machines may restart with different addresses.
//
// Slow or unavailable DNS must not stop the cluster. Only one lookup per name runs at a time,
// however many connections wait for it, because lookups share the thread pool with disk I/O. If a
// lookup is slow or fails, the last known addresses are used. A failure is logged only once until
// the name resolves again.

import { type LookupAddress, type LookupOptions, lookup } from 'node:dns';
import type { LookupFunction } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Log } from '../host.ts';

/** How long to wait for a lookup if earlier addresses are known. */
const LOOKUP_WAIT_MS = 500;

type Resolve = (name: string) => Promise<readonly LookupAddress[]>;

interface KnownName {
  /** Addresses of the last successful lookup; empty before the first. */
  addresses: readonly LookupAddress[];
  /** The running lookup. */
  lookup: Promise<readonly LookupAddress[]> | undefined;
  isReported: boolean;
}

export class PeerNames {
  readonly #log: Log;
  readonly #resolve: Resolve;
  readonly #names = new Map<string, KnownName>();

  constructor(log: Log, resolve: Resolve = resolveBySystem) {
    this.#log = log;
    this.#resolve = resolve;
  }

  /** The function to pass as the `lookup` option of net.connect(). */
  readonly lookup: LookupFunction = (name, options: LookupOptions, callback) => {
    this.#addressesOf(name).then(
      (addresses) => {
        if (options.all === true) callback(null, [...addresses]);
        else callback(null, addresses[0]?.address ?? '', addresses[0]?.family);
      },
      (error) => callback(error, []),
    );
  };

  async #addressesOf(name: string): Promise<readonly LookupAddress[]> {
    const known = this.#names.get(name) ?? { addresses: [], lookup: undefined, isReported: false };
    this.#names.set(name, known);
    known.lookup ??= this.#lookUp(name, known).finally(() => {
      known.lookup = undefined;
    });
    if (known.addresses.length === 0) return known.lookup;
    const waited = sleep(LOOKUP_WAIT_MS, undefined, { ref: false });
    return Promise.race([known.lookup, waited.then(() => known.addresses)]);
  }

  async #lookUp(name: string, known: KnownName): Promise<readonly LookupAddress[]> {
    try {
      known.addresses = await this.#resolve(name);
      if (known.isReported) this.#log.info('peer-name-found', { name });
      known.isReported = false;
    } catch (error) {
      const why = (error as NodeJS.ErrnoException).code;
      const goesOnWith = known.addresses.map(({ address }) => address).join(' ') || undefined;
      if (!known.isReported) this.#log.warn('peer-name-not-found', { name, why, goesOnWith });
      known.isReported = true;
      if (known.addresses.length === 0) throw error;
    }
    return known.addresses;
  }
}

/**
 * Resolves the name as other programs on this machine do: by the hosts file, then by the name
 * service.
 */
function resolveBySystem(name: string): Promise<readonly LookupAddress[]> {
  return new Promise((resolve, reject) => {
    lookup(name, { all: true }, (error, addresses) => {
      if (error) reject(error);
      else resolve(addresses);
    });
  });
}
