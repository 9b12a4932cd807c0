// The state of one client connection.

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { WriteReceipt } from '../../dynamo/protocol/request.ts';
import { type Issuer, WAITING_CLIENT } from '../../dynamo/protocol/write-guard.ts';
import type { Account } from '../auth/access-control.ts';
import { error, type Reply } from '../commands/replies/reply.ts';
import { ClusterClientDetector } from './cluster-client-detection.ts';
import type { Listener } from './listener.ts';
import type { TransactionState } from './open-transaction.ts';

/** The role that a port reports to its clients, in the words of ROLE. */
export type PortRole = 'master' | 'slave' | 'sentinel';

/**
 * The state of one connection: its protocol version, name and keyspace, whether the client
 * understands MOVED, and statistics for CLIENT LIST.
 */
export interface Session extends Listener, TransactionState {
  /** The client id, unique in the cluster. */
  readonly id: number;
  readonly remoteAddress: string;
  readonly localAddress: string;
  /** The connection time on the monotonic clock, like `lastActiveMs`. */
  readonly connectedAtMs: number;
  /** The connection's user and that user's permissions. */
  account: Account;
  /**
   * Whether a password is being checked. No further commands are read until the check has finished.
   */
  isLoggingIn: boolean;
  /** The role of the port at which the client has connected. */
  role: PortRole;
  /** Whether the client may use that port without a login. */
  isLoginOptional: boolean;
  protocol: 2 | 3;
  name: string;
  libraryName: string;
  libraryVersion: string;
  /** The selected database, and the keyspace that it stands for; see database-gate.ts. */
  database: number;
  keyspace: KeyspaceNumber;
  /** Why the connection has no keyspace until its next SELECT; undefined if it has one. */
  whyNoKeyspace: string | undefined;
  /**
   * The CLIENT REPLY mode. `skipping` applies during the command whose reply is suppressed by
   * CLIENT REPLY SKIP.
   */
  replyMode: 'on' | 'off' | 'skip-next' | 'skipping';
  isNoEvict: boolean;
  isNoTouch: boolean;
  /** Whether the client has sent CLIENT CAPA redirect. */
  acceptsRedirect: boolean;
  /** Whether the connection runs MONITOR. */
  isMonitor: boolean;
  /**
   * The CLIENT TRACKING state. Undefined unless the client caches values and receives
   * invalidations.
   */
  tracking: Tracker | undefined;
  /** Calls `run` when the replies to all commands so far are written, or the client blocks. */
  afterReplies(run: () => void): void;
  /**
   * Whether the client has sent CLUSTER SLOTS, CLUSTER SHARDS, READONLY or ASKING, and so
   * understands MOVED.
   */
  isClusterAware: boolean;
  /**
   * Whether the client has sent KV.CLUSTER. The TypeScript client spreads its calls over the nodes
   * by key, so its KV commands would pay for an order across keys without getting it.
   */
  isKvorumClient: boolean;
  /** Detects a cluster client that routes by slot without having sent a cluster command. */
  readonly clientDetector: ClusterClientDetector;
  /** Whether this is an HTTP session, which cannot be redirected and so never gets MOVED. */
  isHttp: boolean;
  /** Set if the client wants to be notified when it should switch nodes: see slot-notices.ts. */
  notices: Notices | undefined;
  /** The receipt of the last write of this connection, for WAIT. */
  lastReceipt: WriteReceipt | undefined;
  /** Whether any write of this connection was acknowledged before its sync, for WAITAOF. */
  hasUnsyncedWrite: boolean;
  hasReceivedInfo: boolean;
  lastCommand: string;
  lastActiveMs: number;
  commandCount: number;
  bytesIn: number;
  bytesOut: number;
  /** Set by QUIT: the connection closes when the replies so far are sent. */
  isQuitting: boolean;
  /** Whether the server has disconnected the client. The connection closes in a later tick. */
  isKilled: boolean;
  /**
   * Makes the connection continue as an HTTP connection when the replies so far are sent. Absent if
   * the session has no socket or the node has no HTTP server.
   */
  switchToHttp?: () => void;
  /** Whether the connection is closed, in which case long-running commands may stop. */
  isClosed: boolean;
  /** The client, as the guard for abandoned writes sees it. */
  issuer: Issuer;
  /** Set while the connection waits in a blocking command; ends that wait. */
  unblock: ((how: Unblocking) => void) | undefined;
  /** Called when the connection begins to wait in a blocking command. */
  onBlocked: (() => void) | undefined;
  /**
   * Announces a message that a command of this connection has published, and that is delivered
   * later. The later replies wait until the returned function is called.
   */
  expectMessage: (() => (() => void) | undefined) | undefined;
  /** Whether a change of subscriptions waits for earlier messages, which precede its reply. */
  awaitsInbox: boolean;
  /** Set once the connection is ending, so that its commands do not wait any more. */
  unblocksAtOnce: Unblocking | undefined;
  /** The time that the current command has waited, which does not count as its duration. */
  blockedMs: number;
  /**
   * Set after a write with an unknown outcome. Collections are then read on their leaders, which
   * decide that write first. It stays set, because a group elects a leader only on demand.
   */
  hasUndecidedWrite: boolean;
  /** The number of running commands that wait for the disk or for other nodes (slow-log.ts). */
  waitingCount: number;
  /** The monotonic time at which a command last finished waiting for the disk or other nodes. */
  waitEndedMs: number;
}

/** How a wait ends: as if its time were up, with an error, or by closing the connection. */
export type Unblocking = 'timeout' | 'error' | 'disconnect';

/** Ends the current wait of a connection, and prevents further waits. */
export function stopBlocking(session: Session, how: Unblocking): void {
  session.unblocksAtOnce = how;
  session.unblock?.(how);
}

/**
 * How the client reacts when its node stops: it switches to other nodes for the slots, or it
 * reconnects to the same address.
 */
export interface Notices {
  readonly how: 'asks-others' | 'reconnects';
  /**
   * The database selected when the client asked for notices, which it gets again after
   * reconnecting.
   */
  readonly database: number;
}

export function newSession(
  from: Pick<Session, 'id' | 'remoteAddress' | 'localAddress' | 'connectedAtMs' | 'account'>,
): Session {
  return {
    id: from.id,
    remoteAddress: from.remoteAddress,
    localAddress: from.localAddress,
    connectedAtMs: from.connectedAtMs,
    account: from.account,
    isLoggingIn: false,
    role: 'master',
    isLoginOptional: false,
    protocol: 2,
    name: '',
    libraryName: '',
    libraryVersion: '',
    database: 0,
    keyspace: 0 as KeyspaceNumber,
    whyNoKeyspace: undefined,
    transaction: undefined,
    watched: new Map(),
    hasFailedWatch: false,
    replyMode: 'on',
    isNoEvict: false,
    isNoTouch: false,
    acceptsRedirect: false,
    isMonitor: false,
    tracking: undefined,
    afterReplies: runAtOnce,
    isClusterAware: false,
    isKvorumClient: false,
    clientDetector: new ClusterClientDetector(),
    isHttp: false,
    notices: undefined,
    lastReceipt: undefined,
    hasUnsyncedWrite: false,
    hasReceivedInfo: false,
    lastCommand: '',
    lastActiveMs: from.connectedAtMs,
    commandCount: 0,
    bytesIn: 0,
    bytesOut: 0,
    isQuitting: false,
    isKilled: false,
    isClosed: false,
    issuer: WAITING_CLIENT,
    unblock: undefined,
    onBlocked: undefined,
    expectMessage: undefined,
    awaitsInbox: false,
    unblocksAtOnce: undefined,
    blockedMs: 0,
    hasUndecidedWrite: false,
    waitingCount: 0,
    waitEndedMs: Number.NEGATIVE_INFINITY,
    listening: undefined,
    push: dropMessage,
  };
}

function runAtOnce(run: () => void): void {
  run();
}

function dropMessage(): undefined {
  return undefined;
}

/** Maximum length of a client name, because CLIENT LIST puts all names into one string. */
const NAME_BYTES_MAX = 1_024;

const NOT_A_NAME: Reply = error(
  'ERR Client names cannot contain spaces, newlines or special characters.',
);

/**
 * Returns the error for an invalid client name. CLIENT LIST shows a client as one line of
 * space-separated fields, so a name with spaces gets the error `malformed`.
 */
export function checkClientName(name: string, malformed = NOT_A_NAME): Reply | undefined {
  if (name.length <= NAME_BYTES_MAX) return /^[!-~]*$/.test(name) ? undefined : malformed;
  const size = `${name.length} bytes; the maximum is ${NAME_BYTES_MAX}`;
  return error(`ERR the name has ${size} (Use a shorter name.) [VALUE_TOO_LARGE]`);
}

/** The tracking options and state of a connection. */
export interface Tracker {
  /** The id of the connection that receives the invalidations instead; 0 for this connection. */
  readonly redirect: number;
  /** The number of the node that has that connection, unless it is this node. */
  readonly redirectNode?: number | undefined;
  /**
   * In BCAST mode, the prefixes of the keys that are tracked whether read or not; otherwise
   * undefined.
   */
  readonly prefixes: readonly string[] | undefined;
  /**
   * The OPTIN or OPTOUT mode: `in` tracks only reads after CLIENT CACHING YES; `out` tracks all
   * reads except those after CACHING NO.
   */
  readonly choice: 'in' | 'out' | undefined;
  /** Whether the client is not notified of its own writes (NOLOOP). */
  readonly isNoLoop: boolean;
  /** The CLIENT CACHING setting for the next command. */
  caching: boolean | undefined;
  /** Whether the redirect target has disconnected. */
  isBroken: boolean;
  /** Whether all the client's keys were invalidated and it has read none since. */
  hasNothing: boolean;
  /** Maps each key to the write that the client already knows and needs no invalidation for. */
  readonly known: Map<string, KnownWrite>;
}

export interface KnownWrite {
  /** The dot of the write. It is empty if every change of the key needs an invalidation. */
  write: string;
  /** A `notice` is an invalidation, or the reply to the client's own write. */
  origin: 'pending-read' | 'read' | 'notice';
  /** A write that a replica has reported, while the decision waits for the client's replies. */
  reported?: string | undefined;
}

/** Records an acknowledged write of the connection, for WAIT and WAITAOF. */
export function recordWrite(session: Session, receipt: WriteReceipt): void {
  session.lastReceipt = receipt;
  if (receipt.durability === 'interval') session.hasUnsyncedWrite = true;
}
