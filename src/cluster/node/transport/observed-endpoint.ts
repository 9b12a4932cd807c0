// An endpoint that reports the size of every frame, whichever part of the transport sends it.

import type { Endpoint } from '../../../base/host/host.ts';
import type { Address } from '../../../base/ids.ts';

export function observeFrames(
  endpoint: Endpoint,
  onSent: (to: Address, bytes: number) => void,
): Endpoint {
  return {
    address: endpoint.address,
    send(to, frame, channel) {
      onSent(to, frame.length);
      endpoint.send(to, frame, channel);
    },
    connect: (to, channel) => endpoint.connect(to, channel),
    reconnect: (peer, channel, forMs) => endpoint.reconnect(peer, channel, forMs),
    close: () => endpoint.close(),
  };
}
