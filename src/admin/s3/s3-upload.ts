// Writes one object of unknown size with bounded memory. A small object takes one request and a
// large one a multipart upload. Either way the object appears complete or not at all.
//
// An existing object is never overwritten, if the server supports If-None-Match.

import { randomUUID } from 'node:crypto';
import { KvorumError } from '../../base/errors.ts';
import type { S3Client, S3Request } from './s3-client.ts';
import { unquote } from './s3-listing.ts';
import { ENDPOINT_FIX, parseDocument, S3Error, textOf } from './s3-response.ts';

/** All parts but the last have this size, because some servers require equal parts. */
const PART_BYTES = 8 * 1024 * 1024;
const PARTS_MAX = 10_000;
const CONCURRENT_PARTS = 3;
/** Metadata by which an upload recognizes its own object after a lost response. */
const MARK = 'x-amz-meta-kvorum-upload';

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
    const name = this.#name;
    const rest = Buffer.concat(this.#unsent);
    if (this.#uploadId === undefined) {
      await this.#create({ method: 'PUT', name, headers: this.#mark, body: rest });
    } else {
      await this.#startPart(rest);
      const parts = (await Promise.all(this.#parts)).map((etag, index) => {
        const escaped = etag.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
        return `<Part><PartNumber>${index + 1}</PartNumber><ETag>${escaped}</ETag></Part>`;
      });
      const list = `<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`;
      const query = { uploadId: this.#uploadId };
      const headers = { 'content-type': 'application/xml' };
      await this.#create({ method: 'POST', name, query, headers, body: Buffer.from(list) });
      this.#uploadId = undefined;
    }
    const { headers } = await this.#client.send({ method: 'HEAD', name });
    if (headers[MARK] === this.#mark[MARK]) return unquote(headers.etag ?? '');
    const { bucket, prefix } = this.#client.settings;
    const message = `another process has written s3://${bucket}/${prefix}${name}`;
    throw new KvorumError('OBJECT_STORAGE_FAILED', message, 'Run one backup at a time.');
  }

  /** Frees the parts that the server has received. Rejects with OBJECT_STORAGE_FAILED. */
  async abandon(): Promise<void> {
    await Promise.allSettled(this.#parts);
    if (this.#uploadId !== undefined) await abortUpload(this.#client, this.#name, this.#uploadId);
  }

  /** Sends the request that creates the object. commit() then checks whose object exists. */
  async #create(request: S3Request, isConditional = true): Promise<void> {
    const headers = { ...request.headers, ...(isConditional && { 'if-none-match': '*' }) };
    try {
      await this.#client.send({ ...request, headers });
    } catch (error) {
      if (!(error instanceof S3Error)) throw error;
      const isUnsupported = error.status === 501 || error.s3Code === 'NotImplemented';
      if (isConditional && isUnsupported) return await this.#create(request, false);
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
    const query = { partNumber: String(this.#parts.length + 1), uploadId: this.#uploadId };
    const sending = this.#client.send({ method: 'PUT', name, query, body });
    const part = sending.then(({ headers }) => headers.etag ?? '');
    // A later append() or commit() awaits the part and reports its failure.
    part.catch(() => undefined);
    this.#parts.push(part);
  }

  async #begin(): Promise<string> {
    const request = { name: this.#name, query: { uploads: '' }, headers: this.#mark };
    const response = await this.#client.send({ method: 'POST', ...request });
    const id = textOf(parseDocument(response, 'InitiateMultipartUploadResult'), 'UploadId');
    if (id !== '') return id;
    const message = `${this.#client.settings.bucketUrl.origin} did not start a multipart upload`;
    throw new KvorumError('OBJECT_STORAGE_FAILED', message, ENDPOINT_FIX);
  }
}

export async function abortUpload(client: S3Client, name: string, uploadId: string): Promise<void> {
  await client.send({ method: 'DELETE', name, query: { uploadId } }).catch(ignoreMissing);
}

/** Deletes an object, which may be missing. Rejects with OBJECT_STORAGE_FAILED. */
export async function deleteObject(client: S3Client, name: string): Promise<void> {
  await client.send({ method: 'DELETE', name }).catch(ignoreMissing);
}

function ignoreMissing(error: unknown): void {
  if (!(error instanceof S3Error && error.status === 404)) throw error;
}
