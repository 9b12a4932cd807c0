// The state of the server that its commands can access: limits, counters, connections and identity.

import type { SharedBudget } from '../../../base/shared-budget.ts';
import type { Environment } from '../../../commands/call.ts';
import type { PermissionCodec } from '../../../commands/permissions.ts';
import type { Reply } from '../../../commands/replies/reply.ts';
import type { AccessControl } from '../../access/access-control.ts';
import type { Machine } from '../machine/machine.ts';
import type { KeyspaceEvents } from '../notify/keyspace-events.ts';
import type { RemoteSubscribers } from '../notify/remote-subscribers.ts';
import type { SubscriptionLeases } from '../notify/subscription-leases.ts';
import type { Tracking } from '../notify/tracking.ts';
import type { RespLimits } from '../protocol/limits.ts';
import type { Sentinel } from '../sentinel/sentinel.ts';
import type { BlockedClients } from '../session/blocked-clients.ts';
import type { Channels } from '../session/channels.ts';
import type { OwnSlots } from '../session/cluster-client-detection.ts';
import type { RespCounters } from '../session/counters.ts';
import type { Diagnostics } from '../session/diagnostics.ts';
import type { Session } from '../session/session.ts';
import type { AdmissionQueue } from './admission-queue.ts';
import type { DatabaseGate } from './database-gate.ts';
import type { OversizedMessages } from './oversized-messages.ts';
import type { SharedSettings } from './shared-settings.ts';

/** How to handle commands on keys for which this node is not a primary; see run-command.ts. */
export type Redirect = 'auto' | 'moved' | 'forward';

export interface RespServerInfo extends Environment {
  /** The server's start time on the monotonic clock. */
  readonly startedAtMs: number;
  readonly port: number;
  readonly redirect: Redirect;
  readonly limits: RespLimits;
  readonly counters: RespCounters;
  readonly diagnostics: Diagnostics;
  readonly drops: { readonly slowReaders: number };
  readonly machine: Machine;
  /** The pub/sub subscriptions on this node. */
  readonly channels: Channels;
  readonly subscriptionLeases: SubscriptionLeases;
  readonly remoteSubscribers: RemoteSubscribers;
  /** The publisher of keyspace notifications. */
  readonly events: KeyspaceEvents;
  readonly tracking: Tracking;
  readonly sentinel: Sentinel;
  /** The settings that CONFIG SET has changed on any node. */
  readonly settings: SharedSettings;
  readonly access: AccessControl;
  readonly admissionQueue: AdmissionQueue;
  readonly blockedClients: BlockedClients;
  readonly databases: DatabaseGate;
  /** The budget for the queued commands and watched keys of all connections. */
  readonly transactionMemory: SharedBudget;
  readonly oversizedMessages: OversizedMessages;
  readonly permissions: PermissionCodec;
  readonly ownSlots: OwnSlots;
  /** Returns false while the node is starting; most commands then get the error LOADING. */
  isReady(): boolean;
  sessions(): Iterable<Session>;
  findSession(id: number): Session | undefined;
  connectionCount(): number;
  /** Closes the connection of a session. */
  disconnect(session: Session): void;
  /** Sends an unsolicited reply to a client. */
  sendPush(session: Session, reply: Reply): void;
}

/** Returns the channels to which a connection subscribes. */
export function findChannels(server: RespServerInfo, { role }: Session): Channels {
  return role === 'sentinel' ? server.sentinel.channels : server.channels;
}
