// Stores backups under a prefix in S3-compatible storage, with the same files as in a directory.
// Nothing is written to the local disk.

import { GetObjectCommand, HeadObjectCommand } from '@aws-sdk/client-s3';
import { KvorumError, messageOf } from '../../../base/errors.ts';
import type { S3Client } from '../s3/s3-client.ts';
import { S3Error, type S3Response } from '../s3/s3-error.ts';
import { S3Lease } from '../s3/s3-lease.ts';
import { listObjects, listUploads } from '../s3/s3-listing.ts';
import { abortUpload, deleteObject, putObject, S3Upload } from '../s3/s3-upload.ts';
import { isBackupFile } from './backup-directory.ts';
import { type BackupPin, namePin, PIN_PREFIX, parsePinName } from './backup-pins.ts';
import {
  type BackupStore,
  corruptionError,
  type ListedFile,
  type PendingFile,
  type StoreWriter,
} from './backup-store.ts';

/** A stale pin only delays a removal, so it may outlast a long outage of the storage. */
const PIN_EXPIRY_MS = 600_000;
const PIN_RENEWALS_PER_EXPIRY = 10;

export interface S3StoreOptions {
  /** Prints a remark on something that does not prevent the backup. */
  readonly notify: (text: string) => void;
  /** The age at which the lock of a killed backup expires. */
  readonly lockExpiryMs?: number;
  /** The age at which the pin of a killed restore expires. */
  readonly pinExpiryMs?: number;
}

export class S3Store implements BackupStore {
  readonly location: string;
  readonly #client: S3Client;
  readonly #options: S3StoreOptions;

  constructor(client: S3Client, options: S3StoreOptions) {
    const { bucket, prefix } = client.settings;
    this.location = `s3://${bucket}/${prefix}`.slice(0, -1);
    this.#client = client;
    this.#options = options;
  }

  list(): AsyncIterable<ListedFile> {
    return listObjects(this.#client);
  }

  async sizeOf(name: string): Promise<number> {
    const command = new HeadObjectCommand(this.#client.locate(name));
    const { headers } = await this.#receive(name, this.#client.send('read', command));
    return Number(headers['content-length']);
  }

  async read(name: string, offset: number, length: number): Promise<Buffer> {
    if (length === 0) return Buffer.alloc(0);
    const range = `bytes=${offset}-${offset + length - 1}`;
    const command = new GetObjectCommand({ ...this.#client.locate(name), Range: range });
    const response = this.#client.send('read', command, { offset, length });
    const { body } = await this.#receive(name, response);
    if (body.length !== length) throw corruptionError(name, 'it is truncated');
    return body;
  }

  async lock(): Promise<StoreWriter> {
    const client = this.#client;
    const { notify, lockExpiryMs } = this.#options;
    const lease = new S3Lease(client, lockExpiryMs);
    await lease.acquire((seconds) => {
      notify(`${this.location} is locked; waiting up to ${seconds} s for the lock to expire`);
    });
    await this.#tidy('remove the uploads of an interrupted backup', async () => {
      for (const { name, id } of await listUploads(client)) {
        if (isBackupFile(name)) await abortUpload(client, name, id);
      }
    });
    return {
      create: async (name) => this.#createFile(name, lease),
      async remove(names) {
        for (const name of names) {
          await lease.confirm();
          await deleteObject(client, name);
        }
      },
      listPinned: () => this.#listPinned(),
      release: () => this.#tidy('remove the lock, which will expire', () => lease.release()),
    };
  }

  async pin(backupNumber: number): Promise<BackupPin> {
    const { pinExpiryMs = PIN_EXPIRY_MS } = this.#options;
    const name = namePin(backupNumber);
    const write = () => putObject(this.#client, name, Buffer.alloc(0));
    await write();
    let renewal = Promise.resolve();
    const renew = () => {
      renewal = renewal.then(() => this.#tidy('renew the pin of the backup', write));
    };
    const timer = setInterval(renew, pinExpiryMs / PIN_RENEWALS_PER_EXPIRY).unref();
    return {
      release: async () => {
        clearInterval(timer);
        await renewal;
        const remove = () => deleteObject(this.#client, name);
        await this.#tidy('remove the pin of the backup, which will expire', remove);
      },
    };
  }

  async #listPinned(): Promise<number[]> {
    const { pinExpiryMs = PIN_EXPIRY_MS } = this.#options;
    const numbers: number[] = [];
    for await (const { name, ageMs } of listObjects(this.#client, PIN_PREFIX)) {
      const number = parsePinName(name);
      if (number === undefined) continue;
      if (ageMs < pinExpiryMs) numbers.push(number);
      else await this.#tidy('remove an expired pin', () => deleteObject(this.#client, name));
    }
    return numbers;
  }

  #createFile(name: string, lease: S3Lease): PendingFile {
    const upload = new S3Upload(this.#client, name);
    return {
      append: (bytes) => upload.append(Buffer.from(bytes)),
      async commit() {
        await lease.confirm();
        return await upload.commit();
      },
      abandon: () => this.#tidy('remove the unfinished upload', () => upload.abandon()),
    };
  }

  /** Runs a clean-up whose failure must neither fail the backup nor hide an earlier error. */
  async #tidy(purpose: string, cleanUp: () => Promise<void>): Promise<void> {
    try {
      await cleanUp();
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      this.#options.notify(`warning: could not ${purpose}: ${messageOf(error)}`);
    }
  }

  /** Only a missing or short object is corruption. An unreachable server proves nothing. */
  async #receive(name: string, response: Promise<S3Response>): Promise<S3Response> {
    try {
      return await response;
    } catch (error) {
      if (!(error instanceof S3Error) || error.s3Code === 'NoSuchBucket') throw error;
      if (error.status === 404) throw corruptionError(name, 'it is missing');
      if (error.status === 416) throw corruptionError(name, 'it is truncated');
      throw error;
    }
  }
}
