// Counts the outcome of each key of an import and writes it to the --report file.

import { closeSync, existsSync, fchmodSync, fstatSync, openSync, writeFileSync } from 'node:fs';
import { KvorumError } from '../../../../base/errors.ts';
import { toJsonBytes } from '../../entries/json-entries.ts';
import { Omissions } from '../../entries/omissions.ts';
import { handOverFile } from '../../file-owner.ts';
import type { Outcome } from './entry-writer.ts';

const BUFFERED_CHARACTERS_MAX = 64 * 1024;

export class ImportReport {
  readonly counts = { written: 0, same: 0, kept: 0, expired: 0, skipped: 0 };
  /** The keys that count as `skipped`. */
  readonly skipped = new Omissions();
  readonly #file: { readonly path: string; readonly descriptor: number } | undefined;
  #buffered = '';

  /** Opens the report file, private to its owner because it lists keys. Throws IO_ERROR. */
  constructor(path: string | undefined) {
    if (path === undefined) return;
    try {
      const isNew = !existsSync(path);
      const descriptor = openSync(path, 'w', 0o600);
      if (isNew) handOverFile(path);
      if (fstatSync(descriptor).isFile()) fchmodSync(descriptor, 0o600);
      this.#file = { path, descriptor };
    } catch (error) {
      throw writeError(path, error, 'Nothing was imported. Specify a writable file.');
    }
  }

  /** The number of source keys processed so far. */
  get done(): number {
    const { written, same, kept, expired, skipped } = this.counts;
    return written + same + kept + expired + skipped;
  }

  /** Counts and records the outcome of a key. Throws IO_ERROR. */
  add(keyspace: string, key: Buffer, outcome: Outcome): void {
    if (typeof outcome === 'string') {
      this.counts[outcome] += 1;
      this.record(keyspace, key, { outcome });
    } else {
      this.counts.skipped += 1;
      this.skipped.add(outcome.leftOut, key);
      this.record(keyspace, key, { outcome: 'skipped', reason: outcome.leftOut });
    }
  }

  /** Adds a line to the file without counting it. Throws IO_ERROR. */
  record(keyspace: string, key: Buffer, fields: { outcome: string; reason?: string }): void {
    if (this.#file === undefined) return;
    this.#buffered += `${JSON.stringify({ keyspace, key: toJsonBytes(key), ...fields })}\n`;
    if (this.#buffered.length > BUFFERED_CHARACTERS_MAX) this.flush();
  }

  /** Writes the buffered lines. Throws IO_ERROR. */
  flush(): void {
    if (this.#file === undefined) return;
    try {
      writeFileSync(this.#file.descriptor, this.#buffered);
    } catch (error) {
      const fix = 'Free disk space and repeat the command: existing keys are kept.';
      throw writeError(this.#file.path, error, fix);
    } finally {
      this.#buffered = '';
    }
  }

  /** Closes the report file. Throws IO_ERROR if the file is incomplete. */
  close(): void {
    this.flush();
    if (this.#file !== undefined) closeSync(this.#file.descriptor);
  }
}

function writeError(path: string, error: unknown, fix: string): KvorumError {
  return new KvorumError('IO_ERROR', `cannot write the report ${path}`, fix, error);
}
