// Sends the commands of the AWS SDK to one bucket, and repeats those that fail for a passing
// reason. Bodies are buffers of bounded size, so that every request can be repeated. The SDK's own
// retries are off, because they cover neither a download that is cut off nor a server's restart.
//
// Redirects are not followed: credentials go only to the endpoint and the proxy that the user has
// named.

import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type $Command,
  type S3ClientResolvedConfig,
  S3Client as SdkClient,
  type ServiceInputTypes,
  type ServiceOutputTypes,
} from '@aws-sdk/client-s3';
import { badOption, hasCode, KvorumError, messageOf } from '../../../base/errors.ts';
import { errnoOf } from '../../../base/host/disk/node-disk-file.ts';
import { readAuthorities } from '../../../base/host/network/tls-files.ts';
import { type ByteRange, readBody, type SdkResponse } from './s3-body.ts';
import { describeTlsFailure, S3Connections } from './s3-connections.ts';
import {
  CREDENTIALS_FIX,
  type CredentialSource,
  classifyFailure,
  type S3Credentials,
} from './s3-credentials.ts';
import { ENDPOINT_FIX, explainResponse, S3Error, type S3Response } from './s3-error.ts';
import { describeServer, type S3Settings } from './s3-settings.ts';
import { isBusyStatus, StorageOutage } from './storage-outage.ts';

type Command<Input extends ServiceInputTypes, Output extends ServiceOutputTypes> = $Command<
  Input,
  Output,
  S3ClientResolvedConfig,
  ServiceInputTypes,
  ServiceOutputTypes
>;

export interface S3Timing {
  /** Maximum time without any data from the server. */
  readonly timeoutMs: number;
  /** The pause before the first retry. Each further pause is twice as long. */
  readonly firstPauseMs?: number;
}

/** With the usual pauses, the attempts span about a minute, which outlasts a server's restart. */
const ATTEMPTS = 9;
/** A server that has never answered is more likely a wrong address, which is reported quickly. */
const ATTEMPTS_AT_FIRST_CONTACT = 3;
const FIRST_PAUSE_MS = 250;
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
  readonly #handler: S3Connections;
  #source: CredentialSource;
  #sdk: SdkClient;
  #hasAnswered = false;

  private constructor(
    settings: S3Settings,
    timing: S3Timing,
    access: { source: CredentialSource; ca: Buffer | undefined },
  ) {
    this.settings = settings;
    this.#timing = timing;
    this.#handler = new S3Connections(timing.timeoutMs, access.ca);
    this.#source = access.source;
    this.#sdk = this.#createSdk();
  }

  /** Selects the credentials and loads the certificate authorities. Rejects with BAD_OPTION. */
  static async open(settings: S3Settings, timing: S3Timing): Promise<S3Client> {
    const source = await settings.selectCredentials();
    const isPlain = settings.endpoint?.protocol === 'http:';
    const ca = isPlain ? undefined : settings.ca && (await readAuthorities(settings.ca));
    return new S3Client(settings, timing, { source, ca });
  }

  /** Returns the fields by which a command names the object `name` under the prefix. */
  locate(name: string): { Bucket: string; Key: string } {
    return { Bucket: this.settings.bucket, Key: `${this.settings.prefix}${name}` };
  }

  /**
   * Resolves with a successful response, whose body is the `range` that the command asks for.
   * Rejects with OBJECT_STORAGE_FAILED, or with BAD_OPTION if there are no credentials to begin
   * with. The error is a StorageOutage if it may end by itself.
   */
  async send<Input extends ServiceInputTypes, Output extends ServiceOutputTypes>(
    verb: 'list' | 'read' | 'write' | 'delete',
    command: Command<Input, Output>,
    range?: ByteRange,
  ): Promise<S3Response & { readonly output: Output }> {
    const { settings } = this;
    const key = 'Key' in command.input ? command.input.Key : settings.prefix;
    const action = `${verb} s3://${settings.bucket}/${key}`;
    const received: S3Response[] = [];
    command.middlewareStack.add(
      (next) => async (request) => {
        const result = await next(request);
        received.push(await bufferResponse(result.response as SdkResponse, range));
        this.#hasAnswered = true;
        return result;
      },
      { step: 'deserialize', priority: 'low' },
    );
    for (let attempt = 1; ; attempt++) {
      let credentials: S3Credentials | undefined;
      try {
        credentials = await this.#loadCredentials();
        const output = await this.#sdk.send(command);
        return { ...(received.pop() as S3Response), output };
      } catch (cause) {
        const response = received.pop();
        const request = credentials && { action, settings, credentials, source: this.#source.name };
        const error = response && request ? explainResponse(response, cause, request) : cause;
        const attempts = this.#hasAnswered ? ATTEMPTS : ATTEMPTS_AT_FIRST_CONTACT;
        const mayPass = await this.#mayPass(error, credentials);
        if (attempt >= attempts || !mayPass) {
          const last = error instanceof KvorumError ? error : this.#connectionError(action, error);
          throw mayPass ? new StorageOutage(last.code, last.message, last.fix) : last;
        }
      }
      const { firstPauseMs = FIRST_PAUSE_MS } = this.#timing;
      await sleep(firstPauseMs * 2 ** (attempt - 1) * (0.75 + Math.random() / 2));
    }
  }

  #createSdk(): SdkClient {
    const { endpoint, addressing, region } = this.settings;
    const sdk = new SdkClient({
      ...addressing,
      ...(endpoint && { endpoint: endpoint.href }),
      // The settings already include the configured endpoint.
      ignoreConfiguredEndpointUrls: true,
      region,
      credentials: this.#source.createProvider(this.#handler),
      requestHandler: this.#handler,
      maxAttempts: 1,
      // A profile's mode `auto` would ask the metadata service, for timeouts that are not used.
      defaultsMode: 'legacy',
      // A wrong clock is reported, because backups are chosen by their time.
      disableClockSkewCorrection: true,
      // Many compatible servers and proxies lack these features. Uploads have Content-MD5 instead.
      requestChecksumCalculation: 'WHEN_REQUIRED',
      responseChecksumValidation: 'WHEN_REQUIRED',
      expectContinueHeader: false,
    });
    // Other storage may have a region such as `home_lab`, which the SDK's own provider rejects.
    if (endpoint !== undefined) sdk.config.region = async () => region;
    return sdk;
  }

  async #loadCredentials(): Promise<S3Credentials> {
    try {
      return await this.#sdk.config.credentials();
    } catch (error) {
      const why = `got no S3 credentials from ${this.#source.name}: ${describeFailure(error)}`;
      const failure = this.#hasAnswered ? 'outage' : classifyFailure(error, this.#source);
      // A provider of the SDK may remember its failure.
      this.#sdk = this.#createSdk();
      if (failure === 'mistake') throw badOption(why, CREDENTIALS_FIX);
      if (failure === 'unknown') throw new StorageOutage('BAD_OPTION', why, CREDENTIALS_FIX);
      const fix = 'Check the service that issues the credentials, and try again.';
      throw new StorageOutage('OBJECT_STORAGE_FAILED', why, fix);
    }
  }

  /** Returns whether another attempt may succeed. Loads renewed credentials if that helps. */
  async #mayPass(error: unknown, used: S3Credentials | undefined): Promise<boolean> {
    if (used === undefined) return hasCode(error, 'OBJECT_STORAGE_FAILED');
    if (!(error instanceof S3Error)) return describeTlsFailure(error) === undefined;
    const { status, s3Code } = error;
    // The response to HEAD has no body, so an expired token shows only in its status.
    if (s3Code === 'ExpiredToken' || (status === 400 && s3Code === '')) {
      this.#source = await this.settings.selectCredentials();
      this.#sdk = this.#createSdk();
      return (await this.#loadCredentials()).sessionToken !== used.sessionToken;
    }
    return isBusyStatus(status) || PASSING_CODES.has(s3Code);
  }

  #connectionError(action: string, cause: unknown): KvorumError {
    const fault = describeTlsFailure(cause);
    const fix = fault?.includes('certificate')
      ? 'Check the certificate of the storage. Give a private authority with --s3-ca or ' +
        'AWS_CA_BUNDLE.'
      : this.#hasAnswered
        ? 'Check the storage and the network, and try again.'
        : `${ENDPOINT_FIX} Check HTTPS_PROXY, HTTP_PROXY and NO_PROXY too.`;
    const why = fault ?? describeFailure(cause);
    const message = `cannot ${action} at ${describeServer(this.settings)}: ${why}`;
    return new KvorumError('OBJECT_STORAGE_FAILED', message, fix);
  }
}

/** Leaves out the login of a proxy, which Node.js quotes, and the name of the SDK's package. */
function describeFailure(error: unknown): string | undefined {
  return (
    messageOf(error)
      .replace(/\/\/\S*@/, '//')
      .replace(/^@smithy\S+ - /, '') || errnoOf(error)
  );
}

/** Reads the body before the SDK parses it. Rejects if it is cut off or too large. */
async function bufferResponse(response: SdkResponse, range?: ByteRange): Promise<S3Response> {
  const body = await readBody(response, range);
  response.body = Readable.from([body], { objectMode: false });
  return { status: response.statusCode, headers: response.headers, body };
}
