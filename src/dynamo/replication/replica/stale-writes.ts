// Applies the cutoff of a client that may have given up (protocol/write-guard.ts) at the moment
// when its write gets a time, on a coordinator and on a leader alike.
//
// A write that meets no newer value is _backdated_: it gets a time before the cutoff. That has two
// effects. It loses to a newer value that this node has not seen yet. And the client's later writes
// do not take it for a newer value.

import type { EditName } from '../../../parts/datatypes/strings/edit.ts';
import { fromMillis, type HybridTime } from '../../causality/hybrid-clock.ts';
import type { StoredObject } from '../../causality/stored-object.ts';
import type { Keyspace } from '../../protocol/keyspace.ts';
import type { Change, WriteRequest } from '../../protocol/request.ts';
import { type Issuer, judgeWrite, STALE_WRITE, UNKNOWN_TIME } from '../../protocol/write-guard.ts';
import type { Author } from './next-object.ts';

/** Each write of a key follows its predecessor, so this is room for 800,000 of them. */
const BACKDATING = fromMillis(400);

const ADDING_EDITS: readonly EditName[] = ['add', 'add-float', 'append'];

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
}

export class StaleWrites {
  /** Number of writes that were dropped. */
  count = 0;

  /** Returns the author that dates the write. Throws STALE_WRITE. */
  admit(write: GuardedWrite, author: Author): Author {
    const { issuer, keyspace, known, purgedTime } = write;
    const { cutoff } = issuer;
    if (cutoff === undefined) return author;
    const latestTime = latestTimeOf(write);
    const overwrittenTime = mayOverwrite(write) ? latestTime : undefined;
    if (judgeWrite(issuer, { overwrittenTime }) === 'drop') {
      this.count += 1;
      throw STALE_WRITE;
    }
    if (latestTime > cutoff || keyspace.isLinearizable) return author;
    // nextObject() raises a time until it follows the siblings, but purged writes have none.
    const time = Math.max(cutoff - BACKDATING, known.siblings.length === 0 ? purgedTime + 1 : 0);
    return {
      nextDot: () => author.nextDot(),
      nextTime() {
        // The clock must advance in either case, so that it is not behind the new version.
        author.nextTime();
        return time;
      },
    };
  }
}

function latestTimeOf({ afterTime = 0, keyspace, known }: GuardedWrite): HybridTime {
  // The times of a linearizable keyspace are log positions.
  if (keyspace.isLinearizable && known.siblings.length > 0) return UNKNOWN_TIME;
  return known.siblings.reduce((latest, { time }) => Math.max(latest, time), afterTime);
}

function mayOverwrite({ keyspace, onlyAdds, request }: GuardedWrite): boolean {
  // Such a write leaves the values that its client has not read as siblings.
  if (keyspace.conflictRule !== 'latest' && request.context !== undefined) return false;
  return !onlyAdds && !isAddingEdit(request.change);
}

function isAddingEdit(change: Change): boolean {
  return change.kind === 'edit' && ADDING_EDITS.includes(change.name);
}
