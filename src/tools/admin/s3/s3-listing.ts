// Lists the objects and the unfinished uploads directly under the client's prefix.

import { ListMultipartUploadsCommand, ListObjectsV2Command } from '@aws-sdk/client-s3';
import { KvorumError } from '../../../base/errors.ts';
import type { S3Client } from './s3-client.ts';
import { ENDPOINT_FIX } from './s3-error.ts';
import { describeServer } from './s3-settings.ts';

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
  const { bucket, prefix } = client.settings;
  const folder = { Bucket: bucket, Prefix: `${prefix}${start}`, Delimiter: '/' };
  let token: string | undefined;
  do {
    const command = new ListObjectsV2Command({ ...folder, ContinuationToken: token });
    const { output: page, headers, body } = await client.send('list', command);
    const next = page.IsTruncated ? page.NextContinuationToken : undefined;
    // Taking a part of the listing for the whole would delete files that a backup needs.
    if (!body.includes('</ListBucketResult>') || (page.IsTruncated && (!next || next === token))) {
      const server = describeServer(client.settings);
      const message = `${server} did not answer with the listing of a bucket`;
      throw new KvorumError('OBJECT_STORAGE_FAILED', message, ENDPOINT_FIX);
    }
    const nowMs = Date.parse(headers.date ?? '') || Date.now();
    for (const object of page.Contents ?? []) {
      const name = nameOf(object, prefix);
      const modifiedMs = Number(object.LastModified);
      const etag = unquote(object.ETag ?? '');
      if (name !== undefined) yield { name, etag, modifiedMs, ageMs: nowMs - modifiedMs };
    }
    token = next;
  } while (token !== undefined);
}

/** Returns the first 1,000 unfinished multipart uploads. Rejects with OBJECT_STORAGE_FAILED. */
export async function listUploads(client: S3Client): Promise<{ name: string; id: string }[]> {
  const { bucket, prefix } = client.settings;
  const command = new ListMultipartUploadsCommand({ Bucket: bucket, Prefix: prefix });
  const { output } = await client.send('list', command);
  return (output.Uploads ?? []).flatMap((upload) => {
    const name = nameOf(upload, prefix);
    return name === undefined ? [] : [{ name, id: upload.UploadId ?? '' }];
  });
}

/** Removes the quotes around an ETag, which some servers omit. */
export function unquote(etag: string): string {
  return etag.replaceAll('"', '');
}

/** Returns undefined for keys in other folders, and for the object that marks the folder itself. */
function nameOf(entry: { Key?: string | undefined }, prefix: string): string | undefined {
  const key = entry.Key ?? '';
  const name = key.slice(prefix.length);
  return key.startsWith(prefix) && name !== '' && !name.includes('/') ? name : undefined;
}
