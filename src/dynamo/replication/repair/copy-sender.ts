// Sends copies to members that have missed them, for hint delivery and repair. The small copies of
// one event-loop tick share a message and a sync, and the responses set the size of the window.

import type { PacedWindow } from '../../admission/paced-window.ts';
import type { KeyAt, MemberIndex } from '../../protocol/addressing.ts';
import { callPeer, type PeerResponse } from '../../protocol/peers.ts';
import { StoreBatches } from '../quorum/store-batches.ts';
import type { ReplicationContext } from '../replica/context.ts';

/**
 * A slow response to a large copy shrinks the window. Small copies share a message, so their
 * responses are slow because of distance or of the clients' load, and fewer would not be faster.
 */
const SLOW_MS = 50;
const LARGE_BYTES = 16 * 1024;

export function isSlowCopy(object: Buffer, tookMs: number): boolean {
  return object.length > LARGE_BYTES && tookMs >= SLOW_MS;
}

export function isTooLarge(response: PeerResponse): boolean {
  return response.kind === 'refused' && response.code === 'VALUE_TOO_LARGE';
}

export class CopySender {
  readonly #context: ReplicationContext;
  readonly #window: PacedWindow;
  readonly #batches: StoreBatches;

  constructor(context: ReplicationContext, window: PacedWindow) {
    this.#context = context;
    this.#window = window;
    this.#batches = new StoreBatches(context);
  }

  /** The context of the response may be empty if the member knows nothing beyond the object. */
  async send(member: MemberIndex, at: KeyAt, object: Buffer): Promise<PeerResponse> {
    const { clock, peers, requestMs } = this.#context;
    const request = { ...at, kind: 'store-copy', object } as const;
    const isLarge = object.length > LARGE_BYTES;
    const fromMs = clock.monotonicMs();
    const response = await new Promise<PeerResponse>((resolve) => {
      this.#batches.sendRequest([member], {
        request,
        budgetMs: requestMs,
        onResponse: (_, each) => resolve(each),
      });
    });
    const isSlow = isSlowCopy(object, clock.monotonicMs() - fromMs);
    this.#window.adapt(response.kind === 'stored' && !isSlow);
    if (response.kind !== 'refused' || isLarge || response.code === 'OVERLOADED') return response;
    // A batch is rejected as a whole, but a full disk, for example, still takes its tombstones.
    return await callPeer(peers, member, request, requestMs);
  }
}
