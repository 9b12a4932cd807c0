// Two-phase commit of a transaction that has locked and read its keys in several replica groups.
//
// In a _parallel commit_, the transaction is committed once every group has logged its intent:
//
//   coordinator     prepare ──────► reply, commit ──────────────────────► forget
//   each group      logs an intent  logs its writes and the decision      drops the decision
//
// Otherwise a _home group_ decides after the others. That takes longer, but the home group logs its
// writes only once:
//
//   coordinator     prepare ──────► decide ──────► reply, commit ──────► forget
//   participants    log an intent                  log their writes
//   home group                      logs its writes                      drops the decision
//                                   and the decision
//
// The coordinator stores nothing. If it fails, a leader with a decision completes the transaction,
// and a leader with an intent asks the groups that decide. If any of these groups does not know the
// transaction, it is aborted.
//
// Each procedure is a generator without I/O. It yields requests that may be sent concurrently, and
// continues with their responses.
//
// Sources: presumed abort in Mohan, Lindsay, Obermarck: "Transaction Management in the R*
// Distributed Database Management System" (TODS 1986); replicated participants in Corbett et al.:
// "Spanner: Google's Globally-Distributed Database" (OSDI 2012); parallel commits in Taft et al.:
// "CockroachDB: The Resilient Geo-Distributed SQL Database" (SIGMOD 2020).

import type { GroupId } from '../../dynamo/protocol/group-id.ts';
import type {
  Answer,
  CommitRequest,
  Decision,
  Grant,
  Intent,
  LockRequest,
  TransactionId,
} from '../../dynamo/protocol/messages/commit-messages.ts';

/** Asks the members of a group whether a majority knows no term after that of the grant. */
export interface TermCheck {
  readonly kind: 'check-term';
  readonly id: TransactionId;
  readonly grant: Grant;
}

export interface Call {
  readonly group: GroupId;
  readonly request: Exclude<CommitRequest, LockRequest> | TermCheck;
}

/**
 * `unexecuted`: the request has had no effect, and will have none. `unknown`: it may have an
 * effect, even later. Any request may be executed repeatedly, but the answer to a deciding request
 * (isDeciding) is that of its first execution.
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
  /**
   * Whether the groups decide in one step. With writes, that is a parallel commit. Without writes,
   * the terms are checked while the leaders validate the locks.
   */
  readonly isParallel: boolean;
}

export type Outcome = 'committed' | 'aborted' | 'unknown';

/** Returns the outcome as soon as the client may learn it. finish() must follow. */
export function* decide(transaction: LockedTransaction): Procedure<Outcome> {
  const home = chooseHome(transaction.parts);
  if (home === undefined) return yield* validate(transaction);
  if (isParallelCommit(transaction)) return yield* decideInParallel(transaction);
  return yield* decideAtHome(transaction, home);
}

function* validate({ id, isParallel, parts }: LockedTransaction): Procedure<Outcome> {
  const responses = yield parts.flatMap(({ group, grant }): Call[] => {
    if (!isParallel) return [{ group, request: { kind: 'validate', id, grant } }];
    return [
      { group, request: { kind: 'validate', id, grant, skipsTermCheck: true } },
      { group, request: { kind: 'check-term', id, grant } },
    ];
  });
  return responses.every(isYes) ? 'committed' : 'aborted';
}

function* decideInParallel({ id, parts }: LockedTransaction): Procedure<Outcome> {
  const groups = parts.map(({ group }) => group);
  const votes = yield parts.map(({ group, grant, writes }) => {
    const peers = groups.filter((peer) => peer !== group);
    return { group, request: { kind: 'prepare', id, grant, writes, home: peers[0]!, peers } };
  });
  if (votes.includes('no') || votes.includes('unexecuted')) return 'aborted';
  return votes.includes('unknown') ? 'unknown' : 'committed';
}

function* decideAtHome({ id, parts }: LockedTransaction, home: Part): Procedure<Outcome> {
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
export function* finish(transaction: LockedTransaction, outcome: Outcome): Procedure<void> {
  const { id, parts } = transaction;
  const home = chooseHome(parts);
  const groups = parts.map(({ group }) => group);
  if (outcome === 'aborted') yield* abort(id, groups);
  if (outcome !== 'committed' || home === undefined) return;
  if (isParallelCommit(transaction)) return yield* complete(groups, { id, participants: groups });
  const participants = groups.filter((group) => group !== home.group);
  if (participants.length > 0) yield* complete([home.group], { id, participants });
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
  if (record.kind === 'decision') return yield* complete([group], record);
  const { home, id, peers = [home] } = record;
  const answers = yield peers.map((peer) => ({ group: peer, request: { kind: 'inquire', id } }));
  const isCommitted = answers.includes('yes') || answers.every((each) => each === 'prepared');
  if (isCommitted) yield [{ group, request: { kind: 'commit', id } }];
  else if (answers.includes('no')) yield* abort(id, [group]);
}

/** The `deciders` keep their decisions until no participant has an intent to ask about. */
function* complete(
  deciders: readonly GroupId[],
  { id, participants }: Pick<Decision, 'id' | 'participants'>,
): Procedure<void> {
  const confirmations = yield participants.map((group) => {
    return { group, request: { kind: 'commit', id } };
  });
  if (!confirmations.every(isYes)) return;
  yield deciders.map((group) => ({ group, request: { kind: 'forget', id } }));
}

/** A single group decides in one step anyway, and needs no record. */
function isParallelCommit({ isParallel, parts }: LockedTransaction): boolean {
  return isParallel && parts.length > 1;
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
