// Explains the error responses of S3-compatible storage.

import type { IncomingHttpHeaders } from 'node:http';
import { KvorumError } from '../../../base/errors.ts';
import type { S3Credentials } from './s3-credentials.ts';
import { describeServer, type S3Settings } from './s3-settings.ts';

export interface S3Response {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

/** An error response of the storage. */
export class S3Error extends KvorumError {
  readonly status: number;
  /** The code in the response, such as `NoSuchKey`; empty if the response has none. */
  readonly s3Code: string;

  constructor(message: string, fix: string, reply: { status: number; s3Code: string }) {
    super('OBJECT_STORAGE_FAILED', message, fix);
    this.status = reply.status;
    this.s3Code = reply.s3Code;
  }
}

export const ENDPOINT_FIX =
  'Check that --s3-endpoint or AWS_ENDPOINT_URL is the address of the S3 API, with the right ' +
  'scheme and port, and without the bucket.';

/** S3 rejects a signature whose time differs from its own by more than this. */
const CLOCK_SKEW_MS_MAX = 15 * 60_000;
const QUOTED_CHARACTERS_MAX = 300;

/** The SDK copies the elements of an error response into its exception. */
function textOf(exception: unknown, element: string): string {
  const text = (exception as Record<string, unknown>)[element];
  return typeof text === 'string' ? text : '';
}

export interface FailedRequest {
  /** What was tried, such as `write s3://bucket/key`. */
  readonly action: string;
  readonly settings: S3Settings;
  readonly credentials: S3Credentials;
  /** Where the credentials come from. */
  readonly source: string;
}

/** Converts an error response. The result quotes no credentials, even if the server does. */
export function explainResponse(
  response: S3Response,
  exception: unknown,
  request: FailedRequest,
): S3Error {
  const { status } = response;
  const { accessKeyId, secretAccessKey, sessionToken = accessKeyId } = request.credentials;
  const quote = (name: string) => {
    return [sessionToken, secretAccessKey, accessKeyId]
      .reduce((text, secret) => text.replaceAll(secret, '…'), textOf(exception, name))
      .slice(0, QUOTED_CHARACTERS_MAX);
  };
  const s3Code = textOf(exception, 'Code');
  const answer = `${describeServer(request.settings)} answered ${status} ${quote('Code')}`.trim();
  const [why, fix] = diagnose(response, exception, request);
  const details = why ?? (s3Code && quote('message').replace(/^Unknown(Error)?$/, ''));
  const message = `cannot ${request.action}: ${details ? `${details} (${answer})` : answer}`;
  return new S3Error(message, fix, { status, s3Code });
}

/** Returns the reason, unless the server's own message is clearer, and the fix. */
function diagnose(
  { status, headers }: S3Response,
  exception: unknown,
  { settings: { bucket, region }, source }: FailedRequest,
): readonly [why: string | undefined, fix: string] {
  const code = textOf(exception, 'Code');
  const skewMs = Date.now() - Date.parse(headers.date ?? '');
  if (code === 'RequestTimeTooSkewed' || (status === 403 && Math.abs(skewMs) > CLOCK_SKEW_MS_MAX)) {
    const minutes = Math.round(Math.abs(skewMs) / 60_000);
    const how =
      minutes > 0 ? `${minutes} minutes ${skewMs > 0 ? 'ahead of' : 'behind'}` : 'far from';
    return [`the clock of this machine is ${how} the server's`, 'Synchronize both clocks.'];
  }
  const actual = String(headers['x-amz-bucket-region'] ?? textOf(exception, 'Region'));
  if (status < 403 && /^[\w-]{1,64}$/.test(actual) && actual !== region) {
    const why = `the bucket is in the region ${actual}, not ${region}`;
    return [why, `Set --s3-region or AWS_REGION to ${actual}.`];
  }
  switch (code) {
    case 'InvalidAccessKeyId':
      return [
        `the server does not know the access key from ${source}`,
        'Check AWS_ACCESS_KEY_ID. A temporary key needs AWS_SESSION_TOKEN, and storage other ' +
          'than AWS needs --s3-endpoint.',
      ];
    case 'SignatureDoesNotMatch':
      return [
        `the secret key from ${source} does not match the access key`,
        'Check AWS_SECRET_ACCESS_KEY. If it is right, a proxy may be changing the host or path.',
      ];
    case 'ExpiredToken':
    case 'InvalidToken':
      return [`the session token from ${source} is expired or invalid`, 'Renew the credentials.'];
    case 'NoSuchBucket':
      return [`there is no bucket "${bucket}"`, 'Create it, or check its name and the endpoint.'];
    case 'AuthorizationHeaderMalformed':
    case 'InvalidRegion':
      return [undefined, `Set --s3-region or AWS_REGION to the bucket's region; it is ${region}.`];
    case 'AccessDenied':
      return [
        undefined,
        `Check the credentials from ${source}, and their permissions: ` +
          'docs/operating/backup.md#object-storage.',
      ];
    case 'InvalidObjectState':
      return ['the object is archived', 'Restore it from the archive storage class first.'];
    default:
      if (status >= 500 || status === 429) return [undefined, 'Check the storage, and try again.'];
      if (status >= 300 && status < 400) return ['the server redirects it', ENDPOINT_FIX];
      return [undefined, code === '' ? ENDPOINT_FIX : "Look up the code in the storage's manual."];
  }
}
