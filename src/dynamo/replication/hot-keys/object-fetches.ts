// Fetches the object of a hot key when a quorum has agreed on its version, but no response had the
// value. Usually the value is too large for a batch, whose other reads should not wait for it. All
// remote reads that find the same version wait for one transfer, whenever it began.

import { ByteSpan } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import { isSameDot } from '../../causality/dot.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { PeerResponse } from '../../protocol/peers.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { PagedCopy } from '../strings/paged-copy.ts';
import { type HotKey, type HotKeyCache, hasVersion } from './hot-key-cache.ts';

/** Limits the memory of the objects in transit, whose sizes are unknown. */
const TRANSFERS_MAX = 4;
/** The time for the largest value at a gigabit per second. Reads wait no longer for a transfer. */
const TRANSFER_MS = 150;

export interface WantedObject {
  readonly hot: HotKey;
  readonly version: Buffer;
  /** A member that has reported the version. */
  readonly member: MemberIndex;
  /** Set if the object is known, and only the bytes of its paged string are wanted. */
  readonly paged?: PagedCopy | undefined;
}

/** Receives an object of the wanted version, or undefined. */
type FetchListener = (object: Buffer | undefined) => void;

interface Transfer extends WantedObject {
  readonly listeners: FetchListener[];
  isSlow: boolean;
}

interface Dependencies {
  readonly context: ReplicationContext;
  readonly coordinator: Coordinator;
  readonly hotKeys: HotKeyCache;
}

export class ObjectFetches {
  readonly #dependencies: Dependencies;
  readonly #transfers = new Set<Transfer>();

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies;
  }

  /** Calls `listener` once, possibly before it returns. */
  request(wanted: WantedObject, listener: FetchListener): void {
    const running = this.#transfers.values().find(({ hot, version }) => {
      return hot === wanted.hot && version.equals(wanted.version);
    });
    const transfer = running ?? this.#start(wanted);
    if (transfer === undefined || transfer.isSlow) listener(undefined);
    else transfer.listeners.push(listener);
  }

  #start(wanted: WantedObject): Transfer | undefined {
    if (this.#transfers.size >= TRANSFERS_MAX) return undefined;
    const { context, coordinator } = this.#dependencies;
    const { keyspace, slot, bytes: key } = wanted.hot.key;
    const transfer: Transfer = { ...wanted, listeners: [], isSlow: false };
    this.#transfers.add(transfer);
    if (wanted.paged !== undefined) {
      void this.#fetchString(wanted, wanted.paged).then((object) => this.#end(transfer, object));
      return transfer;
    }
    context.peers.sendRequest([wanted.member], {
      request: { kind: 'read-object', keyspace, slot, key },
      budgetMs: context.requestMs,
      slowAfterMs: coordinator.forwarder.hedger.slowAfterMs(wanted.member) + TRANSFER_MS,
      onSlow: () => {
        transfer.isSlow = true;
        for (const listener of transfer.listeners.splice(0)) listener(undefined);
      },
      onResponse: (_, response) => this.#end(transfer, this.#accept(wanted, response)),
    });
    return transfer;
  }

  #end(transfer: Transfer, object: Buffer | undefined): void {
    this.#transfers.delete(transfer);
    for (const listener of transfer.listeners.splice(0)) listener(object);
  }

  /** Has a replica assemble the string. Keeps and returns its complete copy, if it is unchanged. */
  async #fetchString({ hot, version }: WantedObject, paged: PagedCopy) {
    const { coordinator, hotKeys } = this.#dependencies;
    try {
      const outcome = await coordinator.get({ keyspace: hot.key.keyspace, key: hot.key.bytes });
      const live = outcome.kind === 'found' ? outcome.values[0] : undefined;
      if (live === undefined || !isSameDot(live.dot, paged.head.dot)) return undefined;
      const complete = new ByteSpan();
      complete.pointAt(Buffer.concat([paged.stored, live.value]));
      hotKeys.keep(hot, complete, version.length);
      return complete.bytes;
    } catch (error) {
      // The waiting reads fall back to the coordinator, and report the error.
      if (error instanceof KvorumError) return undefined;
      throw error;
    }
  }

  /** Keeps and returns the object of the response, unless no quorum has confirmed its version. */
  #accept({ hot, version }: WantedObject, response: PeerResponse): Buffer | undefined {
    if (response.kind !== 'object' || response.object === undefined) return undefined;
    const span = new ByteSpan();
    span.pointAt(response.object);
    if (!hasVersion(span, version)) return undefined;
    this.#dependencies.hotKeys.keep(hot, span, version.length);
    return response.object;
  }
}
