// Fetches the object of a hot key when a quorum has agreed on its version, but no response had the
// value. Usually the value is too large for a batch, whose other reads should not wait for it. All
// rounds that find the same version wait for one transfer, whenever it began.

import { ByteSpan } from '../../base/bytes.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import type { PeerResponse } from '../../protocol/cluster-view.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { type HotKey, type HotKeys, hasVersion } from './hot-keys.ts';

/** Limits the memory of the objects in transit, whose sizes are unknown. */
const TRANSFERS_MAX = 4;
/** The time for the largest value at a gigabit per second. Reads wait no longer for a transfer. */
const TRANSFER_MS = 150;

export interface WantedObject {
  readonly hot: HotKey;
  readonly version: Buffer;
  /** A member that has reported the version. */
  readonly member: MemberIndex;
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
  readonly hotKeys: HotKeys;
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
    context.peers.sendRequest([wanted.member], {
      request: { kind: 'read-object', keyspace, slot, key },
      budgetMs: context.requestMs,
      slowAfterMs: coordinator.forwarder.hedger.slowAfterMs(wanted.member) + TRANSFER_MS,
      onSlow: () => {
        transfer.isSlow = true;
        for (const listener of transfer.listeners.splice(0)) listener(undefined);
      },
      onResponse: (_, response) => {
        this.#transfers.delete(transfer);
        const object = this.#accept(wanted, response);
        for (const listener of transfer.listeners.splice(0)) listener(object);
      },
    });
    return transfer;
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
