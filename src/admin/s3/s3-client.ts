// Sends signed requests to one bucket of S3-compatible storage, and repeats those that fail for a
// passing reason. Bodies are buffers of bounded size, so that every request can be repeated.
//
// Redirects are not followed: credentials go only to the endpoint that the user has named.

import { hash } from 'node:crypto';
import { Agent, type IncomingMessage, request as sendHttp } from 'node:http';
import { Agent as TlsAgent } from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';
import aws4 from 'aws4';
import { KvorumError, messageOf } from '../../base/errors.ts';
import { tlsFault } from '../../base/tls-fault.ts';
import { errnoOf } from '../../host/node-disk-file.ts';
import { readAuthorities } from '../../host/tls-files.ts';
import type { S3Credentials } from './s3-credentials.ts';
import {
  ENDPOINT_FIX,
  explainResponse,
  parseDocument,
  S3Error,
  type S3Response,
} from './s3-response.ts';
import type { S3Settings } from './s3-settings.ts';

export interface S3Request {
  readonly method: keyof typeof VERBS;
  /** The name of the object after the prefix. Without it the request concerns the bucket. */
  readonly name?: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Buffer;
  /** Maximum size of the response, if it may exceed that of a listing. */
  readonly responseBytesMax?: number;
}

export interface S3Timing {
  /** Maximum time without any data from the server. */
  readonly timeoutMs: number;
  /** The pause before the first retry. Each further pause is twice as long. */
  readonly firstPauseMs?: number;
}

const VERBS = { GET: 'read', HEAD: 'read', PUT: 'write', POST: 'write', DELETE: 'delete' } as const;
/** With the usual pauses, the attempts span about a minute, which outlasts a server's restart. */
const ATTEMPTS = 9;
/** A server that has never answered is more likely a wrong address, which is reported quickly. */
const ATTEMPTS_AT_FIRST_CONTACT = 3;
const FIRST_PAUSE_MS = 250;
/** A page of a listing has 1,000 keys of at most 1 KB each. */
const RESPONSE_BYTES_MAX = 8 * 1024 * 1024;
const PASSING_CODES = new Set([
  'BadDigest',
  'ConditionalRequestConflict',
  'IncompleteBody',
  'InternalError',
  'OperationAborted',
  'RequestTimeout',
  'SlowDown',
  'XAmzContentSHA256Mismatch',
]);

export class S3Client {
  readonly settings: S3Settings;
  readonly #timing: S3Timing;
  readonly #agent: Agent;
  #credentials: S3Credentials;
  #hasAnswered = false;

  private constructor(settings: S3Settings, timing: S3Timing, agent: Agent) {
    this.settings = settings;
    this.#timing = timing;
    this.#agent = agent;
    this.#credentials = settings.loadCredentials();
  }

  /** Loads the credentials and certificate authorities. Rejects with BAD_OPTION. */
  static async open(settings: S3Settings, timing: S3Timing): Promise<S3Client> {
    if (settings.bucketUrl.protocol === 'http:') {
      return new S3Client(settings, timing, new Agent({ keepAlive: true }));
    }
    const ca = settings.ca && (await readAuthorities(settings.ca));
    return new S3Client(settings, timing, new TlsAgent({ keepAlive: true, ca }));
  }

  /** Resolves with a successful response. Rejects with OBJECT_STORAGE_FAILED. */
  async send(request: S3Request): Promise<S3Response> {
    const { bucket, prefix } = this.settings;
    const verb = request.name === undefined ? 'list' : VERBS[request.method];
    const action = `${verb} s3://${bucket}/${prefix}${request.name ?? ''}`;
    for (let attempt = 1; ; attempt++) {
      const credentials = this.#credentials;
      try {
        const response = await this.#sendOnce(request, credentials);
        this.#hasAnswered = true;
        // The completion of an upload can fail after its status 200 has been sent.
        const isLateError = request.method === 'POST' && parseDocument(response, 'Error');
        if (response.status < 300 && !isLateError) return response;
        throw explainResponse(response, { action, settings: this.settings, credentials });
      } catch (error) {
        const attempts = this.#hasAnswered ? ATTEMPTS : ATTEMPTS_AT_FIRST_CONTACT;
        if (attempt >= attempts || !this.#mayPass(error, credentials)) {
          throw error instanceof KvorumError ? error : this.#connectionError(action, error);
        }
      }
      const { firstPauseMs = FIRST_PAUSE_MS } = this.#timing;
      await sleep(firstPauseMs * 2 ** (attempt - 1) * (0.75 + Math.random() / 2));
    }
  }

  /** Returns whether another attempt may succeed. Loads renewed credentials if that helps. */
  #mayPass(error: unknown, used: S3Credentials): boolean {
    if (!(error instanceof S3Error)) return describeTlsFailure(error) === undefined;
    const { status, s3Code } = error;
    if (s3Code === 'ExpiredToken') {
      this.#credentials = this.settings.loadCredentials();
      return this.#credentials.sessionToken !== used.sessionToken;
    }
    const isBusy = status === 408 || status === 429 || (status >= 500 && status !== 501);
    return isBusy || PASSING_CODES.has(s3Code);
  }

  #sendOnce(request: S3Request, credentials: S3Credentials): Promise<S3Response> {
    const { method, body, responseBytesMax = 0 } = request;
    const { timeoutMs } = this.#timing;
    const options = { ...this.#sign(request, credentials), method, timeout: timeoutMs };
    return new Promise((resolve, reject) => {
      const sent = sendHttp(this.settings.bucketUrl, { ...options, agent: this.#agent });
      sent.on('response', (response) => {
        readResponse(response, RESPONSE_BYTES_MAX + responseBytesMax).then(resolve, reject);
      });
      sent.on('error', reject);
      sent.on('timeout', () => sent.destroy(new Error(`no answer within ${timeoutMs} ms`)));
      sent.end(body);
    });
  }

  #sign({ method, name, query = {}, headers, body }: S3Request, credentials: S3Credentials) {
    const { bucketUrl, prefix, region } = this.settings;
    const key = name === undefined ? '' : `${prefix}${name}`.split('/').map(encode).join('/');
    const search = Object.entries(query).map(([field, value]) => `${field}=${encode(value)}`);
    const path = `${bucketUrl.pathname}${key}${search.length > 0 ? '?' : ''}${search.join('&')}`;
    // Buckets with Object Lock accept no upload without Content-MD5.
    const content = body && {
      'content-type': 'application/octet-stream',
      'content-md5': hash('md5', body, 'base64'),
      'content-length': String(body.length),
    };
    const target = { service: 's3', region, host: bucketUrl.host, method, path };
    const signed = aws4.sign({ ...target, headers: { ...content, ...headers }, body }, credentials);
    return { path: signed.path, headers: signed.headers };
  }

  #connectionError(action: string, cause: unknown): KvorumError {
    const fault = describeTlsFailure(cause);
    const fix = fault?.includes('certificate')
      ? 'Check the certificate of the storage. Give a private authority with --s3-ca or ' +
        'AWS_CA_BUNDLE.'
      : this.#hasAnswered
        ? 'Check the storage and the network, and try again.'
        : ENDPOINT_FIX;
    const why = fault ?? (messageOf(cause) || errnoOf(cause));
    const message = `cannot ${action} at ${this.settings.bucketUrl.origin}: ${why}`;
    return new KvorumError('OBJECT_STORAGE_FAILED', message, fix);
  }
}

function describeTlsFailure(error: unknown): string | undefined {
  const code = errnoOf(error);
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') return 'its certificate is for another host name';
  if (code === 'EPROTO') return 'it does not speak TLS';
  return tlsFault(code);
}

/** Rejects if the response is cut off or too large. */
async function readResponse(response: IncomingMessage, bytesMax: number): Promise<S3Response> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of response) {
    bytes += chunk.length;
    if (bytes > bytesMax) throw new Error('the response is larger than what was requested');
    chunks.push(chunk);
  }
  const { statusCode: status = 0, headers } = response;
  return { status, headers, body: Buffer.concat(chunks, bytes) };
}

/** Percent-encodes all but the unreserved characters of RFC 3986, as the signature does. */
function encode(text: string): string {
  return encodeURIComponent(text).replaceAll(/[!'()*]/g, (character) => {
    return `%${character.charCodeAt(0).toString(16).toUpperCase()}`;
  });
}
