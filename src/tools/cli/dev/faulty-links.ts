// Cuts and delays the links from one node of a development cluster to the other nodes.
//
// A cut behaves like a broken cable under TCP: nothing reports it, and frames wait until the link
// is back or the sender gives up its connection. The frames of a link stay in order.

import type {
  Channel,
  Clock,
  Endpoint,
  Network,
  Receiver,
  Timer,
} from '../../../base/host/host.ts';
import { QUEUED_BYTES_MAX } from '../../../base/host/network/outgoing-connection.ts';
import type { Address } from '../../../base/ids.ts';

/** Maps a peer's address to the fault of its link: a cut, or a delay in milliseconds. */
export type LinkFaults = Readonly<Record<string, 'cut' | number>>;

type LinkClock = Pick<Clock, 'after' | 'monotonicMs'>;

/** The frames that wait for one peer on one channel, oldest first. */
interface Backlog {
  readonly peer: Address;
  readonly send: (frame: Uint8Array) => void;
  readonly frames: { readonly bytes: Uint8Array; readonly sentMs: number }[];
  byteCount: number;
  timer?: Timer;
}

export class FaultyLinks {
  readonly #clock: LinkClock;
  readonly #backlogs = new Map<string, Backlog>();
  #faults: LinkFaults = {};

  constructor(clock: LinkClock) {
    this.#clock = clock;
  }

  /** Replaces all faults. The change also applies to the frames that are waiting. */
  setFaults(faults: LinkFaults): void {
    this.#faults = faults;
    for (const link of this.#backlogs.keys()) this.#sendDueFrames(link);
  }

  wrap(network: Network): Network {
    return {
      open: async (address, receiver, bind) => {
        return this.#wrapEndpoint(await network.open(address, this.#wrapReceiver(receiver), bind));
      },
    };
  }

  /** The receiver enforces a cut too, because a paused sender learns of the cut late. */
  #wrapReceiver(receiver: Receiver): Receiver {
    return {
      onFrame: (frame, from) => {
        if (this.#faults[from.address] !== 'cut') receiver.onFrame(frame, from);
      },
      onLost: (peer, fault) => {
        receiver.onLost(peer, this.#faults[peer] === 'cut' ? undefined : fault);
      },
      onHangUp: (peer) => receiver.onHangUp?.(peer),
    };
  }

  #wrapEndpoint(endpoint: Endpoint): Endpoint {
    return {
      address: endpoint.address,
      send: (peer, frame, channel = 'data') => {
        if (this.#faults[peer] === undefined) return endpoint.send(peer, frame, channel);
        const link = nameLink(peer, channel);
        const send = (bytes: Uint8Array) => endpoint.send(peer, bytes, channel);
        const backlog: Backlog = this.#backlogs.get(link) ?? {
          peer,
          send,
          frames: [],
          byteCount: 0,
        };
        if (backlog.byteCount + frame.length > QUEUED_BYTES_MAX) return;
        backlog.frames.push({ bytes: Buffer.from(frame), sentMs: this.#clock.monotonicMs() });
        backlog.byteCount += frame.length;
        this.#backlogs.set(link, backlog);
        if (backlog.frames.length === 1) this.#sendDueFrames(link);
      },
      connect: (peer, channel) => endpoint.connect(peer, channel),
      reconnect: (peer, channel, forMs) => {
        if (this.#faults[peer] === 'cut') this.#discard(nameLink(peer, channel));
        return endpoint.reconnect(peer, channel, forMs);
      },
      close: () => {
        for (const link of this.#backlogs.keys()) this.#discard(link);
        return endpoint.close();
      },
    };
  }

  #sendDueFrames(link: string): void {
    const backlog = this.#backlogs.get(link) as Backlog;
    backlog.timer?.cancel();
    const fault = this.#faults[backlog.peer] ?? 0;
    if (fault === 'cut') return;
    const { frames } = backlog;
    const dueMs = this.#clock.monotonicMs() - fault;
    const firstWaiting = frames.findIndex(({ sentMs }) => sentMs > dueMs);
    for (const { bytes } of frames.splice(0, firstWaiting === -1 ? frames.length : firstWaiting)) {
      backlog.byteCount -= bytes.length;
      backlog.send(bytes);
    }
    const [next] = frames;
    if (next === undefined) this.#backlogs.delete(link);
    else
      backlog.timer = this.#clock.after(Math.ceil(next.sentMs - dueMs), () =>
        this.#sendDueFrames(link),
      );
  }

  #discard(link: string): void {
    this.#backlogs.get(link)?.timer?.cancel();
    this.#backlogs.delete(link);
  }
}

function nameLink(peer: Address, channel: Channel): string {
  return `${peer} ${channel}`;
}
