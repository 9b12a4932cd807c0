// Lets a command such as PUBLISH wait for the earlier commands of its connection without holding up
// the later commands. Such a _deferred_ command starts in its turn, and is checked against the
// session of that moment. Only its handler runs later.
//
//   SET a   INCR b   PUBLISH   SET c   PUBLISH   SET d
//   └── section ─┘             └─────┘           └─────┘
//
// The deferred commands divide the other commands into sections. A handler runs when all earlier
// sections have had their effects, so a subscriber finds the writes that a message announces. The
// next section then publishes its own events and messages, which it has held back until then.

import type { Clock } from '../../../base/host/host.ts';
import { SLICE_MS } from '../../../base/host/time-slices.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { Reply } from '../../../redis/commands/replies/reply.ts';
import { type ClientCommand, SILENCE } from '../../../redis/routing/client-command.ts';
import { PipelineSection } from '../../../redis/routing/pipeline-section.ts';
import type { FastPathReplies } from './fast-path-replies.ts';

interface DeferredDependencies {
  readonly clock: Clock;
  readonly fastPath: FastPathReplies;
  /** Calls the handler of a command, and returns its reply. It does not throw. */
  run(command: ClientCommand): MaybePromise<Reply>;
  /** Called after handlers have run, so that other commands may start. */
  onProgress(): void;
}

interface Entry {
  readonly command: ClientCommand;
  readonly before: PipelineSection;
  readonly after: PipelineSection;
}

/** A closed connection is not told when its fast-path requests end, so it checks this often. */
const CLOSED_POLL_MS = 10;

export class DeferredCommands {
  readonly #dependencies: DeferredDependencies;
  readonly #entries: Entry[] = [];
  #lastSection = new PipelineSection();
  /** The arrival number of the first command that was dropped with its connection. */
  #firstDropped = Number.POSITIVE_INFINITY;
  /** Whether handlers are running, or pause after a time slice. */
  #isBusy = false;
  #workedMs = 0;

  constructor(dependencies: DeferredDependencies) {
    this.#dependencies = dependencies;
    this.#lastSection.release();
  }

  /** Registers each command when it arrives. */
  add(command: ClientCommand): void {
    const { claim } = command;
    const before = this.#lastSection;
    command.section = before;
    if (claim !== 'deferred') {
      command.hasPendingEffects = claim !== 'free' && claim !== 'queued' && claim !== 'modifier';
      if (command.hasPendingEffects) before.pendingCount += 1;
    } else if (!this.#isDue(command, before)) {
      command.isDeferred = true;
      this.#lastSection = new PipelineSection();
      this.#entries.push({ command, before, after: this.#lastSection });
    }
  }

  /** Records that a command will have no further effects. */
  noteEffects(command: ClientCommand): void {
    if (command.hasPendingEffects) (command.section as PipelineSection).pendingCount -= 1;
    command.hasPendingEffects = false;
  }

  /** Keeps the later messages from announcing a write that will never happen. */
  noteDropped(command: ClientCommand): void {
    if (!command.hasPendingEffects) return;
    this.#firstDropped = Math.min(this.#firstDropped, command.arrival);
    this.noteEffects(command);
  }

  /** Runs the handlers that have nothing left to wait for, in time slices. */
  runDue(): void {
    if (this.#isBusy || !this.#isFirstDue()) return;
    const { clock, onProgress } = this.#dependencies;
    this.#isBusy = true;
    do {
      const sinceMs = clock.monotonicMs();
      this.#run(this.#entries.shift() as Entry);
      this.#workedMs += clock.monotonicMs() - sinceMs;
      onProgress();
    } while (this.#workedMs < SLICE_MS && this.#isFirstDue());
    if (this.#workedMs < SLICE_MS) this.#isBusy = false;
    else clock.atTickEnd(() => this.#resume());
  }

  /** Keeps running the handlers for a closed connection, whose writes are still under way. */
  drain(): void {
    if (this.#entries.length === 0) return;
    this.#dependencies.clock.after(CLOSED_POLL_MS, () => {
      this.runDue();
      this.drain();
    });
  }

  #resume(): void {
    this.#isBusy = false;
    this.#workedMs = 0;
    this.runDue();
  }

  #isFirstDue(): boolean {
    if (this.#entries.length === 0) return false;
    const { before, command } = this.#entries[0] as Entry;
    return this.#isDue(command, before);
  }

  #isDue({ fastPathEnd }: ClientCommand, before: PipelineSection): boolean {
    if (before.isHeld || before.pendingCount > 0) return false;
    return this.#dependencies.fastPath.firstOpenNumber() >= fastPathEnd;
  }

  #run({ after, command }: Entry): void {
    command.isDeferred = false;
    // The command has failed its checks, or its start is still to come and will run the handler.
    if (command.stage !== 'running') {
      after.release();
      return;
    }
    const reply = command.arrival > this.#firstDropped ? SILENCE : this.#dependencies.run(command);
    after.release();
    command.onReply(reply);
  }
}
