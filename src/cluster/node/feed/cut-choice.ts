// Chooses a consistent cut from one round of samples of the logs.
//
// A prefix of one log has whole transactions. But the logs are sampled at different moments, so a
// group may have committed a transaction whose intent the sample of another group lacks:
//
//   group 1   ── intent ────── commit ──┤ sample       the cut ends before this commit
//   group 2   ─┤ sample   intent ─────── commit
//
// A transaction belongs to the cut if all its groups have its intent or decision there. A commit of
// any other transaction moves the cut of its group back, which may exclude further transactions.
//
// A commit follows all intents of its transaction, and a majority has each intent. So a commit that
// is excluded was logged after the round began, and the cut has every write that was acknowledged
// before the round. An intent follows the commits of all transactions that its transaction has
// read, so the cut has these too.
//
// A group forgets a transaction only after all groups have committed it. The samples have the
// transactions that were open after the round before the previous round. Any transaction that a
// sample omits for its age was therefore committed everywhere before the previous round.

import type { TransactionId } from '../../../dynamo/protocol/messages/commit-messages.ts';
import type {
  GroupCut,
  GroupPosition,
  LoggedTransaction,
  LogSample,
} from '../../../dynamo/protocol/messages/log-samples.ts';
import { nameOfGroup } from '../../../log/leader/log/log-store.ts';

/** The records of a transaction in one group. */
interface Part extends LoggedTransaction {
  readonly group: string;
}

/** Returns the longest log of each group. It has every entry that a majority of the members had. */
export function selectLongestLogs(samples: Iterable<LogSample>): LogSample[] {
  const longest = new Map<string, LogSample>();
  for (const sample of samples) {
    const name = nameOfGroup(sample);
    const { position = -1, isComplete = false } = longest.get(name) ?? {};
    const isBetter = sample.position > position || (sample.position === position && !isComplete);
    if (isBetter) longest.set(name, sample);
  }
  return [...longest.values()];
}

/** Returns the later position of each group. */
export function mergePositions(...lists: readonly (readonly GroupPosition[])[]): GroupPosition[] {
  const ascending = lists.flat().sort((a, b) => a.position - b.position);
  return [...new Map(ascending.map((each) => [nameOfGroup(each), each])).values()];
}

/** `logs` has one sample of each group, and `previous` has the positions of the previous round. */
export function chooseCut(
  logs: readonly LogSample[],
  previous: readonly GroupPosition[],
): GroupCut[] {
  const floors = mapPositions(previous);
  const positions = mapPositions(logs);
  const allParts = logs.flatMap((log) => {
    const group = nameOfGroup(log);
    return log.transactions.map((each): Part => ({ ...each, group }));
  });
  const transactions = Map.groupBy(allParts, ({ id }) => id);
  for (let hasMoved = true; hasMoved;) {
    hasMoved = false;
    for (const [id, parts] of transactions) {
      if (parts.some((part) => isCommittedBy(floors, part)) || isPrepared(parts, positions))
        continue;
      transactions.delete(id);
      for (const part of parts) {
        if (!isCommittedBy(positions, part)) continue;
        positions.set(part.group, part.committedAfter as number);
        hasMoved = true;
      }
    }
  }
  return logs.map((log) => {
    const group = nameOfGroup(log);
    const included: TransactionId[] = [];
    for (const each of log.transactions) {
      const isIncluded = transactions.has(each.id) && !isCommittedBy(positions, { ...each, group });
      if (isIncluded) included.push(each.id);
    }
    const { keyspace, members } = log;
    return { keyspace, members, position: positions.get(group) as number, included };
  });
}

function mapPositions(groups: readonly GroupPosition[]): Map<string, number> {
  return new Map(groups.map((each) => [nameOfGroup(each), each.position]));
}

function isCommittedBy(positions: ReadonlyMap<string, number>, part: Part): boolean {
  return (
    part.committedAfter !== undefined && part.committedAfter < (positions.get(part.group) ?? 0)
  );
}

/** Whether all groups of a transaction have its intent or its decision up to their positions. */
function isPrepared(parts: readonly Part[], positions: ReadonlyMap<string, number>): boolean {
  const isKnown = (name: string) => parts.some(({ group }) => group === name);
  return parts.every(({ group, opened, others }) => {
    return opened <= (positions.get(group) as number) && others.map(nameOfGroup).every(isKnown);
  });
}
