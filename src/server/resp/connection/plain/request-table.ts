// The fast-path requests of one connection, numbered in order of arrival. Each is a row in parallel
// arrays, so that it costs no allocation.
//
//   add() ──► open ── finish() ──► final ── release() ──► released
//     └── needs no other replica ────▲
//
// Requests become final in any order, and are released in order of arrival.

import { assert } from '../../../../base/assert.ts';
import type { ByteSpan } from '../../../../base/bytes.ts';
import type { OrderedBatch, WriteReceipt } from '../../../../dynamo/protocol/request.ts';
import { DELETE, OPEN, type OTHER, REMOTE, type TIMED, WRITE } from './request-state.ts';

type RequestStage = 'open' | 'final' | 'released';

export class RequestTable {
  /** Number of the first request that has not been released. It is at index 0 of the arrays. */
  #first = 0;
  #count = 0;
  /** The end offset of each reply among the encoded replies. */
  readonly #ends: number[] = [];
  readonly #states: number[] = [];
  /** The received chunk that holds each key, and the key's position in that chunk. */
  readonly #chunks: (Buffer | undefined)[] = [];
  readonly #keyStarts: number[] = [];
  readonly #keyLengths: number[] = [];
  readonly #writeReceipts: (WriteReceipt | undefined)[] = [];
  /** The batch of each open write with the flag REMOTE. */
  readonly #batches: (OrderedBatch | undefined)[] = [];
  #openCount = 0;
  #openReads = 0;
  #openDeletes = 0;
  #remoteWrites = 0;
  #remoteReads = 0;

  get firstNumber(): number {
    return this.#first;
  }

  get nextNumber(): number {
    return this.#first + this.#count;
  }

  /** Number of replies that are not released. */
  get count(): number {
    return this.#count;
  }

  get hasOpenWrite(): boolean {
    return this.#openCount > this.#openReads;
  }

  get hasRemoteWrite(): boolean {
    return this.#remoteWrites > 0;
  }

  /** Number of open reads whose values come from another node, or from the disk. */
  get remoteReads(): number {
    return this.#remoteReads;
  }

  stageOf(number: number): RequestStage {
    if (number < this.#first) return 'released';
    return (this.stateOf(number) & OPEN) === 0 ? 'final' : 'open';
  }

  stateOf(number: number): number {
    return this.#states[number - this.#first] as number;
  }

  replyEndOf(number: number): number {
    return this.#ends[number - this.#first] as number;
  }

  batchOf(number: number): OrderedBatch | undefined {
    return this.#batches[number - this.#first];
  }

  /** Adds a request whose encoded reply ends at `replyEnd`, and returns its number. */
  add(state: number, replyEnd: number): number {
    const at = this.#count++;
    this.#states[at] = state;
    this.#ends[at] = replyEnd;
    if ((state & OPEN) !== 0) this.#countOpen(state, 1);
    return this.#first + at;
  }

  addFlag(number: number, flag: typeof TIMED | typeof OTHER): void {
    (this.#states[number - this.#first] as number) |= flag;
  }

  setKey(number: number, key: ByteSpan): void {
    const at = number - this.#first;
    this.#chunks[at] = key.bytes;
    this.#keyStarts[at] = key.from;
    this.#keyLengths[at] = key.length;
  }

  setWrite(number: number, receipt: WriteReceipt | undefined, batch?: OrderedBatch): void {
    this.#writeReceipts[number - this.#first] = receipt;
    this.#batches[number - this.#first] = batch;
  }

  /** Makes a request final, and returns the state that it had. */
  finish(number: number): number {
    assert(this.stageOf(number) === 'open', 'a reply is confirmed or corrected once');
    const state = this.stateOf(number);
    this.#states[number - this.#first] = state & ~OPEN;
    this.#countOpen(state, -1);
    return state;
  }

  /** Counts the final replies at the front, up to `max`. */
  countLeadingFinal(max: number): number {
    const states = this.#states;
    let done = 0;
    while (done < max && ((states[done] as number) & OPEN) === 0) done++;
    return done;
  }

  /** Removes the first `done` replies from the arrays. */
  release(done: number): void {
    assert(done <= this.#count - this.#openCount, 'only final replies are released');
    const left = this.#count - done;
    const releasedBytes = this.#ends[done - 1] as number;
    for (let at = 0; at < left; at++) {
      const from = at + done;
      this.#states[at] = this.#states[from] as number;
      this.#ends[at] = (this.#ends[from] as number) - releasedBytes;
      this.#writeReceipts[at] = this.#writeReceipts[from];
      this.#batches[at] = this.#batches[from];
      this.#chunks[at] = this.#chunks[from];
      this.#keyStarts[at] = this.#keyStarts[from] as number;
      this.#keyLengths[at] = this.#keyLengths[from] as number;
    }
    // Clear the references, so that an idle connection does not retain its last chunk.
    for (let at = left; at < this.#count; at++) {
      this.#writeReceipts[at] = undefined;
      this.#batches[at] = undefined;
      this.#chunks[at] = undefined;
    }
    this.#first += done;
    this.#count = left;
  }

  /** Returns the receipt of the last successful write among the first `count` requests. */
  findLastReceipt(count: number): WriteReceipt | undefined {
    for (let at = count - 1; at >= 0; at--) {
      if (((this.#states[at] as number) & WRITE) === 0) continue;
      const receipt = this.#writeReceipts[at];
      if (receipt !== undefined) return receipt;
    }
    return undefined;
  }

  isUsing(key: ByteSpan): boolean {
    return this.#openCount > 0 && this.#findLast(key, OPEN, OPEN) >= 0;
  }

  isReading(key: ByteSpan): boolean {
    return this.#openReads > 0 && this.#findLast(key, OPEN + WRITE, OPEN) >= 0;
  }

  isWriting(key: ByteSpan): boolean {
    return this.hasOpenWrite && this.#findLast(key, OPEN + WRITE, OPEN + WRITE) >= 0;
  }

  isDeleting(key: ByteSpan): boolean {
    return this.#openDeletes > 0 && this.#findLast(key, OPEN + DELETE, OPEN + DELETE) >= 0;
  }

  /** Returns the number of the key's last open write that was forwarded, or -1. */
  findRemoteWrite(key: ByteSpan): number {
    const bits = OPEN + WRITE + REMOTE;
    return this.#remoteWrites === 0 ? -1 : this.#findLast(key, bits, bits);
  }

  /** Returns the number of the key's last request that has exactly `bits` among `mask`, or -1. */
  #findLast(wanted: ByteSpan, mask: number, bits: number): number {
    for (let at = this.#count - 1; at >= 0; at--) {
      if (((this.#states[at] as number) & mask) !== bits) continue;
      if (this.#keyLengths[at] !== wanted.length) continue;
      if (isKeyAt(wanted, this.#chunks[at] as Buffer, this.#keyStarts[at] as number)) {
        return this.#first + at;
      }
    }
    return -1;
  }

  #countOpen(state: number, change: 1 | -1): void {
    this.#openCount += change;
    if ((state & WRITE) === 0) {
      this.#openReads += change;
      if ((state & REMOTE) !== 0) this.#remoteReads += change;
    } else {
      if ((state & DELETE) !== 0) this.#openDeletes += change;
      if ((state & REMOTE) !== 0) this.#remoteWrites += change;
    }
  }
}

/**
 * Whether `wanted` is at `start`. Compares backwards, because keys usually differ at their ends.
 */
function isKeyAt(wanted: ByteSpan, bytes: Buffer, start: number): boolean {
  for (let i = wanted.length - 1; i >= 0; i--) {
    if (bytes[start + i] !== wanted.bytes[wanted.from + i]) return false;
  }
  return true;
}
