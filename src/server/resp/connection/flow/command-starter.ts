// Parses the input of a connection and starts its commands, on the fast path or in the pipeline,
// until the input ends or the connection must wait:
//
// - It pauses at the limits of in-flight-limits.ts, for a key on disk, and during a login.
// - It pauses after a few milliseconds of work, until the end of the event-loop tick. Otherwise a
//   pipeline of commands that reply immediately would starve other clients.
// - It is queued while the node cannot admit the next command (admission-queue.ts). If that takes
//   too long, the command is rejected, with everything that arrived in the same chunk.
//
// Arguments are views of the received chunks. Node.js allocates a new buffer for each chunk, so the
// views stay valid for the lifetime of the command.

import type { Clock } from '../../../../base/host/host.ts';
import { SLICE_MS } from '../../../../base/host/time-slices.ts';
import type { SharedBudget } from '../../../../base/shared-budget.ts';
import type { AdmissionQueue, Waiter } from '../../../../redis/server-state/admission-queue.ts';
import type { Session } from '../../../../redis/sessions/session.ts';
import type { RespParser } from '../../protocol/resp-parser.ts';
import type { Pipeline } from '../pipeline.ts';
import type { PlainCommands, TakeResult } from '../plain-commands.ts';
import { CommandReservation } from './command-reservation.ts';
import type { ConnectionState } from './connection-state.ts';
import {
  type InFlightDependencies,
  InFlightLimits,
  type InFlightParts,
} from './in-flight-limits.ts';
import type { ReplyOutput } from './reply-output.ts';
import type { RequestInput } from './request-input.ts';

export interface StarterDependencies extends InFlightDependencies {
  readonly clock: Clock;
  readonly admissionQueue: AdmissionQueue;
  /** Whether eligible reads and writes use the fast path (Store.plain). */
  readonly takesPlain: boolean;
  /** Shared by all connections: memory for commands that are arriving, or large and in flight. */
  readonly commandMemory: SharedBudget;
}

interface StarterParts extends InFlightParts {
  readonly session: Session;
  readonly state: ConnectionState;
  readonly input: RequestInput;
  readonly parser: RespParser;
  /** Asks for a call of endTick() and run() at the end of this tick. */
  requestFlush(): void;
  /** Called when the connection has left the admission queue. */
  onDequeued(): void;
}

const WORK_DEBT_MS_MAX = 5 * SLICE_MS;

export class CommandStarter implements Waiter {
  readonly #dependencies: StarterDependencies;
  readonly #session: Session;
  readonly #state: ConnectionState;
  readonly #input: RequestInput;
  readonly #parser: RespParser;
  readonly #pipeline: Pipeline;
  readonly #fastPath: PlainCommands;
  readonly #output: ReplyOutput;
  readonly #requestFlush: () => void;
  readonly #onDequeued: () => void;
  readonly #limits: InFlightLimits;
  readonly #reservation: CommandReservation;
  /** The parsed command that waits for admission. */
  #nextCommand: readonly Buffer[] | undefined;
  #admissionClass: 'read' | 'write' = 'write';
  /**
   * Whether the commands of this chunk may have waited too long. If so, they are rejected whenever
   * the node is overloaded, and writes are rejected if the node process was suspended.
   */
  #isRejecting = false;
  /**
   * Time spent parsing and starting commands outside the fast path. Each tick subtracts a slice.
   */
  #workedMs = 0;

  constructor(dependencies: StarterDependencies, parts: StarterParts) {
    this.#dependencies = dependencies;
    this.#session = parts.session;
    this.#state = parts.state;
    this.#input = parts.input;
    this.#parser = parts.parser;
    this.#pipeline = parts.pipeline;
    this.#fastPath = parts.fastPath;
    this.#output = parts.output;
    this.#requestFlush = parts.requestFlush;
    this.#onDequeued = parts.onDequeued;
    this.#limits = new InFlightLimits(dependencies, parts);
    const { commandMemory } = dependencies;
    this.#reservation = new CommandReservation(commandMemory, parts.parser, parts.pipeline);
  }

  get admissionClass(): 'read' | 'write' {
    return this.#admissionClass;
  }

  /**
   * Whether the queued command has waited too long. A client that has stopped sending is waiting
   * for its replies and cannot overload the node, so it may wait longer.
   */
  isOverdue(nowMs: number): boolean {
    const { waitMsMax, silentWaitMsMax } = this.#dependencies.server.limits;
    const { writePause, resumedMs = this.#input.receivedMs } = this.#dependencies.store.gate;
    if (writePause !== undefined) return false;
    const sinceMs = Math.max(this.#input.receivedMs, resumedMs);
    const isSilent = this.#input.newestMs - sinceMs < waitMsMax;
    return nowMs - sinceMs >= (isSilent ? silentWaitMsMax : waitMsMax);
  }

  /** Called when the node may admit the queued command, or when it has waited too long. */
  resume(): void {
    this.#state.leaveQueue();
    this.#onDequeued();
  }

  /** Starts as many commands as the limits allow, or none while the input is held back. */
  run(isHeldBack: boolean): void {
    if (this.#state.isPaused && this.#mayResume()) this.#state.resume();
    if (!isHeldBack) this.#execute();
    this.#limits.countMemory();
  }

  endTick(): void {
    // After a command that took several time slices, the connection skips a few ticks.
    this.#workedMs = Math.max(0, Math.min(this.#workedMs, WORK_DEBT_MS_MAX) - SLICE_MS);
  }

  /** Gives back the connection's place in the admission queue and its memory. */
  close(): void {
    this.#dependencies.admissionQueue.leave(this);
    this.#reservation.release();
    this.#limits.release();
  }

  #mayResume(): boolean {
    return !this.#session.isLoggingIn && !this.#fastPath.isLoading && this.#limits.mayResume();
  }

  #execute(): void {
    const reservation = this.#reservation;
    const { clock } = this.#dependencies;
    /** The start time of the current regular command. Fast-path commands do not read the clock. */
    let sinceMs: number | undefined;
    while (this.#state.isParsing) {
      // The end of a regular command also serves as the start of the next.
      let endMs: number | undefined;
      if (sinceMs !== undefined) {
        endMs = clock.monotonicMs();
        this.#workedMs += endMs - sinceMs;
        sinceMs = undefined;
      }
      if (this.#workedMs >= SLICE_MS) this.#requestFlush();
      if (this.#workedMs >= SLICE_MS || !this.#limits.mayStart()) {
        this.#state.pause();
        return;
      }
      const plain = this.#tryFastPath();
      if (plain === 'taken') continue;
      if (plain === 'loading') {
        this.#state.pause();
        return;
      }
      if (plain === 'other' && (this.#parser.hasMore || this.#nextCommand !== undefined)) {
        sinceMs = endMs ?? clock.monotonicMs();
      }
      const args = plain === 'other' ? (this.#nextCommand ?? this.#parser.next()) : undefined;
      if (args === undefined) {
        if (this.#parser.error === undefined && this.#parseMore()) continue;
        if (sinceMs !== undefined) this.#workedMs += clock.monotonicMs() - sinceMs;
        reservation.reserveForUnfinished();
        break;
      }
      if (this.#nextCommand === undefined && !reservation.reserveForComplete(args)) continue;
      if (this.#mustQueue(args)) {
        this.#queue(args);
        return;
      }
      this.#nextCommand = undefined;
      this.#pipeline.execute(args, this.#isRejecting, reservation.handOver());
      this.#limits.noteStarted(args);
      if (this.#session.isQuitting) this.#state.end();
      if (this.#session.isLoggingIn) {
        this.#state.pause();
        return;
      }
      if (this.#output.shouldSendEarly) this.#output.send();
    }
  }

  /** Starts the next command on the fast path if possible. The store applies admission control. */
  #tryFastPath(): TakeResult {
    if (!this.#dependencies.takesPlain) return 'other';
    if (this.#nextCommand !== undefined || this.#isRejecting) return 'other';
    if (this.#session.listening !== undefined || this.#session.tracking !== undefined)
      return 'other';
    const found = this.#fastPath.take(this.#parser);
    if (found === 'taken') {
      this.#reservation.release();
      // The store may acknowledge the command at the end of this tick.
      this.#requestFlush();
    }
    return found;
  }

  #parseMore(): boolean {
    const chunk = this.#input.shift();
    if (chunk === undefined) return false;
    this.#isRejecting = false;
    this.#parser.push(chunk);
    return true;
  }

  #mustQueue(args: readonly Buffer[]): boolean {
    const { gate } = this.#dependencies.store;
    if (this.#isRejecting || !(gate.isFull('read') || gate.isFull('write'))) return false;
    const kind = this.#pipeline.admissionClassOf(args);
    if (kind === undefined || !gate.isFull(kind)) return false;
    this.#admissionClass = kind;
    this.#isRejecting = this.isOverdue(this.#dependencies.clock.monotonicMs());
    return !this.#isRejecting;
  }

  #queue(args: readonly Buffer[]): void {
    this.#nextCommand = args;
    this.#state.joinQueue();
    this.#dependencies.admissionQueue.join(this);
  }
}
