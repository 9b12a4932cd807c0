// Applies the cutoff of a client that may have given up (protocol/write-guard.ts) at the moment
// when its write gets a time, on a coordinator and on a leader alike.
//
// A write that meets no newer value is _backdated_: it gets a time before the cutoff. That has two
// effects. It loses to a newer value that this node has not seen yet. And the client's later writes
// do not take it for a newer value.

import type { Dot } from '../../causality/dot.ts';
import { fromMillis, type HybridTime } from '../../causality/hybrid-clock.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { WriteRequest } from '../../protocol/request.ts';
import { type Issuer, judgeWrite, STALE_WRITE, UNKNOWN_TIME } from '../../protocol/write-guard.ts';
import { isAddition } from './change.ts';
import type { Author } from './next-object.ts';

/** Each write of a key follows its predecessor, so this is room for 800,000 of them. */
const BACKDATING = fromMillis(400);
/** The room for the backdated writes of a key that must follow a purge: 20,000 writes. */
const AFTER_PURGE = fromMillis(10);
const PURGE_TIMES_MAX = 64;

/** The versions of a linearizable keyspace have positions in place of times. */
export interface PositionTimes {
  timeOf(position: number): HybridTime;
  /** Returns the dot of a write that counts as made at this time. */
  nextDotAt(time: HybridTime): Dot;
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
  readonly purgedTime: HybridTime;
  /** Absent outside the log. */
  readonly positions?: PositionTimes;
}

export class StaleWrites {
  /** Number of writes that were dropped. */
  count = 0;
  /** The times of the latest purges that have kept a write from being dated before its cutoff. */
  readonly #purgeTimes: HybridTime[] = [];

  /** Returns the author that dates the write. Throws STALE_WRITE. */
  admit(write: GuardedWrite, author: Author): Author {
    const { issuer, keyspace, positions } = write;
    const { cutoff } = issuer;
    if (cutoff === undefined) return author;
    const latestTime = this.#latestTimeOf(write);
    const overwrittenTime = mayOverwrite(write) ? latestTime : undefined;
    if (judgeWrite(issuer, { overwrittenTime }) === 'drop') {
      this.count += 1;
      throw STALE_WRITE;
    }
    if (latestTime > cutoff) return author;
    if (keyspace.isLinearizable) {
      const nextDot = () => positions?.nextDotAt(cutoff) ?? author.nextDot();
      return { nextDot, nextTime: () => author.nextTime() };
    }
    const time = this.#backdate(write, cutoff);
    return {
      nextDot: () => author.nextDot(),
      nextTime() {
        // The clock must advance in either case, so that it is not behind the new version.
        author.nextTime();
        return time;
      },
    };
  }

  /** nextObject() raises a time until it follows the siblings, but purged writes have none. */
  #backdate({ known, purgedTime }: GuardedWrite, cutoff: HybridTime): HybridTime {
    if (known.siblings.length > 0) return cutoff - BACKDATING;
    if (purgedTime + AFTER_PURGE > cutoff && !this.#purgeTimes.includes(purgedTime)) {
      if (this.#purgeTimes.push(purgedTime) > PURGE_TIMES_MAX) this.#purgeTimes.shift();
    }
    return Math.max(cutoff - BACKDATING, purgedTime + 1);
  }

  #latestTimeOf(write: GuardedWrite): HybridTime {
    const { afterTime = 0, keyspace, known, positions, purgedTime } = write;
    const latest = known.siblings.reduce((max, { time }) => Math.max(max, time), afterTime);
    if (latest === 0) return 0;
    if (keyspace.isLinearizable) return positions?.timeOf(latest) ?? UNKNOWN_TIME;
    // A time just after a purge is no evidence, because a backdated write can get no earlier time.
    const isJustAfter = (time: HybridTime) => latest > time && latest <= time + AFTER_PURGE;
    return isJustAfter(purgedTime) || this.#purgeTimes.some(isJustAfter) ? 0 : latest;
  }
}

function mayOverwrite({ keyspace, onlyAdds, request }: GuardedWrite): boolean {
  // Such a write leaves the values that its client has not read as siblings.
  if (keyspace.conflictRule !== 'latest' && request.context !== undefined) return false;
  return !onlyAdds && !isAddition(request);
}
