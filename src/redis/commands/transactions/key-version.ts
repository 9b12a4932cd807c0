// Detects whether a key has changed between two reads, for WATCH.

import { descends, type VersionVector } from '../../../dynamo/causality/version-vector.ts';
import type { Keyspace } from '../../../dynamo/protocol/keyspace.ts';
import type { GetOutcome, NoResponse } from '../../../dynamo/protocol/request.ts';
import { decodeEnvelope, isPagedString, typeOfValue } from '../../../parts/datatypes/envelope.ts';
import { decodeHead } from '../../../parts/datatypes/head.ts';
import { versionOfEntries } from '../../../parts/datatypes/streams/streams.ts';

export type KnownOutcome = Exclude<GetOutcome, NoResponse>;

/** The state in which a read found a key. */
export interface KeyVersion {
  readonly key: Buffer;
  /** See versionOf(). */
  readonly version: string;
  readonly context: VersionVector;
}

/** A longer value cannot be a counter. */
const DIGITS_MAX = 40;

/**
 * Returns a string that identifies the values of a key by their dots. A counter may keep its dot
 * when another node's increments or expiry arrive, so these are part of the version too.
 */
export function versionOf(read: KnownOutcome): string {
  if (read.kind === 'missing') return '';
  const versions = read.values.map((live) => {
    const { dot, value, expiresAt } = live;
    const digits = value.length > DIGITS_MAX || isPagedString(live) ? '' : value.toString('latin1');
    return `${dot.actor}:${dot.counter}:${expiresAt}:${digits}`;
  });
  return versions.join();
}

/**
 * Whether a key has the values that were read earlier. A merged value has the dot of only one of
 * its writes, so in a keyspace that merges values the contexts are compared instead.
 */
function hasSameValues(keyspace: Keyspace, earlier: KeyVersion, read: KnownOutcome) {
  const mergesValues = keyspace.merge !== undefined || keyspace.isActiveActive;
  if (!mergesValues) return versionOf(read) === earlier.version;
  if (read.kind === 'missing') return earlier.version === '';
  return descends(earlier.context, read.context);
}

/** Returns the version that WATCH records. As in Redis, it ignores the groups of a stream. */
export function watchedVersionOf(read: KnownOutcome): string {
  return streamVersionOf(read) ?? versionOf(read);
}

function streamVersionOf(read: KnownOutcome): string | undefined {
  const live = read.kind === 'found' && read.values.length === 1 ? read.values[0] : undefined;
  if (live === undefined || typeOfValue(live) !== 'stream') return undefined;
  const { id, head } = decodeEnvelope(live.value);
  return `stream ${id}:${live.expiresAt}:${versionOfEntries(decodeHead(head))}`;
}

/**
 * Whether a key has the version that WATCH has recorded. Unlike hasSameValues(), it notices a value
 * that was created and deleted in between.
 */
export function isUntouched(keyspace: Keyspace, earlier: KeyVersion, read: KnownOutcome): boolean {
  const stream = streamVersionOf(read);
  if (stream !== undefined) return stream === earlier.version;
  if (!hasSameValues(keyspace, earlier, read)) return false;
  return read.kind === 'found' || descends(earlier.context, read.context);
}
