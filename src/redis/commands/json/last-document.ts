// The large document that a read has parsed last, so that the reads of a pipeline parse it once.
// It is found by its text, so no write needs to invalidate it, and it reveals nothing to a reader
// that has not read the same text. Reads that run side by side also share the steps of the parser.

import type { Clock, Timer } from '../../../base/host/host.ts';
import { parseJsonInSteps } from '../../../parts/datatypes/json/parser.ts';
import type { Json } from '../../../parts/datatypes/json/value.ts';
import type { Steps } from '../../../parts/datatypes/steps.ts';

/** A shorter text is parsed in less than a tenth of a millisecond. */
const TEXT_BYTES_MIN = 2 * 1024;
/** A parsed document takes many times the memory of its text, so an unused document is dropped. */
const KEPT_MS = 250;

export class LastDocument {
  /** The number of texts that have been parsed in order to be kept. */
  parseCount = 0;
  readonly #clock: Clock;
  #last: ParsedText | undefined;
  #isUsed = false;
  #timer: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The caller must not change the result. Throws like parseJsonInSteps(). */
  parse(text: Buffer): Steps<Json> {
    if (text.length < TEXT_BYTES_MIN) return parseJsonInSteps(text);
    if (this.#last?.text.equals(text) !== true) {
      this.#last = new ParsedText(Buffer.from(text));
      this.parseCount += 1;
    }
    this.#isUsed = true;
    this.#timer ??= this.#clock.after(KEPT_MS, () => this.#dropIfUnused());
    return this.#last.finish();
  }

  close(): void {
    this.#timer?.cancel();
  }

  #dropIfUnused(): void {
    this.#timer = this.#isUsed ? this.#clock.after(KEPT_MS, () => this.#dropIfUnused()) : undefined;
    if (!this.#isUsed) this.#last = undefined;
    this.#isUsed = false;
  }
}

class ParsedText {
  readonly text: Buffer;
  readonly #parser: Steps<Json>;
  #result: { readonly root: Json } | { readonly error: unknown } | undefined;

  constructor(text: Buffer) {
    this.text = text;
    this.#parser = parseJsonInSteps(text);
  }

  /** Performs the steps that no other reader has performed. */
  *finish(): Steps<Json> {
    while (this.#result === undefined) {
      this.#step();
      if (this.#result === undefined) yield;
    }
    if ('error' in this.#result) throw this.#result.error;
    return this.#result.root;
  }

  #step(): void {
    try {
      const { done, value } = this.#parser.next();
      if (done) this.#result = { root: value };
    } catch (error) {
      this.#result = { error };
    }
  }
}
