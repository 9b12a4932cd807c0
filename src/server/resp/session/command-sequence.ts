// Keeps the commands that one connection sends to a leader in order, without a round trip between
// them. Each such command takes a ticket when it arrives. It may send its request as soon as all
// earlier tickets have sent theirs, and the log executes the requests of one stream in that order.
//
// A leader may decline a transaction (server/resp/routing/run-atomically.ts), and then skips the
// requests that follow it. The sequence recovers by running the tickets that are open at that
// moment one at a time.

import { KvorumError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { CommandStream } from '../../../node/store.ts';

/** An outcome of the store, which is marked if the leader has skipped the request. */
interface Outcome {
  readonly kind: string;
  readonly isSkipped?: true;
}

/** The position of one command in the sequence of its connection. */
export interface Ticket {
  /**
   * Sends a request after the requests of all earlier tickets, and again if the leader skips it.
   * Rejects with CLOSED if the connection closes before the request is sent.
   */
  send<Result extends Outcome>(
    request: (stream: CommandStream) => MaybePromise<Result>,
  ): MaybePromise<Result>;
  /**
   * Like send(), if the request can leave at once, and without a second attempt. Returns false if
   * it cannot, or if `request` does.
   */
  trySend(request: (stream: CommandStream) => boolean): boolean;
  /**
   * Must be called before send() if the leader has declined or skipped the request of trySend().
   */
  recover(): void;
  /**
   * Waits until all earlier tickets have ended, and holds back later tickets until this ticket
   * ends. A command needs this if it takes more than one request.
   */
  runAlone(): Promise<void> | undefined;
  /** Waits until all earlier tickets have ended. */
  whenFirst(): Promise<void> | undefined;
  /** Returns the distance to the oldest ticket that has not ended. */
  countEarlier(): number;
  /** Must be called when the command has finished, whether or not it has sent a request. */
  end(): void;
}

interface Entry {
  readonly number: number;
  next: Entry | undefined;
  /** Whether the ticket has sent its request or has ended. */
  isSent: boolean;
  isEnded: boolean;
  /** Continues the command, which waits until it may send or, with `needsFirst`, is the first. */
  resume: (() => void) | undefined;
  needsFirst: boolean;
}

export class CommandSequence {
  #stream = newStream();
  /** The oldest ticket that has not ended, and the newest ticket. */
  #first: Entry | undefined;
  #last: Entry | undefined;
  /** The oldest ticket that has not sent its request. */
  #firstUnsent: Entry | undefined;
  #count = 0;
  /** While a ticket up to this number is open, only the first ticket may send. */
  #serialUntil = 0;
  #isAdvancing = false;
  #isClosed = false;

  takeTicket(): Ticket {
    const entry: Entry = {
      number: ++this.#count,
      next: undefined,
      isSent: false,
      isEnded: false,
      resume: undefined,
      needsFirst: false,
    };
    if (this.#last !== undefined) this.#last.next = entry;
    this.#last = entry;
    this.#first ??= entry;
    this.#firstUnsent ??= entry;
    return {
      send: (request) => this.#send(entry, request),
      trySend: (request) => this.#trySend(entry, request),
      recover: () => this.#recover(entry),
      runAlone: () => {
        this.#beginSerial();
        return this.#whenFirst(entry);
      },
      whenFirst: () => this.#whenFirst(entry),
      countEarlier: () => Math.max(0, entry.number - (this.#first ?? entry).number),
      end: () => {
        entry.isSent = true;
        entry.isEnded = true;
        this.#advance();
      },
    };
  }

  /** Releases all waiting tickets, because the tickets before them may never end. */
  close(): void {
    this.#isClosed = true;
    for (let entry = this.#first; entry !== undefined; entry = entry.next) resume(entry);
  }

  #send<Result extends Outcome>(
    entry: Entry,
    request: (stream: CommandStream) => MaybePromise<Result>,
  ): MaybePromise<Result> {
    if (this.#maySend(entry)) return this.#sendNow(entry, request);
    return new Promise((resolve, reject) => {
      // The request leaves inside the callback, so that no later ticket can overtake it.
      entry.needsFirst = false;
      entry.resume = () => {
        try {
          if (this.#isClosed) throw closed();
          resolve(this.#sendNow(entry, request));
        } catch (thrown) {
          reject(thrown);
        }
      };
      if (this.#isClosed) resume(entry);
    });
  }

  #sendNow<Result extends Outcome>(
    entry: Entry,
    request: (stream: CommandStream) => MaybePromise<Result>,
  ): MaybePromise<Result> {
    const outcome = request(this.#streamOf(entry));
    this.#noteSent(entry);
    if (!(outcome instanceof Promise)) return this.#resendIfSkipped(entry, request, outcome);
    return outcome.then((each) => this.#resendIfSkipped(entry, request, each));
  }

  #trySend(entry: Entry, request: (stream: CommandStream) => boolean): boolean {
    if (!this.#maySend(entry) || !request(this.#streamOf(entry))) return false;
    this.#noteSent(entry);
    return true;
  }

  #streamOf({ number }: Entry): CommandStream {
    // A request that runs alone needs no order, and a new stream cannot be skipped.
    if (number <= this.#serialUntil) this.#stream = newStream();
    return this.#stream;
  }

  #noteSent(entry: Entry): void {
    entry.isSent = true;
    this.#advance();
  }

  #resendIfSkipped<Result extends Outcome>(
    entry: Entry,
    request: (stream: CommandStream) => MaybePromise<Result>,
    outcome: Result,
  ): MaybePromise<Result> {
    if (outcome.isSkipped !== true) return outcome;
    // The outcome of the declined transaction may be late or lost, so the skip begins the recovery
    // too.
    this.#recover(entry);
    return this.#send(entry, request);
  }

  #recover(entry: Entry): void {
    if (entry.number > this.#serialUntil) this.#beginSerial();
  }

  #beginSerial(): void {
    this.#serialUntil = this.#count;
    this.#stream = newStream();
  }

  #maySend(entry: Entry): boolean {
    const first = this.#first;
    if (entry === first) return true;
    return entry === this.#firstUnsent && (first as Entry).number > this.#serialUntil;
  }

  #whenFirst(entry: Entry): Promise<void> | undefined {
    if (entry === this.#first || this.#isClosed) return undefined;
    return new Promise((resolve) => {
      entry.needsFirst = true;
      entry.resume = resolve;
    });
  }

  /** Resumes the tickets that may continue. It loops, because each may release the next. */
  #advance(): void {
    if (this.#isAdvancing) return;
    this.#isAdvancing = true;
    for (;;) {
      while (this.#first?.isEnded) this.#first = this.#first.next;
      while (this.#firstUnsent?.isSent) this.#firstUnsent = this.#firstUnsent.next;
      const first = this.#first;
      const unsent = this.#firstUnsent;
      if (first?.resume !== undefined) resume(first);
      else if (unsent?.resume !== undefined && !unsent.needsFirst && this.#maySend(unsent)) {
        resume(unsent);
      } else break;
    }
    this.#isAdvancing = false;
  }
}

function newStream(): CommandStream {
  return { isSequential: true };
}

function resume(entry: Entry): void {
  const callback = entry.resume;
  entry.resume = undefined;
  callback?.();
}

function closed(): KvorumError {
  return new KvorumError('CLOSED', 'the connection has closed', 'Nothing was done.');
}
