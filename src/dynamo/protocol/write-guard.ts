// The guard for abandoned writes. A client that times out may write a newer value through another
// node, while its first write still waits somewhere. That write must not overwrite the newer value.
//
// A client that times out closes its connection, but so does a client that has merely sent its last
// command. So the end of a connection drops nothing. If it comes after a pause of the node or after
// a long wait, the client gets a _cutoff_: the time from which it may have written elsewhere. Its
// writes carry the cutoff, and are dropped only where they meet a value with a later time.
//
// Some clients time out without closing. So after a long pause, the commands that have waited on an
// open connection get a cutoff too.
//
// Every write names its _issuer_. replication/replica/stale-write-guard.ts applies these rules when
// a write gets its time or its log position, and when it leaves or reaches a node.

import { KvorumError } from '../../base/errors.ts';
import { fromMillis, type HybridTime, limitLag } from '../causality/hybrid-clock.ts';

/** A client that has waited this long may have given up. The manual advises 1 s or more. */
export const CLIENT_PATIENCE_MS = 900;

/** A longer pause has outlasted the timeout of most clients. */
export const LONG_PAUSE_MS = 3_000;

/** The writes that are under way when a pause begins usually get their times within this period. */
const IN_FLIGHT_MS = 50;
/** The period for a client's own writes, which must not count as newer even if they travel far. */
const OWN_IN_FLIGHT_MS = 300;
/** The clock that dates a newer value may be this far behind. */
const CLOCK_ERROR_MS = 100;

interface WithCutoff {
  /** Set once the client may have given up. Read it after each wait. */
  readonly cutoff: HybridTime | undefined;
}

/** A client of this node, or work that has no client or that yields to newer values by itself. */
export interface LocalIssuer extends WithCutoff {
  readonly kind: 'client' | 'background';
}

/** Another node, which alone knows whether its client still waits. */
export interface PeerIssuer extends WithCutoff {
  readonly kind: 'peer';
  /** When the write has left that node, by the monotonic clock of this node. */
  readonly departedMs: number;
}

export type Issuer = LocalIssuer | PeerIssuer;

/** A client that cannot leave, or whose request writes nothing. */
export const WAITING_CLIENT: Issuer = { kind: 'client', cutoff: undefined };
export const BACKGROUND: Issuer = { kind: 'background', cutoff: undefined };

export function createPeerIssuer(departedMs: number, cutoff?: HybridTime): Issuer {
  return { kind: 'peer', cutoff, departedMs };
}

/** What a node knows about a write. */
export interface Circumstances {
  /** Whether this node is still learning which of its clients have left during a pause. */
  readonly isResuming: boolean;
  /** Whether the write has been held up for long since it left the node of its client. */
  readonly isHeldUp: boolean;
  /** The latest time among the values that it would overwrite, or UNKNOWN_TIME. */
  readonly overwrittenTime: HybridTime;
}

/** Stands for the time of a value that cannot be compared with a cutoff. */
export const UNKNOWN_TIME = Number.POSITIVE_INFINITY;

/**
 * `wait`: the write goes on when it is known whether its client has left. The write of a peer is
 * refused for that, and the peer sends it again with what it knows by then.
 */
export type Ruling = 'run' | 'wait' | 'drop';

export function judgeWrite(
  { cutoff, kind }: Issuer,
  { isHeldUp, isResuming, overwrittenTime }: Circumstances,
): Ruling {
  if (kind === 'background') return 'run';
  if (cutoff !== undefined) return overwrittenTime > cutoff ? 'drop' : 'run';
  return (kind === 'client' ? isResuming : isHeldUp) ? 'wait' : 'run';
}

/** What a node knows at the moment when it gives a client its cutoff. */
export interface Moment {
  readonly ownWallMs: number;
  readonly clusterMs: number;
  /** How long ago the pause began, if the node is resuming from a pause. */
  readonly pausedMs: number | undefined;
}

/** The moment at which a client is seen to have ended its connection. */
export interface ConnectionEnd extends Moment {
  /** How long the client has waited for a reply; 0 if it expects none. */
  readonly waitedMs: number;
  /** Whether some of its commands have started without a cutoff, and have not finished. */
  readonly hasRunningCommands?: boolean;
}

/** Returns the cutoff of a client, or undefined if it cannot have timed out. */
export function findCutoff(end: ConnectionEnd): HybridTime | undefined {
  const { hasRunningCommands, pausedMs, waitedMs } = end;
  // This is the clock of hybrid time, unless that is ahead and would hide the newer values.
  const wallMs = Math.min(limitLag(end.ownWallMs, end.clusterMs), end.clusterMs);
  const agesMs: number[] = [];
  const inFlightMs = hasRunningCommands ? OWN_IN_FLIGHT_MS : IN_FLIGHT_MS;
  if (pausedMs !== undefined) agesMs.push(pausedMs - inFlightMs);
  if (waitedMs >= CLIENT_PATIENCE_MS) agesMs.push(waitedMs - CLIENT_PATIENCE_MS + CLOCK_ERROR_MS);
  return agesMs.length === 0 ? undefined : fromMillis(Math.max(1, wallMs - Math.max(...agesMs)));
}

/**
 * Returns the cutoff of the commands that have waited on an open connection, if the node is
 * resuming from a long pause. It is later than the cutoff of an ended connection. So if a client
 * has reconnected during the pause, its new writes count as newer even when they are backdated.
 */
export function findOpenCutoff(moment: Moment): HybridTime | undefined {
  const { pausedMs = 0 } = moment;
  if (pausedMs <= LONG_PAUSE_MS) return undefined;
  return findCutoff({ ...moment, waitedMs: pausedMs, pausedMs: undefined });
}

/** The error of a write that is dropped. */
export const STALE_WRITE = new KvorumError(
  'STALE_WRITE',
  'the client may have timed out while the write was held up, and its key may have a newer value',
  'The key was not written. Send the write again if it is still valid.',
);
