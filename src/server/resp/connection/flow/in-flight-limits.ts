// Decides whether a connection may start another command, from the number of its commands in flight
// and the memory that they are expected to use. While the disk is behind with flushes, a connection
// runs one write at a time.

import type { SharedBudget } from '../../../../base/shared-budget.ts';
import type { Store } from '../../../../cluster/node/store.ts';
import type { RespServerInfo } from '../../../../redis/server-state/server-state.ts';
import type { Pipeline } from '../pipeline.ts';
import type { PlainCommands } from '../plain-commands.ts';
import type { ReplyOutput } from './reply-output.ts';

export interface InFlightDependencies {
  readonly server: RespServerInfo;
  readonly store: Store;
  readonly replyMemory: SharedBudget;
  /** Shared by all connections: memory that pipelines of large values are expected to use. */
  readonly pipelineMemory: SharedBudget;
}

export interface InFlightParts {
  readonly pipeline: Pipeline;
  readonly fastPath: PlainCommands;
  readonly output: ReplyOutput;
}

/** Number of replies that may queue behind earlier replies, per command allowed in flight. */
const REPLIES_PER_COMMAND = 16;
/** A pipeline expected to use less memory than this is not counted and never waits for others. */
const LARGE_PIPELINE_BYTES = 128 * 1024;
/** The memory that the commands of one connection may use while reply memory is scarce. */
const SCARCE_PIPELINE_BYTES_MAX = 32 * 1024;

export class InFlightLimits {
  readonly #dependencies: InFlightDependencies;
  readonly #pipeline: Pipeline;
  readonly #fastPath: PlainCommands;
  readonly #output: ReplyOutput;
  /** Whether the last regular command was a write that started while flushes were behind. */
  #isWriteThrottled = false;
  /** Bytes that this connection has added to `pipelineMemory`. */
  #pipelineBytes = 0;

  constructor(dependencies: InFlightDependencies, parts: InFlightParts) {
    this.#dependencies = dependencies;
    this.#pipeline = parts.pipeline;
    this.#fastPath = parts.fastPath;
    this.#output = parts.output;
  }

  mayStart(): boolean {
    const { inFlightMax } = this.#dependencies.server.limits;
    return this.#output.isFlowing && !this.#isFull(inFlightMax);
  }

  /** A paused connection waits for half of its commands, so that it then starts many together. */
  mayResume(): boolean {
    const { inFlightMax } = this.#dependencies.server.limits;
    return this.#output.isFlowing && !this.#isFull(inFlightMax / 2);
  }

  /** Records that a command has started on the regular path. */
  noteStarted(args: readonly Buffer[]): void {
    const { gate } = this.#dependencies.store;
    this.#isWriteThrottled = gate.isBacklogged && this.#pipeline.admissionClassOf(args) === 'write';
  }

  /** Updates this connection's part of `pipelineMemory`. */
  countMemory(): void {
    this.#countPipeline(this.#expectedBytes);
  }

  release(): void {
    this.#countPipeline(0);
  }

  /**
   * Whether no further command may start. Rejected commands that wait for earlier replies cost
   * almost nothing, so many more of them are allowed than executing commands.
   */
  #isFull(inFlightMax: number): boolean {
    const { depth, inFlight, unfinished, window } = this.#pipeline;
    const plain = this.#fastPath;
    if (plain.count >= inFlightMax || plain.replies.bytes >= this.#output.backlogBytesMax)
      return true;
    if (plain.awaitedBytes >= this.#dependencies.server.limits.outputBytesMax) return true;
    if (unfinished + plain.count > 0 && this.#isShortOfMemory()) return true;
    const isWriting = plain.hasOpenWrite || (this.#isWriteThrottled && unfinished > 0);
    if (isWriting && this.#dependencies.store.gate.isBacklogged) return true;
    if (unfinished >= Math.min(window, depth * inFlightMax)) return true;
    return inFlight >= REPLIES_PER_COMMAND * inFlightMax;
  }

  /** Whether the connection must finish its commands before it starts another command. */
  #isShortOfMemory(): boolean {
    const { pipelineMemory, replyMemory } = this.#dependencies;
    this.#countPipeline(this.#expectedBytes);
    if (replyMemory.isSpent) return true;
    if (this.#output.isReplyMemoryScarce) return this.#expectedBytes >= SCARCE_PIPELINE_BYTES_MAX;
    return this.#pipelineBytes > 0 && pipelineMemory.isSpent;
  }

  get #expectedBytes(): number {
    // A batch has a copy of each value, besides the received bytes.
    const batchedBytes = 2 * this.#fastPath.largeValueBytes;
    return this.#pipeline.expectedBytes + this.#fastPath.replies.bytes + batchedBytes;
  }

  #countPipeline(expectedBytes: number): void {
    const bytes = expectedBytes < LARGE_PIPELINE_BYTES ? 0 : expectedBytes;
    if (bytes === this.#pipelineBytes) return;
    this.#dependencies.pipelineMemory.add(bytes - this.#pipelineBytes);
    this.#pipelineBytes = bytes;
  }
}
