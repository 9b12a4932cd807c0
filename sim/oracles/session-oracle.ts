// Oracle O7 (session): a client that sends the context of the versions it has seen receives those
// versions or newer versions from any node (monotonic reads), including its own writes (read your
// writes).

import { covers, descends } from '../../src/dynamo/causality/version-vector.ts';
import { SIBLINGS } from '../cluster/cluster.ts';
import type { History, SessionRead, WriteRecord } from './history.ts';

export function findSessionViolations(history: History): string[] {
  const { sessionReads, writes } = history;
  const mayBeGone = (write: WriteRecord) => history.mayBeFlushed(write);
  return sessionReads.flatMap((read) => [
    ...nonMonotonicReads(read),
    ...(read.keyspace === SIBLINGS ? ownWritesMissing(read, writes, mayBeGone) : []),
  ]);
}

function nonMonotonicReads({ keyspace, key, known, context, values }: SessionRead): string[] {
  if (descends(context, known)) return [];
  return [`session: ${keyspace}/${key} = [${values}] is older than what its reader had seen`];
}

/**
 * Finds the session's own writes that a read did not return. A context may cover writes whose
 * values are not returned, so this checks the values: a write may be missing only if a later write
 * had seen it.
 */
function ownWritesMissing(
  read: SessionRead,
  writes: readonly WriteRecord[],
  mayBeGone: (write: WriteRecord) => boolean,
): string[] {
  const { keyspace, key, values, written } = read;
  return written
    .filter((write) => {
      const { value, dot } = write;
      if (value === undefined || dot === undefined || values.includes(value)) return false;
      if (mayBeGone(write)) return false;
      const successors = writes.filter((other) => other.seen && covers(other.seen, dot));
      return successors.every(
        (successor) => successor.key !== key || successor.outcome === 'not-applied',
      );
    })
    .map(
      ({ value }) =>
        `session: ${keyspace}/${key} = [${values}] is missing the reader's own write ` + `${value}`,
    );
}
