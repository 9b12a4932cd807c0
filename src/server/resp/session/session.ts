// The state of one client connection.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { WriteReceipt } from '../../../node/store.ts';
import type { Account } from '../../access/access-control.ts';
import type { Listener } from '../notify/channels.ts';
import { error, type Reply } from '../protocol/reply.ts';
import { SlotHabit } from './cluster-client-detection.ts';
import type { TransactionState } from './open-transaction.ts';

/**
 * The state of one connection: its protocol version, name and keyspace, whether the client
 * understands MOVED, and figures for CLIENT LIST.
 */
export interface Session extends Listener, TransactionState {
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

/** What a connection has asked for. */
export interface Tracker {
  /** The connection that is told instead, by its id; 0: this one. */
  readonly redirect: number;
  /** Undefined unless it hears of all keys that begin with one of these, read or not (BCAST). */
  readonly prefixes: readonly string[] | undefined;
  /** It tracks only the reads after CLIENT CACHING YES, or all but those after CACHING NO. */
  readonly choice: 'in' | 'out' | undefined;
  /** It does not hear of its own writes. */
  readonly isNoLoop: boolean;
  /** What CLIENT CACHING has said of the next command. */
  caching: boolean | undefined;
  /** The connection that was to be told is gone. */
  isBroken: boolean;
  /** It was told that all keys have changed, and has read none since. */
  hasNothing: boolean;
  /** By key: the write that the client knows of, and need not hear of again. */
  readonly known: Map<string, string>;
}
