// Reads from the device without the page cache, in batches: one io_submit() starts all reads of a
// tick, and one io_getevents() collects those that have ended. That takes a third of the kernel's
// time for reads through the page cache, and fetches sectors instead of whole pages.
//
// Files must be open with O_DIRECT. The reads have RWF_NOWAIT, so the kernel refuses a read instead
// of blocking the caller. No error is reported: the caller repeats a read that has not delivered
// all its bytes in the ordinary way (read-queue.ts). The kernel's iocb and io_event are:
//
//   request   data u64 · key u32 · read flags u32 · operation u16 · priority u16 · descriptor u32 ·
//             buffer u64 · length u64 · offset u64 · 0 u64 · flags u32 · eventfd u32
//   event     data u64 · request u64 · result i64 · 0 i64

import { closeSync, constants, read } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { loadFfi } from './ffi.ts';
import { SYSTEM_CALLS } from './system-calls.ts';

/** A read that does not fit into a buffer with its alignment is not direct. */
const BUFFER_BYTES = 32 * 1024;
/** The sector sizes of devices. The larger size applies once a device has rejected a read. */
const SMALL_SECTOR_BYTES = 512;
const LARGE_SECTOR_BYTES = 4096;
/** After this many reads in a row that the system has rejected, no more are tried. */
const REJECTIONS_MAX = 256;

const REQUEST_WORDS = 16;
const READ_FLAGS = 3;
const DESCRIPTOR = 5;
const BUFFER = 6;
const LENGTH = 8;
const OFFSET = 10;
const FLAGS = 14;
const EVENT_DESCRIPTOR = 15;
const EVENT_WORDS = 8;
const RESULT = 4;

const RWF_NOWAIT = 8;
const IOCB_FLAG_RESFD = 1;
const EFD_CLOEXEC = 0o2000000;
const EINVAL = 22;
const FUNCTIONS = {
  syscall: { arguments: ['int64', 'int64', 'int64', 'int64', 'int64', 'int64'], return: 'int64' },
  eventfd: { arguments: ['int32', 'int32'], return: 'int32' },
} as const;

/** The calls of the kernel for one context of asynchronous reads. */
export interface AioContext {
  readonly eventDescriptor: number;
  addressOf(memory: ArrayBuffer): bigint;
  /** Returns the number of requests that have started, or -1. */
  submit(count: number, pointersAddress: bigint): number;
  /** Returns the number of events, without waiting for any. */
  getEvents(countMax: number, eventsAddress: bigint): number;
  close(): void;
}

export interface DirectRead {
  readonly offset: number;
  readonly length: number;
}

/** Receives the bytes of a read, which are valid during the call, or undefined if it has failed. */
export type OnDirectRead<Read> = (read: Read, bytes: Buffer | undefined) => void;

/** Returns undefined if the system refuses, as seccomp and a low fs.aio-max-nr do. */
export function openAioContext(readsMax: number): AioContext | undefined {
  const ffi = loadFfi();
  if (ffi === undefined) return undefined;
  const { eventfd, syscall } = ffi.dlopen(null, FUNCTIONS).functions;
  /** The id of the context, followed by a timeout of 0 seconds and 0 nanoseconds. */
  const words = new BigInt64Array(new ArrayBuffer(24));
  const address = ffi.getRawPointer(words.buffer);
  if (Number(syscall(SYSTEM_CALLS.io_setup, BigInt(readsMax), address, 0n, 0n, 0n)) !== 0) {
    return undefined;
  }
  const destroy = () => syscall(SYSTEM_CALLS.io_destroy, words[0] as bigint, 0n, 0n, 0n, 0n);
  const eventDescriptor = Number(eventfd(0, EFD_CLOEXEC));
  if (eventDescriptor < 0) {
    destroy();
    return undefined;
  }
  const context: AioContext = {
    eventDescriptor,
    addressOf: (memory) => ffi.getRawPointer(memory),
    submit(count, pointers) {
      const id = words[0] as bigint;
      return Number(syscall(SYSTEM_CALLS.io_submit, id, BigInt(count), pointers, 0n, 0n));
    },
    getEvents(countMax, events) {
      const id = words[0] as bigint;
      const timeout = address + 8n;
      return Number(syscall(SYSTEM_CALLS.io_getevents, id, 0n, BigInt(countMax), events, timeout));
    },
    close() {
      destroy();
      closeSync(eventDescriptor);
    },
  };
  // A read that can be started but not collected would never end.
  if (context.submit(0, 0n) === 0 && context.getEvents(0, 0n) === 0) return context;
  context.close();
  return undefined;
}

/** Opens the file of a descriptor again, for direct reads. Resolves with undefined on failure. */
export function openDirect(fd: number): Promise<FileHandle | undefined> {
  // Unlike the name of the file, this path cannot have been given to another file.
  const flags = constants.O_RDONLY | constants.O_DIRECT;
  return open(`/proc/self/fd/${fd}`, flags).catch(() => undefined);
}

export class DirectReads<Read extends DirectRead> {
  readonly #context: AioContext;
  /** Each read has a slot: an element of this array, a request and a buffer. */
  readonly #reads: (Read | undefined)[];
  readonly #freeSlots: number[];
  /** The slots of the reads that the next submit() starts. */
  #added: number[] = [];
  readonly #requests: Uint32Array;
  readonly #requestAddresses: bigint[];
  readonly #pointers: BigUint64Array;
  readonly #pointersAddress: bigint;
  readonly #events: Int32Array;
  readonly #eventsAddress: bigint;
  readonly #buffers: Buffer;
  readonly #eventCount = Buffer.alloc(8);
  #sectorBytes = SMALL_SECTOR_BYTES;
  #rejections = 0;

  constructor(context: AioContext, readsMax: number) {
    this.#context = context;
    this.#reads = Array.from({ length: readsMax }, () => undefined);
    this.#freeSlots = this.#reads.map((_, slot) => readsMax - 1 - slot);
    const requests = new ArrayBuffer(4 * REQUEST_WORDS * readsMax);
    const pointers = new ArrayBuffer(8 * readsMax);
    const events = new ArrayBuffer(4 * EVENT_WORDS * readsMax);
    const buffers = new ArrayBuffer(BUFFER_BYTES * readsMax + LARGE_SECTOR_BYTES);
    const padding = Number(-context.addressOf(buffers) & BigInt(LARGE_SECTOR_BYTES - 1));
    this.#requests = new Uint32Array(requests);
    this.#pointers = new BigUint64Array(pointers);
    this.#pointersAddress = context.addressOf(pointers);
    this.#events = new Int32Array(events);
    this.#eventsAddress = context.addressOf(events);
    this.#buffers = Buffer.from(buffers, padding);
    this.#requestAddresses = this.#reads.map((_, slot) => {
      const at = slot * REQUEST_WORDS;
      const buffer = context.addressOf(buffers) + BigInt(padding + slot * BUFFER_BYTES);
      new BigUint64Array(requests)[(at + BUFFER) / 2] = buffer;
      this.#requests[at] = slot;
      this.#requests[at + READ_FLAGS] = RWF_NOWAIT;
      this.#requests[at + FLAGS] = IOCB_FLAG_RESFD;
      this.#requests[at + EVENT_DESCRIPTOR] = context.eventDescriptor;
      return context.addressOf(requests) + BigInt(4 * at);
    });
  }

  /** Number of reads that have started, and have not been collected. */
  get startedCount(): number {
    return this.#reads.length - this.#freeSlots.length - this.#added.length;
  }

  /** Whether add() takes a read of this length. */
  accepts(length: number): boolean {
    const fits = length <= BUFFER_BYTES - LARGE_SECTOR_BYTES;
    return fits && this.#freeSlots.length > 0 && this.#rejections < REJECTIONS_MAX;
  }

  add(fd: number, read: Read): void {
    const slot = this.#freeSlots.pop() as number;
    const sectorBytes = this.#sectorBytes;
    const from = Math.floor(read.offset / sectorBytes) * sectorBytes;
    const to = Math.ceil((read.offset + read.length) / sectorBytes) * sectorBytes;
    const at = slot * REQUEST_WORDS;
    this.#requests[at + DESCRIPTOR] = fd;
    this.#requests[at + LENGTH] = to - from;
    this.#requests[at + OFFSET] = from >>> 0;
    this.#requests[at + OFFSET + 1] = from / 2 ** 32;
    this.#reads[slot] = read;
    this.#added.push(slot);
  }

  /** Starts the added reads. Calls `onEnd` for those that the system does not take. */
  submit(onEnd: OnDirectRead<Read>): void {
    const slots = this.#added;
    if (slots.length === 0) return;
    this.#added = [];
    for (let at = 0; at < slots.length; at++) {
      this.#pointers[at] = this.#requestAddresses[slots[at] as number] as bigint;
    }
    const started = Math.max(0, this.#context.submit(slots.length, this.#pointersAddress));
    for (const slot of slots.slice(started)) {
      this.#rejections += 1;
      onEnd(this.#release(slot), undefined);
    }
  }

  /** Calls `onEnd` for each read that has ended. It may add reads, but must not submit them. */
  collect(onEnd: OnDirectRead<Read>): void {
    if (this.startedCount === 0) return;
    const count = this.#context.getEvents(this.#reads.length, this.#eventsAddress);
    for (let event = 0; event < count; event++) {
      const slot = this.#events[event * EVENT_WORDS] as number;
      const bytes = this.#bytesOf(slot, this.#events[event * EVENT_WORDS + RESULT] as number);
      // The kernel writes to the buffer again only after the next submit().
      onEnd(this.#release(slot), bytes);
    }
  }

  /**
   * Calls `onReady` when a read has ended, or earlier. That takes a thread of the pool, so call it
   * only while a read has started.
   */
  wait(onReady: () => void): void {
    read(this.#context.eventDescriptor, this.#eventCount, 0, 8, null, onReady);
  }

  /** `result` is the number of bytes that were read, or a negative error number. */
  #bytesOf(slot: number, result: number): Buffer | undefined {
    const { offset, length } = this.#reads[slot] as Read;
    const skipped = (offset >>> 0) - (this.#requests[slot * REQUEST_WORDS + OFFSET] as number);
    if (result < skipped + length) {
      if (result !== -EINVAL) return undefined;
      this.#sectorBytes = LARGE_SECTOR_BYTES;
      this.#rejections += 1;
      return undefined;
    }
    this.#rejections = 0;
    const from = slot * BUFFER_BYTES + skipped;
    return this.#buffers.subarray(from, from + length);
  }

  #release(slot: number): Read {
    const released = this.#reads[slot] as Read;
    this.#reads[slot] = undefined;
    this.#freeSlots.push(slot);
    return released;
  }
}
