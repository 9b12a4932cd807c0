// Which requests a delegate may forward to other members of its data center (wire.ts). Such a
// request must be idempotent, because its sender repeats it if the relay may have been lost.

import type { Request } from '../messages/messages.ts';

/** A node refuses a relay of any other kind, so a new kind must wait for its release. */
const RELAYABLE_KINDS = {
  // Writes, hints and repairs.
  'store-copy': true,
  'store-many': true,
  'log-append': true,
  // The pieces of loads, for example. The caller must choose only idempotent calls.
  'ask-server': true,
} as const satisfies Partial<Record<Request['kind'], true>>;

export type RelayableRequest = Extract<Request, { readonly kind: keyof typeof RELAYABLE_KINDS }>;

export function isRelayable(request: Request): request is RelayableRequest {
  return request.kind in RELAYABLE_KINDS;
}
