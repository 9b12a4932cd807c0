// The replies that recent log entries carry. A node that has lost the reply to a write looks it up
// on the next leader (reply-lookup.ts), so a change of leader does not swallow a popped element.
//
//   replies   varint count │ fence* │ reply*
//   fence     varint sender │ varint number: no later entry has the sender's attempts up to it
//   reply     varint sender │ varint number │ bytes results (protocol/messages/log-commands.ts)
//
// The replies are kept as they arrive and searched only for a reply look-up, which is rare. They
// are not stored apart from the log: a node that restarts or skips entries knows since when it is
// complete.

import { ByteReader } from '../../../base/bytes.ts';
import { shortenByDrift } from '../../../base/host/clock-drift.ts';
import type { Clock } from '../../../base/host/host.ts';
import { Slabs } from '../../../base/slabs.ts';
import type { ReplyLookup } from '../../../dynamo/protocol/messages/log-commands.ts';

/** A reply look-up comes within the deadline of its commands, which is a few seconds. */
const REMEMBERED_MS = 30_000;
const REMEMBERED_BYTES_MAX = 16 * 1024 * 1024;
/** The memory that the replies of one entry take in addition to their bytes. */
const OVERHEAD_BYTES = 200;
const NO_RESULT = Buffer.alloc(0);

/** One transmission of a command to its leader, which is executed at most once. */
export interface Attempt {
  /** Identifies the run of the node that the client is connected to. */
  readonly sender: number;
  readonly number: number;
  /** The local monotonic time at which the command left that node, or an earlier time. */
  readonly sentMs: number;
}

interface Remembered {
  readonly replies: Buffer;
  readonly appliedMs: number;
  next: Remembered | undefined;
}

export class RememberedReplies {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #startedMs: number;
  /** Identifies this run of this node in its attempts. */
  readonly sender: number;
  readonly #slabs = new Slabs();
  #attempts = 0;
  #oldest: Remembered | undefined;
  #newest: Remembered | undefined;
  #bytes = 0;
  /** Maps a sender to the number up to which its attempts must not be executed. */
  readonly #fences = new Map<number, number>();
  /** Every entry that this node has missed was committed before this monotonic time. */
  #missedMs = Number.NEGATIVE_INFINITY;
  /** The same for the entries whose replies it has forgotten. */
  #forgottenMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<Clock, 'monotonicMs'>, sender: number) {
    this.#clock = clock;
    this.#startedMs = clock.monotonicMs();
    this.sender = sender;
  }

  /** Returns the identity under which a command is sent or logged once. */
  newAttempt(): Attempt {
    return { sender: this.sender, number: ++this.#attempts, sentMs: this.#clock.monotonicMs() };
  }

  /** Records that entries were trimmed before this node started, or that it skips some now. */
  noteMissed(when: 'before-start' | 'now'): void {
    const ms = when === 'now' ? this.#clock.monotonicMs() : this.#startedMs;
    this.#missedMs = Math.max(this.#missedMs, ms);
  }

  /** Keeps the replies of an entry that was applied. */
  add(replies: Buffer): void {
    const r = new ByteReader(replies);
    for (let left = r.varint(); left > 0; left--) this.fence(r.varint(), r.varint());
    const appliedMs = this.#clock.monotonicMs();
    // The copy does not keep the entry's message in memory.
    const added = { replies: this.#slabs.copy(r.rest()), appliedMs, next: undefined };
    if (this.#newest !== undefined) this.#newest.next = added;
    this.#newest = added;
    this.#bytes += added.replies.length + OVERHEAD_BYTES;
    let oldest = this.#oldest ?? added;
    while (oldest.next !== undefined) {
      if (this.#bytes <= REMEMBERED_BYTES_MAX && appliedMs - oldest.appliedMs <= REMEMBERED_MS)
        break;
      this.#bytes -= oldest.replies.length + OVERHEAD_BYTES;
      this.#forgottenMs = oldest.appliedMs;
      oldest = oldest.next;
    }
    this.#oldest = oldest;
  }

  fence(sender: number, number: number): void {
    this.#fences.set(sender, Math.max(number, this.#fences.get(sender) ?? 0));
  }

  /** Whether the attempt may have been looked up, so that its sender takes it for not executed. */
  isFenced({ number, sender, sentMs }: Attempt): boolean {
    return sentMs <= this.#missedMs || number <= (this.#fences.get(sender) ?? 0);
  }

  /** For how long this node has remembered every reply. */
  get completeMs(): number {
    const ms = this.#clock.monotonicMs() - Math.max(this.#missedMs, this.#forgottenMs);
    return Math.min(Math.floor(shortenByDrift(ms)), Number.MAX_SAFE_INTEGER);
  }

  /** Returns the encoded result of each attempt, which is empty if none is remembered. */
  find({ numbers, sender }: ReplyLookup): Buffer[] {
    const found = new Map(numbers.map((number): [number, Buffer] => [number, NO_RESULT]));
    for (let each = this.#oldest; each !== undefined; each = each.next) {
      for (const r = new ByteReader(each.replies); r.left > 0;) {
        const isWanted = r.varint() === sender;
        const number = r.varint();
        const results = r.bytes();
        if (isWanted && found.has(number)) found.set(number, results);
      }
    }
    return [...found.values()];
  }
}
