// Applies the guard for abandoned writes (protocol/write-guard.ts) on this node. It alone gathers
// the circumstances of a write. The replica asks it before each write of a client, and a leader
// when a write gets its position.
//
// A write that meets no newer value is _backdated_: it gets a time before the cutoff. That has two
// effects. It loses to a newer value that this node has not seen yet. And the client's later writes
// do not take it for a newer value.
//
// A delete is a newer value too, even after the purge of its tombstone (erased-keys.ts).

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { SlotSet } from '../../../base/slot-set.ts';
import type { PauseDetector } from '../../admission/pause-detector.ts';
import type { Dot } from '../../causality/dot.ts';
import { fromMillis, type HybridTime } from '../../causality/hybrid-clock.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import { isAddition } from '../../objects/change.ts';
import type { Author } from '../../objects/next-object.ts';
import type { KeyAt } from '../../protocol/addressing.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import { isPage } from '../../protocol/page-keys.ts';
import type { WriteRequest } from '../../protocol/request.ts';
import {
  CLIENT_PATIENCE_MS,
  type Issuer,
  judgeWrite,
  type Ruling,
  STALE_WRITE,
  UNKNOWN_TIME,
} from '../../protocol/write-guard.ts';
import { ErasedKeys } from './erased-keys.ts';
import type { ReplicaContext } from './replica-context.ts';

/** Each write of a key follows its predecessor, so this is room for 800,000 of them. */
const BACKDATING = fromMillis(400);

/** The versions of a linearizable keyspace have positions in place of times. */
interface PositionTimes {
  /** Returns undefined for a write from before this node has started or has got its slot. */
  timeOf(position: number): HybridTime | undefined;
}

export interface GuardedWrite {
  readonly keyspace: Keyspace;
  readonly request: WriteRequest;
  readonly issuer: Issuer;
  /** The object that the write is about to change. */
  readonly known: StoredObject;
  /** Whether its command only adds to the value, as a push does. */
  readonly onlyAdds?: boolean;
  /** See NextObjectOptions. */
  readonly afterTime?: HybridTime | undefined;
  /** The result of erasedTimeOf() on a primary of the key. */
  readonly erasedTime: HybridTime;
  /** Absent outside the log. nextDotAt() returns the dot of a write that counts as made then. */
  readonly positions?: PositionTimes & { nextDotAt(time: HybridTime): Dot };
}

export class StaleWriteGuard {
  /** Number of writes that were dropped. */
  dropCount = 0;
  readonly #context: ReplicaContext;
  readonly #pauses: PauseDetector;
  readonly #erased: ErasedKeys;
  /** The latest time of any write before this process started. */
  readonly #startTime: HybridTime;

  constructor(context: ReplicaContext, pauses: PauseDetector) {
    this.#context = context;
    this.#pauses = pauses;
    this.#erased = new ErasedKeys(context.digestSeed);
    this.#startTime = context.engine.newestTime();
    context.rebuild.onInSync = (keyspace, slots) => this.noteUnseenDeletes(keyspace, slots);
  }

  /**
   * Whether a write on its way must wait until the node of its client knows that the client has not
   * left. `delayMs` is how long it has been held up since it left that node, apart from pauses.
   */
  mustWait(issuer: Issuer, delayMs: number): boolean {
    return this.#judge(issuer, delayMs, 0) === 'wait';
  }

  /** Returns a promise while a write must wait on this node. A peer's write waits on that peer. */
  whenResumed(issuer: Issuer): Promise<void> | undefined {
    const isWaiting = issuer.kind === 'client' && this.mustWait(issuer, 0);
    return isWaiting ? this.#pauses.resumption : undefined;
  }

  /** Judges a change that cannot compare a cutoff with its values: a batched put, or a flush. */
  judgeBlind(issuer: Issuer): Ruling {
    return this.#judge(issuer, 0, UNKNOWN_TIME);
  }

  /** Returns the author that dates a write, at the moment when it runs. Throws STALE_WRITE. */
  admit(write: GuardedWrite, author: Author): Author {
    const { issuer, keyspace, known, positions } = write;
    const { cutoff } = issuer;
    if (cutoff === undefined) return author;
    const erasedTime = known.siblings.length === 0 ? write.erasedTime : 0;
    const latestTime = Math.max(latestTimeOf(write) ?? write.erasedTime, erasedTime);
    if (this.#judge(issuer, 0, mayOverwrite(write) ? latestTime : 0) === 'drop') {
      this.dropCount += 1;
      throw STALE_WRITE;
    }
    if (latestTime > cutoff) return author;
    if (keyspace.isLinearizable) {
      const nextDot = () => positions?.nextDotAt(cutoff) ?? author.nextDot();
      return { nextDot, nextTime: () => author.nextTime() };
    }
    // nextObject() raises a time until it follows the siblings, but erased writes have none.
    const time = Math.max(cutoff - BACKDATING, erasedTime + 1);
    return {
      purgedTime: time - 1,
      nextDot: () => author.nextDot(),
      nextTime() {
        // The clock must advance in either case, so that it is not behind the new version.
        author.nextTime();
        return time;
      },
    };
  }

  /**
   * Returns an upper bound for the times of the writes that an absent key has had. In a
   * linearizable keyspace, it also bounds the writes of any key whose positions have no time.
   */
  erasedTimeOf(keyspace: Keyspace, at: KeyAt, positions?: PositionTimes): HybridTime {
    const { rebuild, view, watermarks } = this.#context;
    const isReplica = view.replicas(keyspace, at.slot).includes(view.self);
    if (!isReplica || rebuild.isRebuilding(at)) return fromMillis(view.wallMs());
    const mayHaveForgotten = keyspace.isLinearizable || watermarks.coveredTime(at) > 0;
    const beforeStart = mayHaveForgotten ? this.#startTime : 0;
    const recorded = toTime(this.#erased.lastTimeOf(keyspace, at), { keyspace, positions });
    return Math.max(beforeStart, this.#erased.unseenUntil(at), recorded ?? 0);
  }

  /** Call this when the copy `object` has been erased. */
  noteErased(at: KeyAt, { siblings }: StoredObject): void {
    if (siblings.length === 0 || isPage(at)) return;
    const time = Math.max(...siblings.map((sibling) => sibling.time));
    this.#erased.record(this.#context.view.keyspace(at.keyspace), at, time);
  }

  /** Call this if any key of the slots may have been deleted so far without leaving a trace. */
  noteUnseenDeletes(keyspace: KeyspaceNumber, slots: SlotSet): void {
    this.#erased.recordUnseen(keyspace, slots, fromMillis(this.#context.view.wallMs()));
  }

  #judge(issuer: Issuer, delayMs: number, overwrittenTime: HybridTime): Ruling {
    const pauses = this.#pauses;
    const isResuming = issuer.kind === 'client' && pauses.resumption !== undefined;
    const isHeldUp =
      issuer.kind === 'peer' &&
      (delayMs >= CLIENT_PATIENCE_MS || pauses.hasPausedSince(issuer.departedMs));
    return judgeWrite(issuer, { isHeldUp, isResuming, overwrittenTime });
  }
}

function latestTimeOf(write: GuardedWrite): HybridTime | undefined {
  const { afterTime = 0, known } = write;
  const latest = known.siblings.reduce((max, { time }) => Math.max(max, time), afterTime);
  return toTime(latest, write);
}

/** Converts the time of a sibling, which is a position in a linearizable keyspace. */
function toTime(
  time: number,
  { keyspace, positions }: { keyspace: Keyspace; positions?: PositionTimes | undefined },
): HybridTime | undefined {
  if (time === 0 || !keyspace.isLinearizable) return time;
  return positions === undefined ? UNKNOWN_TIME : positions.timeOf(time);
}

function mayOverwrite({ keyspace, onlyAdds, request }: GuardedWrite): boolean {
  // Such a write leaves the values that its client has not read as siblings.
  if (keyspace.conflictRule !== 'latest' && request.context !== undefined) return false;
  return !onlyAdds && !isAddition(request);
}
