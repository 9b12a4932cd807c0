// What a view (confirmed-view.ts) needs from the local replica and from remote replicas.

import type { Meters } from '../../../dynamo/admission/request-meter.ts';
import type { PlainObject } from '../../../dynamo/causality/plain-object.ts';
import type { FastPath } from '../../../dynamo/replication/fast-path/fast-path.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { KeySpan } from '../../../parts/storage/engine.ts';
import type { ReadBackoff } from './read-backoff.ts';

export interface ViewDependencies {
  readonly context: ReplicationContext;
  readonly plain: FastPath;
  readonly meters: Meters;
  readonly backoff: ReadBackoff;
}

/** A read that needs more bytes than this goes to the leader, which runs it in time slices. */
export const READ_BYTES_MAX = 64 * 1024;

/** `pending`: the copy must be loaded first. `unusable`: only the leader can read the key. */
export type Lookup = 'found' | 'absent' | 'pending' | 'unusable';

/** Counts the open requests of a look. Reads are named by their indexes in the look. */
export interface LookProgress {
  /** The earliest expiry of the values and fields that the look has read, or 0. */
  readonly expiresAt: number;
  beginRequest(): void;
  endRequest(): void;
  /** Reports that the read needs the leader. */
  refuse(index: number): void;
  /** Reports that the read has used an outdated copy, and that the next look has a newer copy. */
  repeat(index: number): void;
}

export interface LookSource {
  /** Looks up an object for a read. `copy` is valid until the next call. */
  find(key: KeySpan, index: number, copy: PlainObject): Lookup;
  /** Loads the pending copies of this look, or waits for their loads. */
  load(): void;
  /** Has a majority confirm the copies of this look, and the absence of the absent objects. */
  confirmAll(): void;
  /** Ends a look, whether or not it has started any requests. */
  endLook(): void;
}
