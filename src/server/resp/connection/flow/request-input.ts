// The input of a connection between its socket and its parser:
//
//   socket ──pause──► spool ──► inbox ──► parser
//
// A client may write its whole pipeline before it reads a reply, or before it ends a blocking
// command or a pause on another connection. Only such input goes through the spool
// (read-ahead/read-ahead.ts).

import type { Socket } from 'node:net';
import type { Clock } from '../../../../base/host/host.ts';
import { ReadAhead, type ReadAheadOwner } from '../../../read-ahead/read-ahead.ts';
import type { SpoolSpace } from '../../../read-ahead/spool-space.ts';
import { type Chunk, Inbox } from './inbox.ts';

export interface InputDependencies {
  readonly clock: Clock;
  readonly spools: SpoolSpace;
}

interface InputParts {
  readonly socket: Socket;
  readonly owner: ReadAheadOwner;
}

export class RequestInput {
  /** Whether the client has closed its side of the connection. */
  hasClientEnded = false;
  readonly #dependencies: InputDependencies;
  readonly #socket: Socket;
  readonly #owner: ReadAheadOwner;
  readonly #inbox = new Inbox();
  /** Created when reading first stops. Its spool has the input that follows the inbox. */
  #readAhead: ReadAhead | undefined;
  #receivedMs = 0;
  #isReading = true;

  constructor(dependencies: InputDependencies, parts: InputParts) {
    this.#dependencies = dependencies;
    this.#socket = parts.socket;
    this.#owner = parts.owner;
  }

  /** When the chunk that is being parsed arrived. */
  get receivedMs(): number {
    return this.#receivedMs;
  }

  /** When the last chunk arrived, parsed or not. */
  get newestMs(): number {
    return this.#inbox.newestMs;
  }

  get isEmpty(): boolean {
    return this.#inbox.isEmpty && !this.hasSpooledInput;
  }

  get isFull(): boolean {
    return this.#inbox.isFull;
  }

  get hasSpooledInput(): boolean {
    return this.#readAhead?.spool.isEmpty === false;
  }

  push(chunk: Buffer, nowMs: number): void {
    const readAhead = this.#readAhead;
    if (readAhead?.isActive || readAhead?.spool.isEmpty === false) readAhead.spool.push(chunk);
    else this.#inbox.push(chunk, nowMs);
  }

  /** Removes the next chunk, if it is in memory. */
  shift(): Buffer | undefined {
    const chunk = this.#inbox.shift() ?? this.#takeSpooledChunk();
    if (chunk === undefined) return undefined;
    this.#receivedMs = chunk.receivedMs;
    return chunk.bytes;
  }

  /** Returns whether a connection that needs no input should read nevertheless. */
  shouldReadAhead(): boolean {
    const { clock, spools } = this.#dependencies;
    this.#readAhead ??= new ReadAhead(spools, clock, this.#owner);
    return this.#readAhead.shouldRead();
  }

  /** Stops reading ahead if the wait for the client has ended. */
  checkWait(): void {
    if (!this.#readAhead?.hasWaited || this.#owner.isWaitingForClient()) return;
    this.#readAhead.stop();
    this.#receivedMs = this.#dependencies.clock.monotonicMs();
    this.#inbox.restartWaits(this.#receivedMs);
  }

  setReading(isWanted: boolean): void {
    if (isWanted === this.#isReading) return;
    this.#isReading = isWanted;
    if (isWanted) {
      this.#socket.resume();
    } else {
      this.#socket.pause();
      this.#inbox.pauseReading(this.#dependencies.clock.monotonicMs());
    }
  }

  close(): void {
    this.#readAhead?.close();
  }

  #takeSpooledChunk(): Chunk | undefined {
    const bytes = this.#readAhead?.spool.shift();
    if (bytes === undefined) return undefined;
    const receivedMs = this.#dependencies.clock.monotonicMs();
    this.#inbox.restartWaits(receivedMs);
    return { bytes, receivedMs };
  }
}
