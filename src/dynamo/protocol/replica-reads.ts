// The interface through which a server reads collections without their leader
// (leader/replica-reads/). The server runs the ordinary handlers on a view of unconfirmed copies,
// and sends their replies only when a majority has confirmed these copies.

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { KeyView } from './execution.ts';

/** Pauses the attempts that keep failing. An id is a hash of what they have in common. */
export interface Backoff {
  /** These two fields spare callers the ids for noteSuccess() and for isPaused(). */
  readonly isEmpty: boolean;
  readonly mayHavePause: boolean;
  isPaused(id: number): boolean;
  /** `sinceMs` is the monotonic time at which the attempt began. */
  noteFailure(id: number, sinceMs: number): void;
  noteSuccess(id: number): void;
}

export interface ReplicaReads {
  /** The strings that change too often to be read together with other keys without the leader. */
  readonly busyKeys: Backoff;
  /** Whether reserveRoom() would have to wait. */
  readonly isRoomFull: boolean;
  /** Waits for the memory of a large read. Resolves with the function that releases it. */
  reserveRoom(bytes: number): Promise<() => void>;
  /**
   * Whether an attempt without the leader is promising. `readId` is a hash of the name and the key
   * of a command.
   */
  mayTry(keyspace: KeyspaceNumber, readId: number): boolean;
  /** Returns a view for reads that have all arrived before this call. */
  openView(keyspace: KeyspaceNumber): ReplicaView;
}

/** The encoded replies that belong to the version of a read's collection, by their commands. */
export interface KeptReplies {
  /** Only a hot collection has such replies. */
  readonly isHot: boolean;
  readonly hasRoomForReply: boolean;
  find(name: string): Buffer | undefined;
  /** The reply is kept if the look is confirmed. */
  offer(name: string, bytes: Uint8Array): void;
}

/**
 * The reads of a _look_ run one after the other without a pause, so they see a single instant:
 *
 *   beginLook() ─► for each read: beginRead(), its handler, endRead() ─► finishLook()
 */
export interface ReplicaView {
  /** The key of the current read. */
  readonly keys: KeyView;
  readonly provenParts: KeptReplies;
  /** The number of reads at the front of the last look whose replies may be sent. */
  readonly confirmedCount: number;
  /** Whether the other reads must go to the leader. Otherwise they need a further look. */
  readonly needsLeader: boolean;
  beginLook(): void;
  /** Begins a read of one key. If this returns false, skip the handler and endRead(). */
  beginRead(key: Buffer, readId: number): boolean;
  /** `replyBytes` is undefined if the handler has been interrupted. */
  endRead(replyBytes: number | undefined): void;
  /**
   * Confirms the copies, or loads those that were missing. `isShared` means that reads outside this
   * view belong to the same instant. `onFinished` may be called at once.
   */
  finishLook(isShared: boolean, onFinished: () => void): void;
}
