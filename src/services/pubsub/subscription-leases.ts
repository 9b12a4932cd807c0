// Grants other nodes leases on the summary of this node's subscriptions. A publisher skips this
// node only while it holds a lease (remote-subscribers.ts). So no message is lost if SUBSCRIBE
// replies only when all earlier leases have been revoked or have expired.
//
//   22 acquire   u32 holder │ u32 holder's run │ varint known version   → varint version │ summary?
//   23 revoke    u32 grantor                                            → nothing
//   24 release   u32 holder's run                                       → nothing
//   25 count     u8 scope │ bytes channel                               → varint receivers
//
// The response omits the summary if the holder knows its version. Leases are not stored, so a node
// that starts assumes that its previous run has just granted a lease to every member.

import { ByteReader, ByteWriter, badBytes } from '../../base/bytes.ts';
import { type Clock, type Host, sleep } from '../../host/host.ts';
import type { ServerLink } from '../../node/store.ts';
import { SCOPES } from '../../sessions/listener.ts';
import type { Channels } from './channels.ts';

export const ACQUIRE = 22;
export const REVOKE = 23;
export const RELEASE = 24;
export const COUNT = 25;

/**
 * How long a holder uses a lease, from the time of its request. A longer lease would need fewer
 * renewals, but SUBSCRIBE waits this long for a holder that has crashed.
 */
export const LEASE_MS = 2_000;
/** The grantor honors a lease for longer, because the holder's clock may be slower. */
const HONORED_MS = 1.05 * LEASE_MS;
const RETRY_MS = 100;
const NOTHING = Buffer.alloc(0);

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
    servers.setKindHandler(ACQUIRE, (request) => this.#grant(new ByteReader(request, 1)));
    servers.setKindHandler(COUNT, (request) => this.#count(new ByteReader(request, 1)));
    servers.setKindHandler(RELEASE, (request) => {
      this.#grants.delete(new ByteReader(request, 1).u32());
      return NOTHING;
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
      for (const node of this.#servers.others) this.#startRevocation({ node, untilMs });
    }
    return this.#revocations.size === 0 ? undefined : Promise.all(this.#revocations);
  }

  #grant(r: ByteReader): Buffer {
    const node = r.u32();
    const run = r.u32();
    const knownVersion = r.varint();
    const nowMs = this.#clock.monotonicMs();
    if (!this.#grants.has(run)) {
      for (const [each, { untilMs }] of this.#grants)
        if (untilMs <= nowMs) this.#grants.delete(each);
    }
    this.#grants.set(run, { node, untilMs: nowMs + HONORED_MS });
    const w = new ByteWriter();
    w.varint(this.#version);
    if (knownVersion !== this.#version) w.raw(this.#channels.summary());
    return w.view();
  }

  #count(r: ByteReader): Buffer {
    const scope = SCOPES[r.u8()];
    if (scope === undefined || scope === 'patterns') throw badBytes('an unknown kind of channel');
    const w = new ByteWriter();
    w.varint(this.#channels.reach(scope, r.bytes()));
    return w.view();
  }

  #revokeAll(): void {
    this.#version += 1;
    for (const grant of this.#grants.values()) this.#startRevocation(grant);
    this.#grants.clear();
  }

  #startRevocation(grant: Grant): void {
    if (grant.untilMs <= this.#clock.monotonicMs()) return;
    const revocation = this.#revoke(grant).finally(() => this.#revocations.delete(revocation));
    this.#revocations.add(revocation);
  }

  /** A holder that seems to be down may only be paused or cut off, so its lease must expire. */
  async #revoke({ node, untilMs }: Grant): Promise<void> {
    const w = new ByteWriter();
    w.u8(REVOKE);
    w.u32(this.#servers.number);
    while (this.#clock.monotonicMs() < untilMs) {
      if ((await this.#servers.request(node, w.view())) !== undefined) return;
      await sleep(this.#clock, RETRY_MS);
    }
  }
}
