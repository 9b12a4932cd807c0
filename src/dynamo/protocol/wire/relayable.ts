// Which requests a delegate may forward to other members of its data center (wire.ts). Such a
// request must be idempotent, because its sender repeats it if the relay may have been lost.

import { OLDEST_RELEASE, RELAY_RELEASE } from '../../../base/release.ts';
import type { ClusterView } from '../cluster-view.ts';
import type { Request } from '../messages/messages.ts';

/** The first release that accepts each kind in a relay. An earlier release refuses the frame. */
const RELAYED_SINCE = {
  // Writes, hints and repairs.
  'store-copy': OLDEST_RELEASE,
  'store-many': OLDEST_RELEASE,
  'log-append': RELAY_RELEASE,
  // The pieces of loads, for example. The caller must choose only idempotent calls.
  'ask-server': RELAY_RELEASE,
} as const satisfies Partial<Record<Request['kind'], number>>;

export type RelayableRequest = Extract<Request, { readonly kind: keyof typeof RELAYED_SINCE }>;

export function isRelayable(request: Request): request is RelayableRequest {
  return request.kind in RELAYED_SINCE;
}

/** Whether all members accept the request in a relay. Otherwise each member is sent its own. */
export function mayRelay(view: Pick<ClusterView, 'hasRelease'>, { kind }: RelayableRequest) {
  const release = RELAYED_SINCE[kind];
  return release <= OLDEST_RELEASE || view.hasRelease(release);
}
