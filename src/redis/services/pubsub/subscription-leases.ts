// Grants other nodes leases on the summary of this node's subscriptions. A publisher skips this
// node only while it holds a lease (remote-subscribers.ts). So no message is lost if SUBSCRIBE
// replies only when all earlier leases have been revoked or have expired.
//
// A holder whose virtual machine is paused cannot tell that its lease has expired. So it gets the
// revocation even then, and reads it before the commands of its clients (flow/held-input.ts).
//
// Leases are not stored, so a node that starts assumes that its previous run has just granted a
// lease to every member.

import { NO_BYTES } from '../../../base/bytes.ts';
import { lengthenByDrift } from '../../../base/host/clock-drift.ts';
import { type Clock, type Host, sleep } from '../../../base/host/host.ts';
import type { ServerLink } from '../../../cluster/node/server-link.ts';
import { EMPTY, REMAINING_BYTES } from '../../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../../dynamo/protocol/calls/peer-call.ts';
import { BYTES, record, U32, VARINT } from '../../../dynamo/protocol/field-codec.ts';
import type { Channels } from './channels.ts';
import { CHANNEL_SCOPE } from './server-requests.ts';

interface LeaseRequest {
  /** The node number and the run of the holder. */
  readonly node: number;
  readonly run: number;
  readonly knownVersion: number;
}

/** The summary has no bytes if the holder knows its version. */
export const ACQUIRE = new PeerCall('acquire-lease', {
  request: record<LeaseRequest>({ node: U32, run: U32, knownVersion: VARINT }),
  response: record({ version: VARINT, summary: REMAINING_BYTES }),
});
/** The request is the node number of the grantor. */
export const REVOKE = new PeerCall('revoke-lease', { request: U32, response: EMPTY });
/** The request is the run of the holder. */
export const RELEASE = new PeerCall('release-lease', { request: U32, response: EMPTY });
export const COUNT = new PeerCall('count-receivers', {
  request: record({ scope: CHANNEL_SCOPE, channel: BYTES }),
  response: VARINT,
});

/**
 * How long a holder uses a lease, from the time of its request. A longer lease would need fewer
 * renewals, but SUBSCRIBE waits this long for a holder that has crashed.
 */
export const LEASE_MS = 1_750;
/** The grantor honors a lease for longer, because the holder's clock may be slower. */
const HONORED_MS = lengthenByDrift(LEASE_MS);
/** The time that the revocation of an expired lease gets to arrive, as for a read lease. */
const NOTICE_MS = 35;
const RETRY_MS = 100;

interface Grant {
  readonly node: number;
  readonly untilMs: number;
}

export class SubscriptionLeases {
  readonly #channels: Channels;
  readonly #servers: ServerLink;
  readonly #clock: Clock;
  /** The leases on the current summary, by the run of their holders. */
  readonly #grants = new Map<number, Grant>();
  readonly #revocations = new Set<Promise<void>>();
  /** When the leases of the previous run expire; undefined once their revocation has begun. */
  #inheritedUntilMs: number | undefined;
  /** Begins at a random number, so that it differs from the versions of earlier runs. */
  #version: number;

  constructor(channels: Channels, servers: ServerLink, host: Pick<Host, 'clock' | 'random'>) {
    this.#channels = channels;
    this.#servers = servers;
    this.#clock = host.clock;
    this.#version = 1 + host.random.u32() * 2 ** 16;
    this.#inheritedUntilMs = host.clock.monotonicMs() + HONORED_MS;
    channels.onSummaryChange = () => this.#revokeAll();
    servers.handle(ACQUIRE, (request) => this.#grant(request));
    servers.handle(COUNT, ({ scope, channel }) => channels.reach(scope, channel));
    servers.handle(RELEASE, (run) => {
      this.#grants.delete(run);
    });
  }

  /**
   * Resolves when no node relies on an earlier summary, or returns undefined if that is already so.
   * A starting node does not know the members yet, and must call this again before it serves.
   */
  whenAnnounced(): Promise<unknown> | undefined {
    const untilMs = this.#inheritedUntilMs;
    if (untilMs !== undefined && this.#servers.name !== '' && !this.#channels.isEmpty) {
      this.#inheritedUntilMs = undefined;
      // The holders of expired leases have noticed the end of the previous run's connections.
      const holders = untilMs > this.#clock.monotonicMs() ? this.#servers.others : [];
      for (const node of holders) this.#startRevocation({ node, untilMs });
    }
    return this.#revocations.size === 0 ? undefined : Promise.all(this.#revocations);
  }

  #grant({ node, run, knownVersion }: LeaseRequest) {
    const nowMs = this.#clock.monotonicMs();
    if (!this.#grants.has(run)) {
      for (const [each, grant] of this.#grants)
        if (grant.node === node && grant.untilMs <= nowMs) this.#grants.delete(each);
    }
    this.#servers.prepareRevocation(node);
    this.#grants.set(run, { node, untilMs: nowMs + HONORED_MS });
    const summary = knownVersion === this.#version ? NO_BYTES : this.#channels.summary();
    return { version: this.#version, summary };
  }

  #revokeAll(): void {
    this.#version += 1;
    for (const grant of this.#grants.values()) this.#startRevocation(grant);
    this.#grants.clear();
  }

  #startRevocation(grant: Grant): void {
    const isEnding = grant.untilMs <= this.#clock.monotonicMs() + NOTICE_MS;
    const revoking = isEnding ? this.#giveNotice(grant.node) : this.#revoke(grant);
    const revocation = revoking.finally(() => this.#revocations.delete(revocation));
    this.#revocations.add(revocation);
  }

  /** Revokes a lease that only a holder whose clock has stood still would go on using. */
  #giveNotice(node: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#clock.after(NOTICE_MS, resolve);
      void this.#servers.revoke(node, REVOKE.encode(this.#servers.number)).then((response) => {
        if (response === undefined) return;
        timer.cancel();
        resolve();
      });
    });
  }

  /** A holder that seems to be down may only be paused or cut off, so its lease must expire. */
  async #revoke({ node, untilMs }: Grant): Promise<void> {
    const request = REVOKE.encode(this.#servers.number);
    while (this.#clock.monotonicMs() < untilMs) {
      if ((await this.#servers.revoke(node, request)) !== undefined) return;
      await sleep(this.#clock, RETRY_MS);
    }
  }
}
