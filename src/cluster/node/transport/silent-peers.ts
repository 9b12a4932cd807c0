// Closes connections to members that no longer respond. After a network partition TCP may wait up
// to two minutes before it retransmits, and a container that was moved has another address; a new
// connection works immediately in both cases.
//
// As long as a member is silent, each new connection gets more time than the previous one.
// Otherwise a frozen process, which still accepts connections, would find a large number of them
// when it resumes.

import type { Channel, Endpoint } from '../../../base/host/host.ts';
import type { Address } from '../../../base/ids.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';

/** Initial silence timeout: longer than a request may take (3 s), and than most process pauses. */
const TIMEOUT_MS = 5_000;
const TIMEOUT_MS_MAX = 60_000;

/**
 * Gossip is sent several times a second, so a longer gap means that this node itself was paused.
 */
const OWN_PAUSE_MS = 2_000;

type WatchedChannel = Extract<Channel, 'data' | 'gossip'>;

interface Silence {
  readonly sinceMs: number;
  /** How long a connection may stay open without a response. */
  timeoutMs: number;
}

export class SilentPeers {
  /** The silence of each member by channel; undefined if no message to it awaits a response. */
  readonly #silences: Readonly<Record<WatchedChannel, (Silence | undefined)[]>> = {
    data: [],
    gossip: [],
  };
  #lastGossipMs = Number.NEGATIVE_INFINITY;

  /** Records that a message sent to `member` at `sentMs` has no response yet. */
  recordSent(member: MemberIndex, channel: WatchedChannel, sentMs: number): void {
    this.#silences[channel][member] ??= { sinceMs: sentMs, timeoutMs: TIMEOUT_MS };
  }

  recordResponse(member: MemberIndex, channel: WatchedChannel): void {
    const silences = this.#silences[channel];
    if (silences[member] !== undefined) silences[member] = undefined;
  }

  /** Replaces the connections on which the member is silent. Call it before sending gossip. */
  beforeGossip(endpoint: Endpoint, member: MemberIndex, peer: Address, nowMs: number): void {
    const { data, gossip } = this.#silences;
    // After a pause of this node, responses may have arrived that it has not read yet.
    if (nowMs - this.#lastGossipMs > OWN_PAUSE_MS) data.length = gossip.length = 0;
    this.#lastGossipMs = nowMs;
    const replace = (silence: Silence | undefined, channels: readonly Channel[]) => {
      if (silence === undefined || nowMs - silence.sinceMs < TIMEOUT_MS) return;
      const { timeoutMs } = silence;
      const replaced = channels.filter((channel) => endpoint.reconnect(peer, channel, timeoutMs));
      if (replaced.length > 0) silence.timeoutMs = Math.min(2 * timeoutMs, TIMEOUT_MS_MAX);
    };
    replace(data[member], ['data']);
    // Replace the data connection too: if this node only sends replies on it, no missing response
    // would reveal that it is broken.
    replace(gossip[member], ['gossip', 'data']);
    this.recordSent(member, 'gossip', nowMs);
  }
}
