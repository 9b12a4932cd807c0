// Judges a run of the model by docs/concepts/guarantees.md. Every run gets the same three checks:
//
//   the history is linearizable   So no value is invented, a read sees every acknowledged write,
//                                 and a time to live lasts as long as it says.
//   the replicas converge         They have the same value once they have exchanged their copies.
//   no write is lost              A read of that value can end the history.
//
// An exception never exempts a run. It weakens the first check for the commands that it names.
// Before these checks comes that of the holders of leases (lease-oracle.ts).

import { findAnomaly, type KeyOperation } from '../../../test/support/key-races/key-history.ts';

/** The faults after which a history need not be linearizable, with the words of edge-cases.md. */
export const EXCEPTIONS = {
  /**
   * One peer outranks a put, and the other accepts it, but its verdict is lost or overdue. The put
   * is in the history twice.
   */
  'missed acceptance': "A racing `SET` can take effect twice if a primary's answer is lost",
  /**
   * A put times out, and a command that writes nothing takes its value, and replies before any peer
   * has accepted it. That reply must follow from the put, and the rest must be linearizable.
   */
  'abandoned put': 'One read can see a `SET` and the next miss it, if it is `INDETERMINATE`',
} as const;

export type Exception = keyof typeof EXCEPTIONS;

export interface ObservedOperation extends KeyOperation {
  /** Whether the command is a put with a missed acceptance. */
  readonly hasMissedAcceptance?: boolean | undefined;
  /** The abandoned puts that the command has taken, and that no peer had at its reply. */
  readonly abandonedPuts?: readonly KeyOperation[];
}

export interface Observations {
  readonly operations: readonly ObservedOperation[];
  /** A read of each replica after all commands, and after the replicas have been repaired. */
  readonly finalReads: readonly KeyOperation[];
  /** The first report of lease-oracle.ts, which no exception excuses. */
  readonly wrongHolder?: string | undefined;
}

/** Returns undefined if the guarantees hold, and otherwise a report. */
export function findViolation(
  { finalReads, operations, wrongHolder }: Observations,
  exceptions: readonly Exception[],
): string | undefined {
  if (wrongHolder !== undefined) return wrongHolder;
  const history = operations.flatMap((operation) => {
    if (operation.command.name === 'GET' && operation.reply === undefined) return [];
    if (exceptions.includes('abandoned put') && isReadOfAbandonedPut(operation)) return [];
    const mayRepeat = exceptions.includes('missed acceptance') && operation.hasMissedAcceptance;
    return mayRepeat ? [[operation], [operation]] : [[operation]];
  });
  const anomaly = findAnomaly(history);
  if (anomaly !== undefined) return anomaly;
  const values = finalReads.map(({ reply }) => reply);
  if (new Set(values).size > 1)
    return `no convergence: the replicas have ${JSON.stringify(values)}`;
  const loss = findAnomaly([...history, [finalReads[0]!]]);
  return loss && `lost write: with a read of the repaired replicas, the history is ${loss}`;
}

/** Whether the command has written nothing, and would get its reply directly after such a put. */
function isReadOfAbandonedPut(read: ObservedOperation): boolean {
  const { abandonedPuts = [], replied } = read;
  if (!hasWrittenNothing(read)) return false;
  return abandonedPuts.some((put) => findAnomaly([[{ ...put, replied }, read]]) === undefined);
}

function hasWrittenNothing({ command: { name }, reply }: KeyOperation): boolean {
  if (name === 'SETNX') return reply === null;
  if (name === 'PEXPIRE') return reply === 0;
  return name === 'GET';
}
