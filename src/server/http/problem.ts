// HTTP errors. Each has the same body, { code, message, cause?, fix, docs }, with a code from
// docs/reference/errors.md, so that programs can react to it and people know what to do.
//
// The status tells whether a retry is safe: after 503 nothing was written, after 504
// (INDETERMINATE) the outcome is unknown, and after 412 the condition did not hold.

import { ERROR_CODES, type ErrorCode, KvorumError, messageOf } from '../../base/errors.ts';
import type { ChangeOutcome, NoAnswer } from '../../node/store.ts';
import { placeText } from '../explanation-text.ts';
import { type FailedWrite, findCause } from '../write-failure.ts';

export interface Problem {
  /** HTTP status. */
  readonly status: number;
  readonly code: string;
  readonly message: string;
  readonly cause?: string;
  readonly fix: string;
}

const INTERNAL = 500;
const UNAVAILABLE = 503;

export const STATUSES: Readonly<Record<ErrorCode, number>> = {
  BAD_BYTES: INTERNAL,
  BAD_CONTEXT: 400,
  BAD_MERGE: INTERNAL,
  BAD_OPTION: 400,
  CLOSED: UNAVAILABLE,
  CONFIRMATION_REQUIRED: 409,
  CORRUPTION: INTERNAL,
  DIRECTORY_LOCKED: INTERNAL,
  DISK_FULL: 507,
  FOREIGN_DIRECTORY: INTERNAL,
  HINTS_FULL: UNAVAILABLE,
  INDETERMINATE: 504,
  IO_ERROR: INTERNAL,
  JOB_FAILED: INTERNAL,
  KEY_TOO_LONG: 414,
  LEVEL_IMPOSSIBLE: 400,
  LOGIN_REFUSED: 401,
  LOG_POISONED: INTERNAL,
  MERGE_FAILED: INTERNAL,
  NEWER_FORMAT: INTERNAL,
  NOT_ENOUGH_REPLICAS: UNAVAILABLE,
  NOT_PERMITTED: 403,
  NO_ANSWER: UNAVAILABLE,
  NO_SUCH_KEYSPACE: 404,
  OLDER_FORMAT: INTERNAL,
  OUT_OF_MEMORY: 507,
  OVERLOADED: UNAVAILABLE,
  PLACEMENT_IMPOSSIBLE: 400,
  PORT_IN_USE: INTERNAL,
  SCALING_FAILED: INTERNAL,
  TOO_MANY_SIBLINGS: 409,
  UNLAWFUL_MERGE: INTERNAL,
  UNREACHABLE: UNAVAILABLE,
  VALUE_TOO_LARGE: 413,
};

export function problemBody({ code, message, cause, fix }: Problem): Record<string, unknown> {
  const isOurs = ERROR_CODES.some((each) => each === code);
  // Errors that exist only over HTTP share one heading.
  const heading = isOurs ? code.toLowerCase() : 'over-http';
  return { code, message, cause, fix, docs: `docs/reference/errors.md#${heading}` };
}

/** An error that exists only over HTTP, thrown by a handler. */
export class ProblemError extends Error {
  readonly problem: Problem;

  constructor(problem: Problem) {
    super(problem.message);
    this.problem = problem;
  }
}

export function noSuchPath(method: string, path: string): Problem {
  const [, keys, key] = /^(\/v1\/keyspaces\/[^/]+\/keys\/)(.+)$/.exec(path) ?? [];
  const fix =
    key === undefined
      ? 'GET /v1/docs lists what there is, beside /healthz, /readyz and /metrics.'
      : `Write a slash in a key as %2F: ${keys}${key.replaceAll('/', '%2F')}`;
  return { status: 404, code: 'NO_SUCH_PATH', message: `there is no ${method} ${path}`, fix };
}

export function methodNotAllowed(method: string, path: string, allowed: string): Problem {
  const message = `${path} does not take ${method}`;
  return { status: 405, code: 'METHOD_NOT_ALLOWED', message, fix: `Use ${allowed}.` };
}

/** Returns the error for a method that no path supports. */
export function unknownMethod(method: string): Problem {
  const message = `nothing here takes ${method}`;
  const fix = 'OPTIONS says what a path takes.';
  return { status: 501, code: 'METHOD_NOT_ALLOWED', message, fix };
}

/**
 * Returns the error for input that Node's HTTP parser could not parse, or that did not arrive in
 * time. Such input never became a request.
 */
export function unreadable(code: string | undefined): Problem {
  if (code === 'ERR_HTTP_REQUEST_TIMEOUT') {
    const message = 'the request did not arrive in time';
    return { status: 408, code: 'REQUEST_TIMEOUT', message, fix: 'Send it at once.' };
  }
  if (code === 'HPE_HEADER_OVERFLOW') {
    const message = 'the headers of the request are too large';
    const fix = 'A key has at most 16 KiB, a context 8,192 characters.';
    return { status: 431, code: 'HEADERS_TOO_LARGE', message, fix };
  }
  const message = `this is no HTTP request (${code})`;
  return { status: 400, code: 'BAD_REQUEST', message, fix: 'Speak HTTP/1.1 to this port.' };
}

/** The error for a path whose percent-encoding is not valid UTF-8. */
export function unreadablePath(message: string): Problem {
  const fix =
    'Percent-encode UTF-8; a key of other bytes goes as base64url to ' +
    '/v1/keyspaces/NAME/keys/KEY?encoding=base64url.';
  return { status: 400, code: 'BAD_REQUEST', message, fix };
}

export function notReady(stage: string): Problem {
  const message = `this node is ${stage}`;
  const fix =
    stage === 'suspended' ? 'Ask another node; kvorum status says why.' : 'Ask again in a second.';
  return { status: 503, code: 'NOT_READY', message, fix };
}

/** Converts anything that fastify, a handler or the HTTP parser threw into a Problem. */
export function problemOf(error: unknown): Problem {
  if (error instanceof ProblemError) return error.problem;
  const message = messageOf(error);
  if (error instanceof KvorumError) {
    return { status: STATUSES[error.code], code: error.code, message, fix: error.fix };
  }
  const status = statusOf(error);
  if (status === 413) {
    const fix = 'Send less: the limit stands in the documentation of the path.';
    return { status, code: 'BODY_TOO_LARGE', message, fix };
  }
  if (status >= 400 && status < 500) {
    return { status, code: 'BAD_REQUEST', message, fix: 'Correct the request; see GET /v1/docs.' };
  }
  const fix = 'This is a bug of Kvorum: please report it with the log of the node.';
  return { status: 500, code: 'BUG', message, fix };
}

function statusOf(error: unknown): number {
  const status = error instanceof Error && 'statusCode' in error ? error.statusCode : undefined;
  return typeof status === 'number' ? status : 500;
}

/** An ajv validation error. The ajv option `verbose` adds `parentSchema`. */
interface Misfit {
  readonly keyword: string;
  readonly instancePath: string;
  readonly message?: string;
  readonly params: Readonly<Record<string, unknown>>;
  readonly parentSchema?: { readonly description?: string; readonly properties?: object };
}

/**
 * Returns the error for parameters or a body that fail validation. `part` is fastify's name for the
 * invalid part of the request.
 */
export function misfitting(misfits: readonly Misfit[], part: string): ProblemError {
  const unknown = misfits.find(({ keyword }) => keyword === 'additionalProperties');
  if (unknown !== undefined) {
    const what = part === 'body' ? 'field' : 'parameter';
    const known = Object.keys(unknown.parentSchema?.properties ?? {});
    const fix = known.length === 0 ? `Leave it out.` : `There are: ${known.join(', ')}.`;
    return badRequest(`there is no ${what} "${unknown.params.additionalProperty}" here`, fix);
  }
  const texts = misfits.map(({ instancePath, message, params }) => {
    const { allowedValues: allowed } = params;
    const rule = Array.isArray(allowed) ? `must be one of ${allowed.join(', ')}` : message;
    return `${instancePath.slice(1) || part} ${rule}`;
  });
  const description = misfits[0]?.parentSchema?.description;
  return badRequest(texts.join(', '), description ?? 'Correct the request; see GET /v1/docs.');
}

export function noAnswer(outcome: NoAnswer): Problem {
  const { needed, got, isBehind, isRebuilding } = outcome;
  const replicas = `${needed} replicas${placeText(outcome)}`;
  let message = `${got} of the ${replicas} that the read needs answered in time`;
  if (got >= needed) message = 'the node that leads the key did not answer in time';
  if (isBehind) message = `${got} replicas answered, but know less than the context that was sent`;
  if (isRebuilding) message += '; those that are being rebuilt do not count';
  const fix = 'Try again: a read changes nothing. kvorum status shows the nodes that are down.';
  return { status: 503, code: 'NO_ANSWER', message, fix };
}

export function unwritten(outcome: FailedWrite): Problem {
  const { kind, needed, got } = outcome;
  const replicas = `${got} of the ${needed} replicas${placeText(outcome)} that the write needs`;
  if (kind === 'not-applied') {
    const tooFew = { code: 'NOT_ENOUGH_REPLICAS', message: `${replicas} are reachable` } as const;
    const { code, message } = outcome.why ?? findCause(outcome) ?? tooFew;
    return { status: STATUSES[code], code, message, fix: adviseOnRefusal(code) };
  }
  const message = findCause(outcome)?.message ?? `${replicas} confirmed it in time`;
  const fix = 'It may or may not appear: read the key back before you write it again.';
  return { status: 504, code: 'INDETERMINATE', message, fix };
}

function adviseOnRefusal(code: ErrorCode): string {
  if (code === 'OVERLOADED') return 'Nothing was written: try again in a moment.';
  if (code === 'DISK_FULL' || code === 'IO_ERROR' || code === 'LOG_POISONED') {
    return 'Nothing was written. See /metrics and the log of the nodes for their disks.';
  }
  return 'Nothing was written: try again. kvorum status shows the nodes that are down.';
}

export function noSuchKey(): Problem {
  const fix = 'Write it first; the answer carries the context to do so with.';
  return { status: 404, code: 'NO_SUCH_KEY', message: 'there is no such key', fix };
}

export function noSuchPart(size: number): Problem {
  const message = `the value has ${size} bytes, and the range lies beyond them`;
  return { status: 416, code: 'NO_SUCH_PART', message, fix: 'Ask for a part within the value.' };
}

export function conditionFailed(): Problem {
  const message = 'the key is not in the state that the request asks for';
  const fix = 'Nothing was changed: read the key as it is and decide anew.';
  return { status: 412, code: 'CONDITION_FAILED', message, fix };
}

/** Returns the error for a topology change that the named nodes do not support. */
export function olderRelease(names: readonly string[]): Problem {
  const message = `${names.join(', ')}: nodes of the release there cannot join or leave`;
  const fix = 'Update these nodes first (docs/operating/upgrade.md), then ask again.';
  return { status: 409, code: 'OLDER_RELEASE', message, fix };
}

type Undecided = Extract<ChangeOutcome, { kind: 'no-majority' }>;

export function indeterminateChange({ voters, needed }: Undecided): Problem {
  const names = voters.join(', ');
  const enough =
    needed === voters.length ? `not all of ${names}` : `fewer than ${needed} of ${names}`;
  const message = `${enough} agreed in time, and they decide who belongs to the cluster`;
  const again = 'Start those that are down and ask again, which is safe: it happens once.';
  const fix = `${again} If most of them are dead or lost their disks, see kvorum recover --help.`;
  return { status: 504, code: 'INDETERMINATE', message, fix };
}

export function badRequest(message: string, fix: string): ProblemError {
  return new ProblemError({ status: 400, code: 'BAD_REQUEST', message, fix });
}
