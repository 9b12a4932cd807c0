// The guard for abandoned writes. A client that times out may write a newer value through another
// node, while its first write still waits somewhere. That write must not overwrite the newer value.
//
// A client that times out closes its connection, but so does a client that has merely sent its last
// command. So the end of a connection drops nothing. If it comes after a pause of the node or after
// a long wait, the client gets a _cutoff_: the time from which it may have written elsewhere. Its
// writes carry the cutoff, and are dropped only where they meet a value with a later time
// (replication/replica/stale-writes.ts).
//
// Every write names its _issuer_. judgeWrite() is called wherever a write gets its time or its log
// position, or leaves its node.

import { KvorumError } from '../../base/errors.ts';
import { fromMillis, type HybridTime, limitLag } from '../causality/hybrid-clock.ts';

/** A client that has waited this long may have given up. The manual advises 1 s or more. */
export const CLIENT_PATIENCE_MS = 900;

/** The writes that are under way when a pause begins get their times within this period. */
const IN_FLIGHT_MS = 50;
/** The clock that dates a newer value may be this far behind. */
const CLOCK_ERROR_MS = 100;

/** From this release on, a forwarded write can carry a cutoff, and LATE_WRITE is known. */
export const CUTOFF_RELEASE = 6;

/** See ClusterView. */
export interface Releases {
  hasRelease(release: number): boolean;
}

export interface Issuer {
  /**
   * `client`: a client of this node. `peer`: another node, which alone knows whether its client
   * still waits. `background`: work that has no client, or that yields to newer values by itself.
   */
  readonly kind: 'client' | 'peer' | 'background';
  /** Set once the client may have given up. Read it after each wait. */
  readonly cutoff: HybridTime | undefined;
}

/** A client that cannot leave, or whose request writes nothing. */
export const WAITING_CLIENT: Issuer = { kind: 'client', cutoff: undefined };
export const PEER: Issuer = { kind: 'peer', cutoff: undefined };
export const BACKGROUND: Issuer = { kind: 'background', cutoff: undefined };

export function peerWith(cutoff: HybridTime | undefined): Issuer {
  return cutoff === undefined ? PEER : { kind: 'peer', cutoff };
}

/** What the place that asks knows about a write. */
export interface Circumstances {
  /** Whether this node is still learning which of its clients have left during a pause. */
  readonly isResuming?: boolean;
  /** Whether the write has been held up for long since it left the node of its client. */
  readonly isHeldUp?: boolean;
  /** The latest time among the values that it would overwrite, or UNKNOWN_TIME. */
  readonly overwrittenTime?: HybridTime | undefined;
}

/** Stands for the time of a value that cannot be compared with a cutoff. */
export const UNKNOWN_TIME = Number.POSITIVE_INFINITY;

/**
 * `wait`: the write goes on when it is known whether its client has left. The write of a peer is
 * refused for that, and the peer sends it again with what it knows by then.
 */
export function judgeWrite(
  { cutoff, kind }: Issuer,
  { isHeldUp = false, isResuming = false, overwrittenTime = 0 }: Circumstances,
): 'run' | 'wait' | 'drop' {
  if (kind === 'background') return 'run';
  if (cutoff !== undefined) return overwrittenTime > cutoff ? 'drop' : 'run';
  return (kind === 'client' ? isResuming : isHeldUp) ? 'wait' : 'run';
}

/**
 * Judges a write that is about to leave its node. A receiver that cannot read the cutoff could
 * overwrite any value.
 */
export function judgeDeparture(issuer: Issuer, isResuming: boolean, view: Releases) {
  const isBlind = issuer.cutoff !== undefined && !view.hasRelease(CUTOFF_RELEASE);
  return judgeWrite(issuer, { isResuming, overwrittenTime: isBlind ? UNKNOWN_TIME : undefined });
}

/** The moment at which a client is seen to have ended its connection. */
export interface ConnectionEnd {
  readonly ownWallMs: number;
  readonly clusterMs: number;
  /** How long the client has waited for a reply; 0 if it expects none. */
  readonly waitedMs: number;
  /** How long ago the pause began, if the node is resuming from a pause. */
  readonly pausedMs: number | undefined;
}

/** Returns the cutoff of a client, or undefined if it cannot have timed out. */
export function findCutoff(end: ConnectionEnd): HybridTime | undefined {
  const { pausedMs, waitedMs } = end;
  // This is the clock of hybrid time, unless that is ahead and would hide the newer values.
  const wallMs = Math.min(limitLag(end.ownWallMs, end.clusterMs), end.clusterMs);
  const agesMs: number[] = [];
  if (pausedMs !== undefined) agesMs.push(pausedMs - IN_FLIGHT_MS);
  if (waitedMs >= CLIENT_PATIENCE_MS) agesMs.push(waitedMs - CLIENT_PATIENCE_MS + CLOCK_ERROR_MS);
  return agesMs.length === 0 ? undefined : fromMillis(Math.max(1, wallMs - Math.max(...agesMs)));
}

/** The error of a write that is dropped. */
export const STALE_WRITE = new KvorumError(
  'STALE_WRITE',
  'the connection has ended while the write was held up, and its key may have a newer value',
  'The key was not written. Send the write again if it is still valid.',
);
