// Closes connections to members that no longer respond. After a network partition TCP may wait up
// to two minutes before it retransmits, and a container that was moved has another address; a new
// connection works immediately in both cases.
//
// As long as a member is silent, each new connection gets more time than the previous one.
// Otherwise a frozen process, which still accepts connections, would find a large number of them
// when it resumes.

import type { Address } from '../../base/ids.ts';
import type { Endpoint, Lane } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';

/** Initial silence timeout: longer than a request may take (3 s), and than most process pauses. */
const PATIENCE_MS = 5_000;
const PATIENCE_MS_MAX = 60_000;

/**
 * Gossip is sent several times a second, so a longer gap means that this node itself was paused.
 */
const OWN_PAUSE_MS = 2_000;

interface Silence {
  readonly sinceMs: number;
  /** How long a connection may stay open without a response. */
  patienceMs: number;
}

export class SilentPeers {
  /** The silence of each member by lane; undefined if no message to it awaits a response. */
  readonly #silences: Readonly<Record<Lane, (Silence | undefined)[]>> = { data: [], gossip: [] };
  #calledMs = Number.NEGATIVE_INFINITY;

  /** Records that a message sent to `member` at `sentMs` has no response yet. */
  asked(member: MemberIndex, lane: Lane, askedMs: number): void {
    this.#silences[lane][member] ??= { sinceMs: askedMs, patienceMs: PATIENCE_MS };
  }

  answered(member: MemberIndex, lane: Lane): void {
    const silences = this.#silences[lane];
    if (silences[member] !== undefined) silences[member] = undefined;
  }

  /** Replaces the connections on which the member is silent. Call it before sending gossip. */
  call(endpoint: Endpoint, member: MemberIndex, peer: Address, nowMs: number): void {
    const { data, gossip } = this.#silences;
    // After a pause of this node, responses may have arrived that it has not read yet.
    if (nowMs - this.#calledMs > OWN_PAUSE_MS) data.length = gossip.length = 0;
    this.#calledMs = nowMs;
    const replace = (silence: Silence | undefined, lanes: readonly Lane[]) => {
      if (silence === undefined || nowMs - silence.sinceMs < PATIENCE_MS) return;
      const { patienceMs } = silence;
      const replaced = lanes.filter((lane) => endpoint.reconnect(peer, lane, patienceMs));
      if (replaced.length > 0) silence.patienceMs = Math.min(2 * patienceMs, PATIENCE_MS_MAX);
    };
    replace(data[member], ['data']);
    // Replace the data connection too: if this node only sends replies on it, no missing response
    // would reveal that it is broken.
    replace(gossip[member], ['gossip', 'data']);
    this.asked(member, 'gossip', nowMs);
  }
}
