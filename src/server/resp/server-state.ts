// What commands know besides the store: the state of their connection (Session), and of the server
// (RespServerInfo) its limits, counters and connections, and how it identifies itself.

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { Clock, Random } from '../../host/host.ts';
import type { WriteReceipt } from '../../node/store.ts';
import type { AccessControl, Account } from '../access/access-control.ts';
import type { Diagnostics } from './diagnostics.ts';
import type { KeyspaceEvents } from './events/keyspace-events.ts';
import type { RespLimits } from './limits.ts';
import type { Channels, Listener } from './pubsub/channels.ts';
import { error, type Reply } from './reply.ts';
import type { Scripts } from './scripts/scripts.ts';
import type { SharedSettings } from './shared/shared-settings.ts';
import { type OwnSlots, SlotHabit } from './slot-habit.ts';
import type { Tracker, Tracking } from './tracking/tracking.ts';
import type { TransactionLines } from './transactions/attempts.ts';
import type { OpenTransaction, WatchedKey } from './transactions/open-transaction.ts';

/**
 * The state of one connection: its protocol version, name and keyspace, whether the client
 * understands MOVED, and figures for CLIENT LIST.
 */
export interface Session extends Listener {
  /** Unique in the cluster. */
  readonly id: number;
  readonly remoteAddress: string;
  readonly localAddress: string;
  /** By the monotonic clock, like `lastActiveMs`. */
  readonly connectedAtMs: number;
  /** Who this is, and what they may do. */
  account: Account;
  /** A password is being checked; nothing more is read from the client until that is over. */
  isLoggingIn: boolean;
  protocol: 2 | 3;
  name: string;
  libraryName: string;
  libraryVersion: string;
  keyspace: KeyspaceNumber;
  /** The argument of the last SELECT if it was refused. */
  refusedKeyspace: string | undefined;
  /** The commands since MULTI; undefined outside of a transaction. */
  transaction: OpenTransaction | undefined;
  /** By keyspace and key. */
  readonly watched: Map<string, WatchedKey>;
  /** `skipping` applies while the command runs whose reply CLIENT REPLY SKIP suppresses. */
  replyMode: 'on' | 'off' | 'skip-next' | 'skipping';
  isNoEvict: boolean;
  isNoTouch: boolean;
  /** Undefined unless the client keeps values itself and is told when they change. */
  tracking: Tracker | undefined;
  /** Calls `run` when the replies to all commands so far are written. */
  afterReplies(run: () => void): void;
  /**
   * The client has sent CLUSTER SLOTS, CLUSTER SHARDS, READONLY or ASKING, so it understands MOVED.
   */
  isClusterAware: boolean;
  /** Tells whether the client routes by slots although it did not say so. */
  readonly habit: SlotHabit;
  /** No other command is under way on the connection, and none has arrived with the present one. */
  isAlone: boolean;
  /**
   * `keyspace:slot@node id` of each MOVED that was sent. Each is sent once; later commands are
   * forwarded.
   */
  readonly movedFrom: Set<string>;
  /** A request over HTTP, which cannot ask another node: it never gets MOVED. */
  isVisit: boolean;
  /** Set if the client wants to be told when it should ask another node: see slot-notices.ts. */
  notices: Notices | undefined;
  /** The receipt of the last write of this connection, for WAIT. */
  lastReceipt: WriteReceipt | undefined;
  lastCommand: string;
  lastActiveMs: number;
  commandCount: number;
  bytesIn: number;
  bytesOut: number;
  /** Set by QUIT: the connection closes when the replies so far are sent. */
  isQuitting: boolean;
  /** The connection is closed, so long-running commands may stop. */
  isOver: boolean;
}

/**
 * What the client does when its node stops: it asks other nodes for the slots, or it connects to
 * the same address again.
 */
export interface Notices {
  readonly how: 'asks-others' | 'reconnects';
  /** Of the connection when it asked for notices; a client that reconnects has it again. */
  readonly keyspace: KeyspaceNumber;
}

export function newSession(
  from: Pick<Session, 'id' | 'remoteAddress' | 'localAddress' | 'connectedAtMs' | 'account'>,
): Session {
  return {
    ...from,
    isLoggingIn: false,
    protocol: 2,
    name: '',
    libraryName: '',
    libraryVersion: '',
    keyspace: 0 as KeyspaceNumber,
    refusedKeyspace: undefined,
    transaction: undefined,
    watched: new Map(),
    replyMode: 'on',
    isNoEvict: false,
    isNoTouch: false,
    tracking: undefined,
    afterReplies: (run) => run(),
    isClusterAware: false,
    habit: new SlotHabit(),
    isAlone: false,
    movedFrom: new Set(),
    isVisit: false,
    notices: undefined,
    lastReceipt: undefined,
    lastCommand: '',
    lastActiveMs: from.connectedAtMs,
    commandCount: 0,
    bytesIn: 0,
    bytesOut: 0,
    isQuitting: false,
    isOver: false,
    listening: undefined,
    push: () => undefined,
  };
}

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

/** The calls of one command, by result. */
export interface CallCounts {
  calls: number;
  /** Calls that were refused before they began. */
  rejected: number;
  failed: number;
  /** Number of timed calls (every sixteenth), and their total time in milliseconds. */
  timed: number;
  timedMs: number;
  /** Number of timed calls that took up to 2^i microseconds, but more than the entry before. */
  readonly histogram: number[];
}

export interface RespCounters {
  /** By the name of the command. */
  readonly byCommand: Map<string, CallCounts>;
  /** By the first word of the error. */
  readonly errors: Map<string, number>;
  connectionsAccepted: number;
  connectionsRefused: number;
  commands: number;
  errorReplies: number;
  keyspaceHits: number;
  keyspaceMisses: number;
  evictedKeys: number;
  bytesIn: number;
  bytesOut: number;
  moved: number;
}

export function callsOf({ byCommand }: RespCounters, { name }: { name: string }): CallCounts {
  let counts = byCommand.get(name);
  if (counts === undefined) {
    counts = { calls: 0, rejected: 0, failed: 0, timed: 0, timedMs: 0, histogram: [] };
    byCommand.set(name, counts);
  }
  return counts;
}

/** One of so many calls is timed, because reading the clock twice costs a tenth of a GET. */
export const CALLS_PER_TIMED = 16;

/** Whether the next call of this command is timed. */
export function isNextTimed({ calls }: CallCounts): boolean {
  return calls % CALLS_PER_TIMED === 0;
}

export function countTime(counts: CallCounts, tookMs: number): void {
  counts.timed += 1;
  counts.timedMs += tookMs;
  const power = Math.max(0, Math.ceil(Math.log2(tookMs * 1_000)));
  counts.histogram[power] = (counts.histogram[power] ?? 0) + 1;
}

export function freshCounters(): RespCounters {
  return {
    byCommand: new Map(),
    errors: new Map(),
    connectionsAccepted: 0,
    connectionsRefused: 0,
    commands: 0,
    errorReplies: 0,
    keyspaceHits: 0,
    keyspaceMisses: 0,
    evictedKeys: 0,
    bytesIn: 0,
    bytesOut: 0,
    moved: 0,
  };
}

/**
 * Clients enable features by this version: keyv uses PXAT from 6.2, node-redis SETINFO from 7.2.
 */
export const REDIS_VERSION = '7.4.0';
/** Must equal the version in package.json; a test compares them. */
export const KVORUM_VERSION = '0.1.0';

/** CLIENT LIST has the names of all connections in one string. */
const NAME_BYTES_MAX = 1_024;

const NOT_A_NAME: Reply = error(
  'ERR Client names cannot contain spaces, newlines or special characters.',
);

/**
 * Returns the error for a name that a client may not have. CLIENT LIST shows a client as one line
 * of fields separated by blanks, so a name with blanks gets the error `malformed`.
 */
export function checkClientName(name: string, malformed = NOT_A_NAME): Reply | undefined {
  if (name.length <= NAME_BYTES_MAX) return /^[!-~]*$/.test(name) ? undefined : malformed;
  const size = `${name.length} bytes; the maximum is ${NAME_BYTES_MAX}`;
  return error(`ERR the name has ${size} (Use a shorter name.) [VALUE_TOO_LARGE]`);
}
