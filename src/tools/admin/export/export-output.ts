// The destination of an export. A file is private to its owner and gets its final name only when it
// is complete and on disk. Output to a pipe cannot be undone, so a failed export ends with a line
// that an import rejects.

import { randomBytes } from 'node:crypto';
import { createWriteStream } from 'node:fs';
import { realpath, rename, rm, stat } from 'node:fs/promises';
import type { Writable } from 'node:stream';
import { finished } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { KvorumError } from '../../../base/errors.ts';
import { INCOMPLETE_LINE } from '../entries/json-entries.ts';

/** The temporary and final name of a regular file. */
interface Renaming {
  readonly from: string;
  readonly to: string;
}

export class ExportOutput {
  /** The output path; undefined for standard output. */
  readonly #path: string | undefined;
  readonly #renaming: Renaming | undefined;
  /** The stream that the export text is written to. */
  readonly #stream: Writable;
  /** Resolves when all output has been written to the file. */
  readonly #finished: Promise<void>;
  #isEnded = false;

  /** Opens the output. It is compressed if the file name ends in `.gz`. */
  static async open(path: string | undefined): Promise<ExportOutput> {
    if (path === undefined || path === '-') return new ExportOutput(undefined, undefined);
    const existing = await stat(path).catch(() => undefined);
    // A rename would replace a device or a named pipe instead of writing to it.
    if (existing?.isFile() === false) return new ExportOutput(path, undefined);
    const to = await realpath(path).catch(() => path);
    return new ExportOutput(path, { from: `${to}.${randomBytes(4).toString('hex')}.part`, to });
  }

  private constructor(path: string | undefined, renaming: Renaming | undefined) {
    this.#path = path;
    this.#renaming = renaming;
    if (path === undefined) {
      this.#stream = process.stdout;
      this.#finished = Promise.resolve();
      return;
    }
    const options = renaming && { flags: 'wx', mode: 0o600, flush: true };
    const file = createWriteStream(renaming?.from ?? path, options);
    this.#stream = path.endsWith('.gz') ? createGzip() : file;
    if (this.#stream !== file) this.#stream.pipe(file);
    this.#finished = finished(file);
    this.#finished.catch((error: Error) => this.#stream.destroy(error));
    // A stream error is ignored here, because write() or end() reports it.
    this.#stream.on('error', () => undefined);
  }

  /** Whether discard() undoes all that was written, so that the export can begin again. */
  get isRepeatable(): boolean {
    return this.#renaming !== undefined;
  }

  /** Resolves when the stream has accepted the text. Rejects with IO_ERROR. */
  write(text: string): Promise<void> {
    return new Promise((resolve, reject) => {
      const stream = this.#stream;
      const fail = (cause: unknown) => reject(this.#writeError(stream.errored ?? cause));
      if (this.#isEnded) return fail(new Error('the export has ended'));
      // A compressor whose file has failed never calls back.
      // Hundreds of collections may be written at once, each with a listener.
      stream.setMaxListeners(0).once('close', fail);
      stream.write(text, (error) => {
        stream.off('close', fail);
        if (error) fail(error);
        else resolve();
      });
    });
  }

  /** Resolves when all text is written. Rejects with IO_ERROR. */
  async end(): Promise<void> {
    this.#isEnded = true;
    if (this.#path === undefined) return;
    this.#stream.end();
    try {
      await this.#finished;
    } catch (error) {
      throw this.#writeError(error);
    }
  }

  /** Gives a file its final name, after end(). Rejects with IO_ERROR. */
  async publish(): Promise<void> {
    try {
      if (this.#renaming !== undefined) await rename(this.#renaming.from, this.#renaming.to);
    } catch (error) {
      throw this.#writeError(error);
    }
  }

  /** Removes an incomplete file, or marks an incomplete stream. */
  async discard(): Promise<void> {
    if (this.#renaming === undefined) {
      const marked = this.write(INCOMPLETE_LINE).catch(() => undefined);
      const ended = this.end().catch(() => undefined);
      await Promise.all([marked, ended]);
      return;
    }
    this.#isEnded = true;
    this.#stream.destroy();
    await rm(this.#renaming.from, { force: true });
  }

  #writeError(error: unknown): KvorumError {
    const what = `cannot write ${this.#path ?? 'to standard output'}`;
    return new KvorumError(
      'IO_ERROR',
      what,
      'Free disk space, or write to another location.',
      error,
    );
  }
}
