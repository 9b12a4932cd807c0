// What commands know besides the store: the state of their connection (Session), and of the server
// (RespServerInfo) its limits, counters and connections, and how it identifies itself.

import type { Clock, Random } from '../../../host/host.ts';
import type { AccessControl } from '../../access/access-control.ts';
import type { Channels } from '../notify/channels.ts';
import type { KeyspaceEvents } from '../notify/keyspace-events.ts';
import type { Tracking } from '../notify/tracking.ts';
import type { RespLimits } from '../protocol/limits.ts';
import type { Reply } from '../protocol/reply.ts';
import type { Scripts } from '../scripts/scripts.ts';
import type { OwnSlots } from './cluster-client-detection.ts';
import type { RespCounters } from './counters.ts';
import type { Diagnostics } from './diagnostics.ts';
import type { Session } from './session.ts';
import type { SharedSettings } from './shared-settings.ts';
import type { TransactionLines } from './transaction-lines.ts';

/**
 * How commands for keys are answered of which this node is no primary: run-command.ts explains it.
 */
export type Redirect = 'auto' | 'moved' | 'forward';

export interface RespServerInfo {
  /** For timeouts, as in WAIT. */
  readonly clock: Clock;
  readonly random: Random;
  /** By the monotonic clock. */
  readonly startedAtMs: number;
  readonly port: number;
  readonly redirect: Redirect;
  readonly limits: RespLimits;
  readonly counters: RespCounters;
  readonly diagnostics: Diagnostics;
  /** Who listens to which channels here. */
  readonly channels: Channels;
  /** What is told of changes to keys. */
  readonly events: KeyspaceEvents;
  readonly tracking: Tracking;
  /** What CONFIG SET has changed, on any node. */
  readonly settings: SharedSettings;
  readonly access: AccessControl;
  readonly transactions: TransactionLines;
  readonly scripts: Scripts;
  readonly ownSlots: OwnSlots;
  /** False while the node starts: then most commands get the error LOADING. */
  isReady(): boolean;
  sessions(): Iterable<Session>;
  connectionCount(): number;
  /** Closes the connection of a session. */
  disconnect(session: Session): void;
  /** Sends something that the client has not asked for. */
  tell(session: Session, reply: Reply): void;
}
