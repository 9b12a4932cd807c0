// Writes one object of unknown size with bounded memory. A small object takes one request and a
// large one a multipart upload. Either way the object appears complete or not at all.
//
// An existing object is never overwritten, if the server supports If-None-Match.

import { hash, randomUUID } from 'node:crypto';
import {
  AbortMultipartUploadCommand,
  CompleteMultipartUploadCommand,
  CreateMultipartUploadCommand,
  DeleteObjectCommand,
  HeadObjectCommand,
  PutObjectCommand,
  UploadPartCommand,
} from '@aws-sdk/client-s3';
import { KvorumError } from '../../../base/errors.ts';
import type { S3Client } from './s3-client.ts';
import { ENDPOINT_FIX, S3Error } from './s3-error.ts';
import { unquote } from './s3-listing.ts';
import { describeServer } from './s3-settings.ts';

/** All parts but the last have this size, because some servers require equal parts. */
const PART_BYTES = 8 * 1024 * 1024;
const PARTS_MAX = 10_000;
const CONCURRENT_PARTS = 3;
/** Metadata by which an upload recognizes its own object after a lost response. */
const MARK = 'kvorum-upload';

export class S3Upload {
  readonly #client: S3Client;
  readonly #name: string;
  readonly #mark = { [MARK]: randomUUID() };
  /** The ETags of the parts that were started, in order. */
  readonly #parts: Promise<string>[] = [];
  #unsent: Buffer[] = [];
  #unsentBytes = 0;
  #uploadId: string | undefined;

  constructor(client: S3Client, name: string) {
    this.#client = client;
    this.#name = name;
  }

  /** Waits while too many parts are in flight. The caller must not change `bytes` afterwards. */
  async append(bytes: Buffer): Promise<void> {
    this.#unsent.push(bytes);
    this.#unsentBytes += bytes.length;
    if (this.#unsentBytes <= PART_BYTES) return;
    let rest = Buffer.concat(this.#unsent);
    for (; rest.length > PART_BYTES; rest = rest.subarray(PART_BYTES)) {
      await this.#startPart(rest.subarray(0, PART_BYTES));
    }
    this.#unsent = [rest];
    this.#unsentBytes = rest.length;
  }

  /** Makes the object visible and returns its ETag. Rejects with OBJECT_STORAGE_FAILED. */
  async commit(): Promise<string> {
    const client = this.#client;
    const object = client.locate(this.#name);
    const rest = Buffer.concat(this.#unsent);
    if (this.#uploadId === undefined) {
      const input = { ...object, ...describeBody(rest), Metadata: this.#mark };
      await this.#create((condition) => {
        return client.send('write', new PutObjectCommand({ ...input, ...condition }));
      });
    } else {
      await this.#startPart(rest);
      const etags = await Promise.all(this.#parts);
      const parts = etags.map((etag, index) => ({ PartNumber: index + 1, ETag: etag }));
      const input = { ...object, UploadId: this.#uploadId, MultipartUpload: { Parts: parts } };
      await this.#create((condition) => {
        return client.send('write', new CompleteMultipartUploadCommand({ ...input, ...condition }));
      });
      this.#uploadId = undefined;
    }
    const { output } = await client.send('read', new HeadObjectCommand(object));
    if (output.Metadata?.[MARK] === this.#mark[MARK]) return unquote(output.ETag ?? '');
    const message = `another process has written s3://${object.Bucket}/${object.Key}`;
    throw new KvorumError('OBJECT_STORAGE_FAILED', message, 'Run one backup at a time.');
  }

  /** Frees the parts that the server has received. Rejects with OBJECT_STORAGE_FAILED. */
  async abandon(): Promise<void> {
    await Promise.allSettled(this.#parts);
    if (this.#uploadId !== undefined) await abortUpload(this.#client, this.#name, this.#uploadId);
  }

  /** Sends the request that creates the object. commit() then checks whose object exists. */
  async #create(
    send: (condition: object) => Promise<unknown>,
    isConditional = true,
  ): Promise<void> {
    try {
      await send(isConditional ? { IfNoneMatch: '*' } : {});
    } catch (error) {
      if (!(error instanceof S3Error)) throw error;
      const isUnsupported = error.status === 501 || error.s3Code === 'NotImplemented';
      if (isConditional && isUnsupported) return await this.#create(send, false);
      // These are also the answers to a repeated request whose first attempt has succeeded.
      if (error.status !== 412 && error.s3Code !== 'NoSuchUpload') throw error;
    }
  }

  async #startPart(body: Buffer): Promise<void> {
    const name = this.#name;
    if (this.#parts.length === PARTS_MAX) {
      const message = `${name} exceeds ${PARTS_MAX} parts of 8 MiB, because one slot is that large`;
      throw new KvorumError('OBJECT_STORAGE_FAILED', message, 'Back up into a directory.');
    }
    this.#uploadId ??= await this.#begin();
    await this.#parts.at(-CONCURRENT_PARTS);
    const command = new UploadPartCommand({
      ...this.#client.locate(name),
      ...describeBody(body),
      PartNumber: this.#parts.length + 1,
      UploadId: this.#uploadId,
    });
    const part = this.#client.send('write', command).then(({ output }) => output.ETag ?? '');
    // A later append() or commit() awaits the part and reports its failure.
    part.catch(() => undefined);
    this.#parts.push(part);
  }

  async #begin(): Promise<string> {
    const input = { ...this.#client.locate(this.#name), Metadata: this.#mark };
    const { output } = await this.#client.send('write', new CreateMultipartUploadCommand(input));
    if (output.UploadId) return output.UploadId;
    const message = `${describeServer(this.#client.settings)} did not start a multipart upload`;
    throw new KvorumError('OBJECT_STORAGE_FAILED', message, ENDPOINT_FIX);
  }
}

export async function abortUpload(client: S3Client, name: string, uploadId: string): Promise<void> {
  const command = new AbortMultipartUploadCommand({ ...client.locate(name), UploadId: uploadId });
  await client.send('delete', command).catch(ignoreMissing);
}

/** Deletes an object, which may be missing. Rejects with OBJECT_STORAGE_FAILED. */
export async function deleteObject(client: S3Client, name: string): Promise<void> {
  await client.send('delete', new DeleteObjectCommand(client.locate(name))).catch(ignoreMissing);
}

/** Writes or overwrites a small object. Rejects with OBJECT_STORAGE_FAILED. */
export async function putObject(client: S3Client, name: string, body: Buffer): Promise<void> {
  await client.send(
    'write',
    new PutObjectCommand({ ...client.locate(name), ...describeBody(body) }),
  );
}

/** Buckets with Object Lock accept no upload without a checksum. */
function describeBody(body: Buffer): { Body: Buffer; ContentMD5: string } {
  return { Body: body, ContentMD5: hash('md5', body, 'base64') };
}

function ignoreMissing(error: unknown): void {
  if (!(error instanceof S3Error && error.status === 404)) throw error;
}
