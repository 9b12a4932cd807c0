// HTTP errors. Each has the same body, { code, message, fix, docs }, with a code from
// docs/reference/errors.md, so that programs can react to it and people know what to do.
//
// The status tells whether a retry is safe: after 503 nothing was written, after 504
// (INDETERMINATE) the outcome is unknown, and after 412 the condition did not hold.

import { ERROR_CODES, type ErrorCode, KvorumError, messageOf } from '../../base/errors.ts';
import { ASK_OTHER_NODES } from '../../base/link-fault.ts';
import type { ChangeOutcome } from '../../cluster/node/control/members/member-changes.ts';
import type { NoResponse } from '../../dynamo/protocol/request.ts';
import { UNDECIDED_CAUSE } from '../../redis/commands/replies/error-replies.ts';
import {
  type FailedWrite,
  findCause,
  formatDataCenter,
} from '../../redis/commands/replies/write-failure.ts';

/** An HTTP error. A handler or a hook throws it, and http-app.ts sends it. */
export class Problem extends Error {
  /** HTTP status. */
  readonly status: number;
  readonly code: string;
  readonly fix: string;

  constructor({
    status,
    code,
    message,
    fix,
  }: Pick<Problem, 'status' | 'code' | 'message' | 'fix'>) {
    // A stack trace would cost more than the rest of a response such as "no such key".
    const { stackTraceLimit } = Error;
    Error.stackTraceLimit = 0;
    super(message);
    Error.stackTraceLimit = stackTraceLimit;
    this.status = status;
    this.code = code;
    this.fix = fix;
  }
}

const INTERNAL = 500;
const UNAVAILABLE = 503;
const SEE_DOCS = 'Correct the request; see GET /v1/docs.';

export const STATUSES: Readonly<Record<ErrorCode, number>> = {
  BAD_BYTES: INTERNAL,
  BAD_CONTEXT: 400,
  BAD_MERGE: INTERNAL,
  BAD_OPTION: 400,
  CLOSED: UNAVAILABLE,
  CONFIRMATION_REQUIRED: 409,
  CORRUPTION: INTERNAL,
  CROSS_SLOT: 400,
  CURSOR_EXPIRED: 410,
  DIRECTORY_LOCKED: INTERNAL,
  DISK_FULL: 507,
  FOREIGN_DIRECTORY: INTERNAL,
  HINTS_FULL: UNAVAILABLE,
  INDETERMINATE: 504,
  IO_ERROR: INTERNAL,
  JOB_FAILED: INTERNAL,
  KEYSPACE_EXISTS: 409,
  KEYSPACE_GATHERING: UNAVAILABLE,
  KEY_TOO_LONG: 414,
  LATE_WRITE: UNAVAILABLE,
  LEVEL_IMPOSSIBLE: 400,
  LOGIN_REFUSED: 401,
  LOG_POISONED: INTERNAL,
  MERGE_FAILED: INTERNAL,
  NEWER_FORMAT: INTERNAL,
  NOT_ENOUGH_REPLICAS: UNAVAILABLE,
  NOT_PERMITTED: 403,
  NOT_UPGRADED: 409,
  SNAPSHOT_LOST: 410,
  NO_ANSWER: UNAVAILABLE,
  NO_SUCH_KEYSPACE: 404,
  OBJECT_STORAGE_FAILED: INTERNAL,
  OLDER_FORMAT: INTERNAL,
  OUT_OF_MEMORY: 507,
  OVERLOADED: UNAVAILABLE,
  PLACEMENT_IMPOSSIBLE: 400,
  PORT_IN_USE: INTERNAL,
  SCALING_FAILED: INTERNAL,
  STALE_WRITE: 409,
  TOO_MANY_SIBLINGS: 409,
  UNLAWFUL_MERGE: INTERNAL,
  UNREACHABLE: UNAVAILABLE,
  VALUE_TOO_LARGE: 413,
};

export function problemBody({ code, message, fix }: Problem): Record<string, unknown> {
  const isKvorumCode = ERROR_CODES.some((each) => each === code);
  // Errors that exist only over HTTP share one heading in the error reference.
  const heading = isKvorumCode ? code.toLowerCase() : 'over-http';
  return { code, message, fix, docs: `docs/reference/errors.md#${heading}` };
}

export function noSuchPath(method: string, path: string): Problem {
  const [, keys, key] = /^(\/v1\/keyspaces\/[^/]+\/keys\/)(.+)$/.exec(path) ?? [];
  const fix =
    key === undefined
      ? 'GET /v1/docs lists the available routes, in addition to /healthz, /readyz and /metrics.'
      : `Encode a slash in a key as %2F: ${keys}${key.replaceAll('/', '%2F')}`;
  return new Problem({
    status: 404,
    code: 'NO_SUCH_PATH',
    message: `there is no ${method} ${path}`,
    fix,
  });
}

export function methodNotAllowed(method: string, path: string, allowed: string): Problem {
  const message = `${path} does not support ${method}`;
  return new Problem({ status: 405, code: 'METHOD_NOT_ALLOWED', message, fix: `Use ${allowed}.` });
}

/** Returns the error for a method that no path supports. */
export function unknownMethod(method: string): Problem {
  const message = `no path supports ${method}`;
  const fix = 'Send OPTIONS to list the methods that a path supports.';
  return new Problem({ status: 501, code: 'METHOD_NOT_ALLOWED', message, fix });
}

/**
 * Returns the error for input that Node's HTTP parser could not parse, or that did not arrive in
 * time. Such input never became a request.
 */
export function malformedRequest(code: string | undefined): Problem {
  if (code === 'ERR_HTTP_REQUEST_TIMEOUT') {
    const message = 'the request did not arrive in time';
    const fix = 'Send the whole request promptly.';
    return new Problem({ status: 408, code: 'REQUEST_TIMEOUT', message, fix });
  }
  if (code === 'HPE_HEADER_OVERFLOW') {
    const message = 'the request headers are too large';
    const fix = 'A key may have at most 16 KiB, and a context at most 8,192 characters.';
    return new Problem({ status: 431, code: 'HEADERS_TOO_LARGE', message, fix });
  }
  const message = `this is not a valid HTTP request (${code})`;
  return badRequest(message, 'Use HTTP/1.1 on this port.');
}

/** The error for a path whose percent-encoding is not valid UTF-8. */
export function malformedPath(message: string): Problem {
  const fix =
    'Percent-encode the key as UTF-8, or send a binary key as base64url to ' +
    '/v1/keyspaces/NAME/keys/KEY?encoding=base64url.';
  return badRequest(message, fix);
}

export function notReady(stage: string): Problem {
  const message = `this node is ${stage}`;
  const fix =
    stage === 'suspended'
      ? 'Use another node; kvorum status shows the reason.'
      : 'Retry in a second.';
  return new Problem({ status: 503, code: 'NOT_READY', message, fix });
}

/** Converts anything that fastify, a handler or the HTTP parser threw into a Problem. */
export function problemOf(error: unknown): Problem {
  if (error instanceof Problem) return error;
  const message = messageOf(error);
  if (error instanceof KvorumError) {
    return new Problem({ status: STATUSES[error.code], code: error.code, message, fix: error.fix });
  }
  const status = statusOf(error);
  if (status === 413) {
    const fix = 'Send a smaller body; the documentation of the path gives the limit.';
    return new Problem({ status, code: 'BODY_TOO_LARGE', message, fix });
  }
  if (status >= 400 && status < 500) {
    return new Problem({ status, code: 'BAD_REQUEST', message, fix: SEE_DOCS });
  }
  const fix = 'This is a bug in Kvorum. Please report it and attach the log of the node.';
  return new Problem({ status: 500, code: 'BUG', message, fix });
}

function statusOf(error: unknown): number {
  const status = error instanceof Error && 'statusCode' in error ? error.statusCode : undefined;
  return typeof status === 'number' ? status : 500;
}

/** An ajv validation error. The ajv option `verbose` adds `parentSchema`. */
interface ValidationError {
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
export function validationProblem(errors: readonly ValidationError[], part: string): Problem {
  const unknown = errors.find(({ keyword }) => keyword === 'additionalProperties');
  if (unknown !== undefined) {
    const what = part === 'body' ? 'field' : 'parameter';
    const known = Object.keys(unknown.parentSchema?.properties ?? {});
    const fix = known.length === 0 ? 'Remove it.' : `Valid names: ${known.join(', ')}.`;
    return badRequest(`unknown ${what} "${unknown.params.additionalProperty}"`, fix);
  }
  const texts = errors.map(({ instancePath, message, params }) => {
    const { allowedValues: allowed } = params;
    const rule = Array.isArray(allowed) ? `must be one of ${allowed.join(', ')}` : message;
    return `${instancePath.slice(1) || part} ${rule}`;
  });
  const description = errors[0]?.parentSchema?.description;
  return badRequest(texts.join(', '), description ?? SEE_DOCS);
}

export function readFailed(outcome: NoResponse): Problem {
  const { needed, got, isBehind, isRebuilding } = outcome;
  const replicas = `${needed} replicas${formatDataCenter(outcome)}`;
  let message = `${got} of the ${replicas} that the read needs answered in time`;
  if (got >= needed) message = 'the node that leads the key did not answer in time';
  if (isBehind) message = `${got} replicas answered, but they are behind the context that was sent`;
  if (isRebuilding) message += '; replicas that are being rebuilt do not count';
  if (outcome.isUndecided) message = UNDECIDED_CAUSE;
  const fix = 'Try again; reads are safe to retry. kvorum status shows which nodes are down.';
  return new Problem({ status: 503, code: 'NO_ANSWER', message, fix });
}

export function writeFailed(outcome: FailedWrite): Problem {
  const { kind, needed, got } = outcome;
  const where = formatDataCenter(outcome);
  const replicas = `${got} of the ${needed} replicas${where} that the write needs`;
  if (kind === 'not-applied') {
    const tooFew = { code: 'NOT_ENOUGH_REPLICAS', message: `${replicas} are reachable` } as const;
    const { code, message } = outcome.why ?? findCause(outcome) ?? tooFew;
    return new Problem({ status: STATUSES[code], code, message, fix: adviseOnRefusal(code) });
  }
  const message = findCause(outcome)?.message ?? `${replicas} confirmed it in time`;
  const fix = 'The write may or may not take effect. Read the key back before you write it again.';
  return new Problem({ status: 504, code: 'INDETERMINATE', message, fix });
}

function adviseOnRefusal(code: ErrorCode): string {
  if (code === 'OVERLOADED') return 'Nothing was written: try again in a moment.';
  if (code === 'DISK_FULL' || code === 'IO_ERROR' || code === 'LOG_POISONED') {
    return 'Nothing was written. Check /metrics and the node logs for disk problems.';
  }
  return 'Nothing was written: try again. kvorum status shows which nodes are down.';
}

export function noSuchKey(): Problem {
  const fix = 'Write the key first; this response carries the context for that write.';
  return new Problem({ status: 404, code: 'NO_SUCH_KEY', message: 'there is no such key', fix });
}

export function wrongType(type: string): Problem {
  const fix = 'Read it with Redis commands, which /redis accepts too.';
  return new Problem({
    status: 409,
    code: 'WRONG_TYPE',
    message: `the key holds a ${type}, not a string`,
    fix,
  });
}

export function rangeNotSatisfiable(size: number): Problem {
  const message = `the range starts beyond the end of the value, which has ${size} bytes`;
  return new Problem({
    status: 416,
    code: 'NO_SUCH_PART',
    message,
    fix: 'Request a range within the value.',
  });
}

export function conditionFailed(): Problem {
  const message = 'the key does not meet the condition of the request';
  const fix = 'Nothing was changed. Read the current state of the key and decide again.';
  return new Problem({ status: 412, code: 'CONDITION_FAILED', message, fix });
}

/** Returns the encoded topology that a change has led to. Throws INDETERMINATE if there is none. */
export function requireDecided(outcome: ChangeOutcome): Buffer {
  if (outcome.kind === 'decided') return outcome.topology;
  const { voters, needed } = outcome;
  const names = voters.join(', ');
  const enough =
    needed === voters.length ? `not all of ${names}` : `fewer than ${needed} of ${names}`;
  const message = `${enough} agreed in time; these voters decide cluster membership`;
  const again =
    'Start the voters that are down and retry. Retrying is safe: the change is applied only once.';
  const fix =
    `${ASK_OTHER_NODES} ${again} If a majority of the voters is dead or has lost its disks, ` +
    'see kvorum recover --help.';
  throw new Problem({ status: 504, code: 'INDETERMINATE', message, fix });
}

export function badRequest(message: string, fix: string): Problem {
  return new Problem({ status: 400, code: 'BAD_REQUEST', message, fix });
}
