// Classifies failed requests: whether they may have been executed, and whether a retry is safe.

import { ERROR_CODES, type ErrorCode, hasCode, KvorumError } from '../../base/errors.ts';
import type { ReplyError } from './reply-parser.ts';
import { isLoginError, loginRefused } from './resp-connection.ts';

/** A failed request. `refused`: it was not executed. `lost`: whether it was executed is unknown. */
export type Failure =
  | { readonly kind: 'refused'; readonly error: KvorumError; readonly isTransient: boolean }
  | { readonly kind: 'lost'; readonly error: KvorumError };

/** Error words that mean: the request was not executed, and a retry may succeed. */
const TRANSIENT_WORDS = new Set([
  'LOADING',
  'CLUSTERDOWN',
  'TRYAGAIN',
  'NOREPLICAS',
  'MISCONF',
  'MOVED',
]);
const NODE_REJECTION = /^MOVED \d+ \S+$|^LOADING Kvorum|\[[A-Z_]+\]$/;
/** Error codes that a retry cannot fix, even though nothing was sent yet. */
const PERMANENT_CODES = new Set<ErrorCode>([
  'BAD_OPTION',
  'CLOSED',
  'NO_SUCH_KEYSPACE',
  'LOGIN_REFUSED',
  'NOT_PERMITTED',
]);
const INDETERMINATE_FIX = 'Read the key back before you write it again.';

/** Whether an error of a connection would recur on any other connection. */
export function isPermanent(error: unknown): boolean {
  return !(error instanceof KvorumError) || PERMANENT_CODES.has(error.code);
}

/** Whether an error is the reply to a command for another type of key. */
export function isWrongType(error: unknown): error is KvorumError {
  return hasCode(error, 'BAD_OPTION') && error.message.startsWith('WRONGTYPE');
}

/** Whether an error is the reply of a server that lacks the command. */
export function isUnknownCommand(error: unknown): boolean {
  return hasCode(error, 'BAD_OPTION') && error.message.startsWith('unknown command');
}

/**
 * Classifies an error reply. A script may return any error after it has written, so with
 * `isScript` only the exact forms of the node's own rejections count as transient.
 */
export function failureOf(reply: ReplyError, isScript = false): Failure {
  if (isLoginError(reply)) {
    return { kind: 'refused', error: loginRefused(reply), isTransient: false };
  }
  const code = parseErrorCode(reply);
  const { message, fix = fixFor(code) } = splitErrorReply(reply);
  const error = new KvorumError(code, message, fix);
  if (code === 'INDETERMINATE') return { kind: 'lost', error };
  const isOwn = !isScript || NODE_REJECTION.test(reply.text);
  return { kind: 'refused', error, isTransient: isOwn && TRANSIENT_WORDS.has(reply.word) };
}

/** Classifies a broken connection. `wasSent` is whether it broke after the command was sent. */
export function failureOfConnection(cause: unknown, wasSent: boolean): Failure {
  if (!(cause instanceof KvorumError)) throw cause;
  const isFinal = PERMANENT_CODES.has(cause.code);
  if (!wasSent || isFinal) return { kind: 'refused', error: cause, isTransient: !isFinal };
  const message = `${cause.message}, after the request was sent`;
  return {
    kind: 'lost',
    error: new KvorumError('INDETERMINATE', message, INDETERMINATE_FIX, cause),
  };
}

/**
 * Returns whether a failed request may be retried. A read changes nothing, so it may be retried
 * after an unknown outcome. A write is retried only if it was certainly not executed, because a
 * second execution could undo other clients' writes.
 */
export function mayRetry(failure: Failure, isRead: boolean): boolean {
  return failure.kind === 'lost' ? isRead : failure.isTransient;
}

/**
 * Extracts the error code. Kvorum's error replies end with their code: `… [NOT_ENOUGH_REPLICAS]`.
 */
function parseErrorCode({ text, word }: ReplyError): ErrorCode {
  const bracketed = /\[([A-Z_]+)\]$/.exec(text)?.[1];
  const code = ERROR_CODES.find((each) => each === bracketed);
  if (code !== undefined) return code;
  if (word === 'NOPERM') return 'NOT_PERMITTED';
  return TRANSIENT_WORDS.has(word) ? 'UNREACHABLE' : 'BAD_OPTION';
}

/**
 * Splits an error reply into message and fix. The fix is a trailing sentence in parentheses, which
 * may be nested: `… (Ask for (a).)`.
 */
function splitErrorReply({ text }: ReplyError): { message: string; fix?: string } {
  const message = text.replace(/^(ERR|NOPERM) /, '').replace(/ \[[A-Z_]+\]$/, '');
  const [, before, fix] = /^(.*?) \(([A-Z].*\.)\)$/.exec(message) ?? [];
  return before === undefined || fix === undefined ? { message } : { message: before, fix };
}

function fixFor(code: ErrorCode): string {
  if (code === 'INDETERMINATE') return INDETERMINATE_FIX;
  if (code === 'NOT_PERMITTED') return 'Ask the cluster administrator for the permission.';
  return code === 'BAD_OPTION'
    ? 'Correct the call.'
    : 'See docs/reference/errors.md for this code.';
}
