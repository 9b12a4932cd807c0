// The destination of `kvorum export --follow`: standard output, or a file to which it appends.

import { existsSync, fdatasyncSync, fstatSync, openSync, statSync, writeFileSync } from 'node:fs';
import { badOption, KvorumError } from '../../../base/errors.ts';
import { handOverFile } from '../file-owner.ts';
import { finishLastLine } from './last-line.ts';

export class FeedOutput {
  readonly #name: string;
  /** The descriptor of the output file; undefined if the output is a pipe or a terminal. */
  readonly #file: number | undefined;

  /** The file stays open until the process ends. Throws BAD_OPTION or IO_ERROR. */
  constructor(path = '-') {
    this.#name = path === '-' ? 'standard output' : path;
    if (path === '-') {
      this.#file = fstatSync(process.stdout.fd).isFile() ? process.stdout.fd : undefined;
      return;
    }
    try {
      if (path.endsWith('.gz') || statSync(path, { throwIfNoEntry: false })?.isFile() === false) {
        const why = `--follow appends only to an uncompressed, regular file, which ${path} is not`;
        throw badOption(why, 'Name another file, or redirect standard output.');
      }
      const isNew = !existsSync(path);
      this.#file = openSync(path, 'a+', 0o600);
      if (isNew) handOverFile(path);
      finishLastLine(this.#file);
    } catch (error) {
      throw error instanceof KvorumError ? error : this.#writeError(error);
    }
  }

  /** Resolves when the operating system has the lines. Rejects with IO_ERROR. */
  async write(lines: readonly string[]): Promise<void> {
    const text = `${lines.join('\n')}\n`;
    try {
      if (this.#file !== undefined) return writeFileSync(this.#file, text);
      await new Promise<void>((resolve, reject) => {
        process.stdout.write(text, (error) => (error ? reject(error) : resolve()));
      });
    } catch (error) {
      throw this.#writeError(error);
    }
  }

  /** Makes the lines in a file durable. Throws IO_ERROR. */
  sync(): void {
    try {
      if (this.#file !== undefined) fdatasyncSync(this.#file);
    } catch (error) {
      throw this.#writeError(error);
    }
  }

  #writeError(cause: unknown): KvorumError {
    const fix = 'Free disk space, or write to another location.';
    return new KvorumError('IO_ERROR', `cannot write to ${this.#name}`, fix, cause);
  }
}
