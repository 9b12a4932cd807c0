// The rules that keep a key expired once a client has seen it so. Two things could bring it back.
//
// A node whose time lags. So every frame carries the cluster time of its sender, and no receiver
// stays behind it (node/time/cluster-time.ts). A reader reports an expiry only if it had passed
// before the reader asked the replicas, which a majority then knows. It reports a value only if
// that is still live after the responses, one of which came from that majority.
//
// A leader that has found the key live, and is about to extend its life. So its check leaves an
// _expiry mark_ on a majority, and a reader that meets such a mark on an expired key asks the
// leader. If the reader came first, the check tells the leader that the time has passed.
//
//   reader   ──────────── finds the key expired ──► a replica has a mark ──► asks the leader
//   leader   finds it live ──► check, which marks ──► expired meanwhile? ──► runs again, or logs

import { hasExpired } from '../../base/expiry.ts';
import { hasOnlyExpiredFields } from '../../parts/datatypes/envelope.ts';
import type { StoredObject } from '../causality/stored-object.ts';

/**
 * How long an expiry mark lasts, and how long before its expiry a key gets one. That covers a
 * request timeout for the batch, another for its entry, and a lag between the times of two nodes.
 */
export const EXPIRY_MARK_MS = 12_000;

/** The cluster times around a read, and what its replicas have reported. */
export interface ReadInterval {
  /** A time before the read asked any replica, including the local replica. */
  readonly askedMs: number;
  /** A time after the last response. */
  readonly answeredMs: number;
  /** Whether a replica has an expiry mark for the key. */
  readonly hasExpiryMark: boolean;
}

export type ExpiryVerdict = 'live' | 'expired' | 'read-again' | 'ask-leader';

/** Decides what a read without the leader may say about a value with this expiry time. */
export function judgeExpiry(expiresAt: number, read: ReadInterval): ExpiryVerdict {
  if (!hasExpired(expiresAt, read.answeredMs)) return 'live';
  if (read.hasExpiryMark && mayBeExtended(expiresAt, read.answeredMs)) return 'ask-leader';
  return hasExpired(expiresAt, read.askedMs) ? 'expired' : 'read-again';
}

/** Applies judgeExpiry() to all siblings. `decided`: they are as they appear at `answeredMs`. */
export function judgeObject(
  { siblings }: StoredObject,
  read: ReadInterval,
): 'decided' | 'read-again' | 'ask-leader' {
  for (const sibling of siblings) {
    const verdict = judgeExpiry(sibling.expiresAt, read);
    if (verdict === 'read-again' || verdict === 'ask-leader') return verdict;
    // The fields of a hash get no marks, because they expire through the log.
    if (verdict === 'live' && hasOnlyExpiredFields(sibling, read.answeredMs)) return 'ask-leader';
  }
  return 'decided';
}

/** Returns the earlier of two expiry times, where 0 means no expiry. */
export function earlierExpiry(one: number, other: number): number {
  return one === 0 || hasExpired(other, one) ? other : one;
}

/** Whether a confirmed read may return a value that it has found live. */
export function isStillLive(expiresAt: number, answeredMs: number): boolean {
  // The other fields only distinguish the verdicts on which such a read falls back.
  return judgeExpiry(expiresAt, { askedMs: 0, answeredMs, hasExpiryMark: false }) === 'live';
}

/** Whether a value that has expired could have been live when a current mark was made. */
export function mayBeExtended(expiresAt: number, nowMs: number): boolean {
  return expiresBetween(expiresAt, nowMs - EXPIRY_MARK_MS, nowMs);
}

/** Whether a live value may expire while a request that has seen it is under way. */
export function expiresSoon(expiresAt: number, nowMs: number): boolean {
  return expiresBetween(expiresAt, nowMs, nowMs + EXPIRY_MARK_MS);
}

/**
 * Whether a member marks a key in a check. `expiresAt` is that of the leader's version. It is
 * undefined if the member has another version, and so cannot know it.
 */
export function needsExpiryMark(expiresAt: number | undefined, nowMs: number): boolean {
  return expiresAt === undefined || expiresSoon(expiresAt, nowMs);
}

/** The cluster times of a leader's batch. */
export interface CheckedRun {
  /** The time at which the commands have run. */
  readonly runMs: number;
  /** The time at which the last check of the batch began, which a majority knows. */
  readonly announcedMs: number;
  /** The time at which the check of this key ended. Its marks protect a later expiry. */
  readonly markedMs: number;
}

/** Decides whether a leader may use a run that has read a value with this expiry time. */
export function judgeRun(
  expiresAt: number,
  { announcedMs, markedMs, runMs }: CheckedRun,
): 'valid' | 'run-again' | 'check-again' {
  if (expiresBetween(expiresAt, runMs, markedMs)) return 'run-again';
  return expiresBetween(expiresAt, announcedMs, runMs) ? 'check-again' : 'valid';
}

/**
 * A follower that accepts an offered entry cannot let the leader run again, so it applies the rule
 * of judgeRun() itself. `expiresAt` is that of a value which the run has found live.
 */
export function mayConfirmRun(expiresAt: number, markedMs: number): boolean {
  return !hasExpired(expiresAt, markedMs);
}

function expiresBetween(expiresAt: number, fromMs: number, untilMs: number): boolean {
  return hasExpired(expiresAt, untilMs) && !hasExpired(expiresAt, fromMs);
}
