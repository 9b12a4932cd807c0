// Error replies. An error is one line: a word that Redis clients act upon, the text of Redis if it
// has one, our text with numbers and advice, and our error code in brackets.
//
// Clients decide by the first word whether to retry. It is chosen by what a blind retry would do:
//
//   outcome                    first word    what clients do
//   nothing was written        NOREPLICAS    go-redis retries, which is safe
//   refused by a full disk     MISCONF       no client retries: an operator must act
//   refused by maxmemory       OOM           no client retries: keys must be deleted first
//   indeterminate write        ERR           no client retries: the caller must decide
//   too few answers to a read  CLUSTERDOWN   ioredis, redis-py and go-redis wait, refresh the slot
//                                            map and retry, which is safe for a read
//   the node is busy           TRYAGAIN      ioredis, redis-py and go-redis pause and retry

import {
  type ErrorCode,
  formatErrorWithFix,
  KvorumError,
  messageOf,
} from '../../../base/errors.ts';
import type { Log } from '../../../base/host/host.ts';
import {
  type NoResponse,
  UNDECIDED_CAUSE,
  type WriteOutcome,
} from '../../../dynamo/protocol/request.ts';
import { commonError, error, errorWithBytes, isError, type Reply } from './reply.ts';
import {
  type FailedWrite,
  type FailureCause,
  findCause,
  formatDataCenter,
} from './write-failure.ts';

export { UNDECIDED_CAUSE };

const GENERIC = 'ERR';
const DISK = 'MISCONF Errors writing to the disk.';
/**
 * The start of the overload error. On TRYAGAIN, ioredis, redis-py and go-redis pause and retry
 * automatically.
 */
const BUSY = 'TRYAGAIN The node cannot keep up.';
const OOM = "OOM command not allowed when used memory > 'maxmemory'.";
const NOT_SERVED = 'CLUSTERDOWN Hash slot not served.';

const WORDS: Readonly<Record<ErrorCode, string>> = {
  BAD_BYTES: GENERIC,
  BAD_CONTEXT: GENERIC,
  BAD_MERGE: GENERIC,
  BAD_OPTION: GENERIC,
  CLOSED: NOT_SERVED,
  CONFIRMATION_REQUIRED: GENERIC,
  CORRUPTION: GENERIC,
  CROSS_SLOT: "CROSSSLOT Keys in request don't hash to the same slot.",
  DIRECTORY_LOCKED: GENERIC,
  DISK_FULL: DISK,
  FOREIGN_DIRECTORY: GENERIC,
  HINTS_FULL: BUSY,
  INDETERMINATE: GENERIC,
  IO_ERROR: DISK,
  JOB_FAILED: GENERIC,
  KEYSPACE_GATHERING: 'TRYAGAIN Multiple keys request during rehashing of slot.',
  KEY_TOO_LONG: GENERIC,
  LATE_WRITE: BUSY,
  LEVEL_IMPOSSIBLE: GENERIC,
  LOGIN_REFUSED: GENERIC,
  LOG_POISONED: DISK,
  MERGE_FAILED: GENERIC,
  NEWER_FORMAT: GENERIC,
  NOT_ENOUGH_REPLICAS: 'NOREPLICAS Not enough good replicas to write.',
  NOT_PERMITTED: GENERIC,
  NOT_UPGRADED: GENERIC,
  NO_ANSWER: NOT_SERVED,
  KEYSPACE_EXISTS: GENERIC,
  NO_SUCH_KEYSPACE: GENERIC,
  OBJECT_STORAGE_FAILED: GENERIC,
  OLDER_FORMAT: GENERIC,
  OUT_OF_MEMORY: OOM,
  OVERLOADED: BUSY,
  PLACEMENT_IMPOSSIBLE: GENERIC,
  PORT_IN_USE: GENERIC,
  SCALING_FAILED: GENERIC,
  CURSOR_EXPIRED: 'ERR',
  SNAPSHOT_LOST: 'ERR',
  STALE_WRITE: GENERIC,
  TOO_MANY_SIBLINGS: GENERIC,
  UNLAWFUL_MERGE: GENERIC,
  UNREACHABLE: NOT_SERVED,
  VALUE_TOO_LARGE: GENERIC,
};

const UNSERVED = /\[(INDETERMINATE|NO_ANSWER|NOT_ENOUGH_REPLICAS|OVERLOADED|UNREACHABLE)\]$/;

export const WRONG_TYPE = commonError(
  'WRONGTYPE Operation against a key holding the wrong kind of value',
);

export const NOT_AN_INTEGER: Reply = error('ERR value is not an integer or out of range');
export const SYNTAX_ERROR: Reply = error('ERR syntax error');
const INTERNAL_ERROR = error('ERR internal error');

const refusals = new WeakMap<KvorumError, Reply>();

/**
 * Returns the reply for a preallocated error that rejects many requests. Its encoding is cached.
 */
export function replyOfRefusal(refusal: KvorumError): Reply {
  const known = refusals.get(refusal);
  if (known !== undefined) return known;
  const reply = commonError(errorText(refusal.code, formatErrorWithFix(refusal)));
  refusals.set(refusal, reply);
  return reply;
}

/** Returns the reply for a KvorumError. Anything else means a bug, and is thrown again. */
export function replyOfThrown(thrown: unknown): Reply {
  if (!(thrown instanceof KvorumError)) throw thrown;
  return replyOf(thrown.code, formatErrorWithFix(thrown));
}

/** Returns the reply for a command that has thrown. Unexpected errors are logged as bugs. */
export function replyOfFailure(
  thrown: unknown,
  command: { readonly name: string } | undefined,
  log: Log,
): Reply {
  if (thrown instanceof KvorumError) return replyOfThrown(thrown);
  const stack = thrown instanceof Error ? thrown.stack : undefined;
  log.error('command-failed', { command: command?.name, reason: messageOf(thrown), stack });
  return INTERNAL_ERROR;
}

/** Builds an error reply. `text` says what happened and what to do. */
export function replyOf(code: ErrorCode, text: string): Reply {
  return error(errorText(code, text));
}

/** Builds the line of an error reply. `text` says what happened and what to do. */
export function errorText(code: ErrorCode, text: string): string {
  return `${WORDS[code]} ${text} [${code}]`;
}

/** Whether the reply reports that the cluster could not serve a valid command. */
export function isUnserved(reply: Reply): boolean {
  return isError(reply) && UNSERVED.test(reply.text);
}

/** Whether the reply is an error with one of Kvorum's codes, which Redis would not have given. */
export function hasErrorCode(reply: Reply): boolean {
  if (!isError(reply) || !reply.text.endsWith(']')) return false;
  return Object.hasOwn(WORDS, reply.text.slice(reply.text.lastIndexOf('[') + 1, -1));
}

/** Returns the reply of a transaction that has had no effect because of the error `cause`. */
export function abortedReply(cause: Reply): Reply {
  return error(`EXECABORT Transaction discarded because of: ${isError(cause) ? cause.text : ''}`);
}

export function readFailedReply(outcome: NoResponse): Reply {
  const { needed, got, isBehind, isRebuilding } = outcome;
  if (outcome.isUndecided) {
    return replyOf('NO_ANSWER', `(${UNDECIDED_CAUSE}; safe to retry)`);
  }
  if (isBehind) {
    const why = `${got} answered, but they are behind what the session has seen; safe to retry`;
    return replyOf('NO_ANSWER', `(${why})`);
  }
  // In a linearizable keyspace, enough nodes may be reachable while the leader is slow.
  if (got >= needed) return replyOf('NO_ANSWER', '(the leader of the key is slow; safe to retry)');
  const others = isRebuilding ? ', others are being rebuilt' : '';
  const where = formatDataCenter(outcome);
  const numbers = `R=${needed}${where}, ${got} answered${others}; safe to retry`;
  return replyOf('NO_ANSWER', `(${numbers})`);
}

/**
 * Returns the error of a read-only transaction, such as HGET, which the leader has not executed.
 */
export function leaderReadFailedReply(outcome: FailedWrite): Reply {
  if (outcome.kind === 'not-applied' && outcome.why !== undefined) {
    return replyOf('NO_ANSWER', `(${outcome.why.message})`);
  }
  const { kind, needed, got } = outcome;
  const why =
    kind === 'not-applied' && got < needed
      ? `the command needs ${needed} replicas${formatDataCenter(outcome)}, ${got} reachable`
      : 'the leader of the key did not reply in time';
  return replyOf('NO_ANSWER', `(${why}; safe to retry)`);
}

/** Returns the error of a single-value command for siblings that could not be merged. */
export function mergeFailedReply(why: string): Reply {
  const advice = 'KV.GET shows them all; KV.PUT with its context resolves them';
  return replyOf('MERGE_FAILED', `the siblings could not be merged: ${why} (${advice})`);
}

export function writeFailedReply(outcome: FailedWrite): Reply {
  const { code, message } = describeFailedWrite(outcome);
  if (outcome.kind === 'indeterminate') {
    const advice = 'the write may or may not take effect: read it back before writing again';
    return replyOf(code, `indeterminate: ${advice} (${message})`);
  }
  if (outcome.why !== undefined) return replyOf(code, message);
  return replyOf(code, `(${message}; nothing was written; safe to retry)`);
}

/** Returns the cause of a failed write, without advice. */
export function describeFailedWrite(outcome: FailedWrite): FailureCause {
  if (outcome.kind === 'not-applied' && outcome.why !== undefined) return outcome.why;
  const counts = `W=${outcome.needed}${formatDataCenter(outcome)}, ${outcome.got}`;
  const tooFew: FailureCause =
    outcome.kind === 'indeterminate'
      ? { code: 'INDETERMINATE', message: `${counts} confirmed in time` }
      : { code: 'NOT_ENOUGH_REPLICAS', message: `${counts} reachable` };
  return findCause(outcome) ?? tooFew;
}

export function isFailedWrite(outcome: WriteOutcome): outcome is FailedWrite {
  return outcome.kind === 'not-applied' || outcome.kind === 'indeterminate';
}

/** The reply to a subcommand that does not exist, or that has too many arguments. */
export function wrongSubcommandReply(args: readonly Buffer[]): Reply {
  const [command = '', subcommand] = args.slice(0, 2).map((word) => word.toString('latin1'));
  const what = `unknown subcommand or wrong number of arguments for '${subcommand}'`;
  return errorWithBytes(`ERR ${what}. Try ${command.toUpperCase()} HELP.`);
}
