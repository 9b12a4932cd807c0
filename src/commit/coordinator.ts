// Two-phase commit of a transaction that has locked and read its keys in several replica groups.
//
//   coordinator     prepare ──────► decide ──────► reply, commit ──────► forget
//   participants    log an intent                  log their writes
//   home group                      logs its writes                      drops the decision
//                                   and the decision
//
// The coordinator stores nothing. If it fails, the leader of the home group completes a decided
// transaction, and the leader of a participant asks the home group about its intent. A transaction
// that the home group does not know is aborted.
//
// Each procedure is a generator without I/O. It yields requests that may be sent concurrently, and
// continues with their responses.
//
// Sources: presumed abort in Mohan, Lindsay, Obermarck: "Transaction Management in the R*
// Distributed Database Management System" (TODS 1986); replicated participants in Corbett et al.:
// "Spanner: Google's Globally-Distributed Database" (OSDI 2012).

import type { GroupId } from '../protocol/group-id.ts';
import type {
  Answer,
  CommitRequest,
  Decision,
  Grant,
  Intent,
  LockRequest,
  TransactionId,
} from '../protocol/messages/commit-messages.ts';

export interface Call {
  readonly group: GroupId;
  readonly request: Exclude<CommitRequest, LockRequest>;
}

/**
 * `unexecuted`: the request has had no effect, and will have none. `unknown`: it may have an
 * effect, even later. Any request may be executed repeatedly, but the answer to `decide` is that of
 * its first execution.
 */
export type Response = Answer | 'unexecuted' | 'unknown';

export type Procedure<Result> = Generator<readonly Call[], Result, readonly Response[]>;

/** The share of one group in a transaction. */
export interface Part {
  readonly group: GroupId;
  readonly grant: Grant;
  readonly writes: Buffer;
}

export interface LockedTransaction {
  readonly id: TransactionId;
  readonly parts: readonly Part[];
}

export type Outcome = 'committed' | 'aborted' | 'unknown';

/** Returns the outcome as soon as the client may learn it. finish() must follow. */
export function* decide({ id, parts }: LockedTransaction): Procedure<Outcome> {
  const home = chooseHome(parts);
  if (home === undefined) {
    const responses = yield parts.map(({ group, grant }) => {
      return { group, request: { kind: 'validate', id, grant } };
    });
    return responses.every(isYes) ? 'committed' : 'aborted';
  }
  const others = parts.filter((part) => part !== home);
  const votes = yield others.map(({ group, grant, writes }) => {
    return { group, request: { kind: 'prepare', id, grant, writes, home: home.group } };
  });
  if (!votes.every(isYes)) return 'aborted';
  const { group, grant, writes } = home;
  const participants = others.map((part) => part.group);
  const [response] = yield [
    { group, request: { kind: 'decide', id, grant, writes, participants } },
  ];
  if (response === 'unknown') return 'unknown';
  return response === 'yes' ? 'committed' : 'aborted';
}

/** Tells the groups the outcome. An unknown outcome is left to recover(). */
export function* finish({ id, parts }: LockedTransaction, outcome: Outcome): Procedure<void> {
  const home = chooseHome(parts);
  const groups = parts.map(({ group }) => group);
  if (outcome === 'aborted') yield* abort(id, groups);
  if (outcome !== 'committed' || home === undefined) return;
  const participants = groups.filter((group) => group !== home.group);
  if (participants.length > 0) yield* complete(home.group, { id, participants });
}

/** Releases the locks of a transaction that will not be decided. */
export function* abort(id: TransactionId, groups: readonly GroupId[]): Procedure<void> {
  yield groups.map((group) => ({ group, request: { kind: 'abort', id } }));
}

/**
 * Tries to end a record that is committed in the log of `group`. That is safe at any time, also
 * while the coordinator is at work.
 */
export function* recover(group: GroupId, record: Intent | Decision): Procedure<void> {
  if (record.kind === 'decision') return yield* complete(group, record);
  const { home, id } = record;
  const [response] = yield [{ group: home, request: { kind: 'inquire', id } }];
  if (response === 'yes') yield [{ group, request: { kind: 'commit', id } }];
  if (response === 'no') yield* abort(id, [group]);
}

function* complete(
  home: GroupId,
  { id, participants }: Pick<Decision, 'id' | 'participants'>,
): Procedure<void> {
  const confirmations = yield participants.map((group) => {
    return { group, request: { kind: 'commit', id } };
  });
  if (confirmations.every(isYes)) yield [{ group: home, request: { kind: 'forget', id } }];
}

/** Returns the part with the largest writes, because only the home group logs its writes once. */
function chooseHome(parts: readonly Part[]): Part | undefined {
  let home: Part | undefined;
  for (const part of parts) if (part.writes.length > (home?.writes.length ?? 0)) home = part;
  return home;
}

function isYes(response: Response): boolean {
  return response === 'yes';
}
