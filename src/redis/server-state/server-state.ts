// The state of the server that its commands can access: limits, counters, connections and identity.

import type { SharedBudget } from '../../base/shared-budget.ts';
import type { UserShares } from '../../parts/access/user-shares.ts';
import type { AccessControl, Account } from '../auth/access-control.ts';
import type { Environment } from '../commands/call.ts';
import type { PermissionCodec } from '../commands/permissions.ts';
import type { Reply } from '../commands/replies/reply.ts';
import type { RespCounters } from '../diagnostics/counters.ts';
import type { Diagnostics } from '../diagnostics/diagnostics.ts';
import type { Machine } from '../services/machine/machine.ts';
import type { OversizedMessages } from '../services/oversized-messages.ts';
import type { Channels } from '../services/pubsub/channels.ts';
import type { KeyspaceEvents } from '../services/pubsub/keyspace-events.ts';
import type { Publisher } from '../services/pubsub/publisher.ts';
import type { RemoteSubscribers } from '../services/pubsub/remote-subscribers.ts';
import type { SubscriptionLeases } from '../services/pubsub/subscription-leases.ts';
import type { Sentinel } from '../services/sentinel/sentinel.ts';
import type { SharedSettings } from '../services/settings/shared-settings.ts';
import type { Tracking } from '../services/tracking/tracking.ts';
import type { BlockedClients } from '../sessions/blocked-clients.ts';
import type { OwnSlots } from '../sessions/cluster-client-detection.ts';
import type { RespLimits } from '../sessions/limits.ts';
import type { Session } from '../sessions/session.ts';
import type { AdmissionQueue } from './admission-queue.ts';
import type { DatabaseGate } from './database-gate.ts';
import type { OpenCursors } from './open-cursors.ts';
import type { RecentRefusal } from './recent-refusal.ts';
import type { ResultMemory } from './result-memory.ts';

/** How to handle commands on keys for which this node is not a primary; see run-command.ts. */
export type Redirect = 'auto' | 'moved' | 'forward';

/** What the cluster claims to be, as `redis_mode` in INFO. */
export type RedisMode = 'cluster' | 'standalone';

export interface RespServerInfo extends Environment {
  /** The server's start time on the monotonic clock. */
  readonly startedAtMs: number;
  readonly port: number;
  readonly redirect: Redirect;
  readonly redisMode: RedisMode;
  readonly limits: RespLimits;
  /** The value of `maxclients` for this process, which follows the limit of open files. */
  readonly connectionsMax: number;
  readonly counters: RespCounters;
  readonly diagnostics: Diagnostics;
  readonly drops: { readonly slowReaders: number };
  readonly machine: Machine;
  /** The pub/sub subscriptions on this node. */
  readonly channels: Channels;
  readonly subscriptionLeases: SubscriptionLeases;
  readonly remoteSubscribers: RemoteSubscribers;
  /** Whether commands may use a lease, and must first wait for a poll (flow/held-input.ts). */
  readonly holdsLease: boolean;
  readonly publisher: Publisher;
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
  readonly transactionShares: UserShares;
  /** The budget for the unfinished and large commands of all connections. */
  readonly commandMemory: SharedBudget;
  readonly resultMemory: ResultMemory;
  /** The latest query that was refused because its index lags behind the writes. */
  readonly indexLag: RecentRefusal;
  readonly cursors: OpenCursors;
  readonly oversizedMessages: OversizedMessages;
  readonly permissions: PermissionCodec;
  readonly ownSlots: OwnSlots;
  /** Returns false while the node is starting; most commands then get the error LOADING. */
  isReady(): boolean;
  sessions(): Iterable<Session>;
  findSession(id: number): Session | undefined;
  connectionCount(): number;
  /** Whether the user's share of the connections allows another login. Counts a refusal. */
  admitLogin(account: Account): boolean;
  /** Closes the connection of a session. */
  disconnect(session: Session): void;
  /** Sends an unsolicited reply to a client. */
  sendPush(session: Session, reply: Reply): void;
}

/** Returns the channels to which a connection subscribes. */
export function findChannels(server: RespServerInfo, { role }: Session): Channels {
  return role === 'sentinel' ? server.sentinel.channels : server.channels;
}
