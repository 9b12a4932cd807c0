// Lists the objects and the unfinished uploads directly under the client's prefix.

import type { XmlElement } from '@rgrove/parse-xml';
import { KvorumError } from '../../base/errors.ts';
import type { S3Client } from './s3-client.ts';
import { childrenOf, ENDPOINT_FIX, parseDocument, textOf } from './s3-response.ts';

export interface ListedObject {
  /** The key without the prefix. */
  readonly name: string;
  readonly etag: string;
  /** The time of the last write, by the server's clock. */
  readonly modifiedMs: number;
  /** Time since the last write, by the server's clock. */
  readonly ageMs: number;
}

/** Yields the objects whose names begin with `start`. Rejects with OBJECT_STORAGE_FAILED. */
export async function* listObjects(client: S3Client, start = ''): AsyncGenerator<ListedObject> {
  const { prefix, bucketUrl } = client.settings;
  let token = '';
  do {
    const position = token !== '' && { 'continuation-token': token };
    const query = { 'list-type': '2', prefix: `${prefix}${start}`, delimiter: '/', ...position };
    const response = await client.send({ method: 'GET', query });
    const page = parseDocument(response, 'ListBucketResult');
    const isTruncated = textOf(page, 'IsTruncated') === 'true';
    const next = isTruncated ? textOf(page, 'NextContinuationToken') : '';
    // Taking a part of the listing for the whole would delete files that a backup needs.
    if (page === undefined || (isTruncated && (next === '' || next === token))) {
      const message = `${bucketUrl.origin} did not answer with the listing of a bucket`;
      throw new KvorumError('OBJECT_STORAGE_FAILED', message, ENDPOINT_FIX);
    }
    const nowMs = Date.parse(response.headers.date ?? '') || Date.now();
    for (const object of childrenOf(page, 'Contents')) {
      const name = nameOf(object, prefix);
      const modifiedMs = Date.parse(textOf(object, 'LastModified'));
      const etag = unquote(textOf(object, 'ETag'));
      if (name !== undefined) yield { name, etag, modifiedMs, ageMs: nowMs - modifiedMs };
    }
    token = next;
  } while (token !== '');
}

/** Returns the first 1,000 unfinished multipart uploads. Rejects with OBJECT_STORAGE_FAILED. */
export async function listUploads(client: S3Client): Promise<{ name: string; id: string }[]> {
  const { prefix } = client.settings;
  const response = await client.send({ method: 'GET', query: { uploads: '', prefix } });
  const uploads = childrenOf(parseDocument(response, 'ListMultipartUploadsResult'), 'Upload');
  return uploads.flatMap((upload) => {
    const name = nameOf(upload, prefix);
    return name === undefined ? [] : [{ name, id: textOf(upload, 'UploadId') }];
  });
}

/** Removes the quotes around an ETag, which some servers omit. */
export function unquote(etag: string): string {
  return etag.replaceAll('"', '');
}

/** Returns undefined for keys in other folders, and for the object that marks the folder itself. */
function nameOf(entry: XmlElement, prefix: string): string | undefined {
  const key = textOf(entry, 'Key');
  const name = key.slice(prefix.length);
  return key.startsWith(prefix) && name !== '' && !name.includes('/') ? name : undefined;
}
