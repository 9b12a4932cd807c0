// Content that is read from files and reloaded when they change: certificates and secrets. The
// files are polled every ten seconds, which costs 0.1 ms. A file watcher would miss changes,
// because Kubernetes replaces a directory behind a symbolic link, and network file systems report
// nothing.

import { messageOf } from '../errors.ts';
import type { Clock, Log, Timer } from './host.ts';

const POLL_MS = 10_000;

export interface LiveFilesOptions<Content> {
  /** The name for log lines, such as `certificate`. */
  readonly name: string;
  /**
   * Reads the files. Returns `known` itself if nothing has changed. Rejects if they cannot be used.
   */
  readonly read: (known?: Content) => Promise<Content>;
  readonly clock: Clock;
  readonly log: Log;
  readonly lookMs?: number;
  /** Called after each poll of the files. */
  readonly onLook?: () => void;
}

export class LiveFiles<Content> {
  readonly #options: LiveFilesOptions<Content>;
  readonly #listeners: (() => void)[] = [];
  #content: Content;
  #fault: string | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  /** Reads the files and starts polling. Rejects if the files cannot be used. */
  static async open<Content>(options: LiveFilesOptions<Content>): Promise<LiveFiles<Content>> {
    return new LiveFiles(options, await options.read());
  }

  private constructor(options: LiveFilesOptions<Content>, content: Content) {
    this.#options = options;
    this.#content = content;
    this.#schedulePoll();
  }

  get content(): Content {
    return this.#content;
  }

  /**
   * Why the current files cannot be used, in which case the content is still from the earlier
   * files.
   */
  get fault(): string | undefined {
    return this.#fault;
  }

  /** Calls `run` whenever the content has changed. */
  onChange(run: () => void): void {
    this.#listeners.push(run);
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #schedulePoll(): void {
    if (this.#isClosed) return;
    const { clock, lookMs = POLL_MS } = this.#options;
    this.#timer = clock.about(lookMs, () => void this.#poll().finally(() => this.#schedulePoll()));
  }

  async #poll(): Promise<void> {
    const { name, read, log, onLook } = this.#options;
    try {
      const content = await read(this.#content);
      this.#fault = undefined;
      if (content === this.#content) return;
      this.#content = content;
      for (const run of this.#listeners) run();
      log.info('files-renewed', { name });
    } catch (error) {
      const why = messageOf(error);
      // Warn only on the second failure, because the first may catch the files halfway through an
      // update.
      if (why === this.#fault) log.warn('files-not-renewed', { name, why });
      this.#fault = why;
    } finally {
      onLook?.();
    }
  }
}
