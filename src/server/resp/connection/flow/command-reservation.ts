// The memory of the command that a connection is receiving. All connections have one budget for
// unfinished and large commands (sessions/limits.ts). Beyond the budget, a command is read without
// being stored, and rejected.

import type { SharedBudget } from '../../../../base/shared-budget.ts';
import { errorText } from '../../../../redis/commands/replies/error-replies.ts';
import type { RespParser } from '../../protocol/resp-parser.ts';
import type { Pipeline } from '../pipeline.ts';

/** Commands smaller than this do not count towards the memory budget once fully received. */
const LARGE_COMMAND_BYTES = 64 * 1024;

export class CommandReservation {
  readonly #budget: SharedBudget;
  readonly #parser: RespParser;
  readonly #pipeline: Pick<Pipeline, 'refuse'>;
  /**
   * Bytes reserved in the shared budget for the command that is unfinished or awaiting admission.
   */
  #reservedBytes = 0;

  constructor(budget: SharedBudget, parser: RespParser, pipeline: Pick<Pipeline, 'refuse'>) {
    this.#budget = budget;
    this.#parser = parser;
    this.#pipeline = pipeline;
  }

  /**
   * Reserves memory for a complete command. Returns false if the command was rejected for its size.
   */
  reserveForComplete(args: readonly Buffer[]): boolean {
    const bytes = this.#parser.bytesOf(args);
    if (args.length === 0) this.#pipeline.refuse(this.#parser.takeRefusal());
    else if (bytes < LARGE_COMMAND_BYTES && this.#reservedBytes === 0) return true;
    else if (this.#reserve(bytes < LARGE_COMMAND_BYTES ? 0 : bytes)) return true;
    else this.#pipeline.refuse(this.#memoryRefusal);
    this.#reserve(0);
    return false;
  }

  /**
   * Reserves memory for an unfinished command. If the budget is exhausted, the rest of the command
   * is read but not stored.
   */
  reserveForUnfinished(): void {
    if (this.#reserve(this.#parser.memoryBytes)) return;
    this.#parser.refuse(this.#memoryRefusal);
    this.#parser.next();
    this.#reserve(0);
  }

  /** Returns the reserved bytes, which the caller must give back to the budget. */
  handOver(): number {
    const bytes = this.#reservedBytes;
    this.#reservedBytes = 0;
    return bytes;
  }

  release(): void {
    if (this.#reservedBytes > 0) this.#reserve(0);
  }

  /**
   * Changes the reservation to `bytes`. Returns false if the shared budget does not have enough
   * left.
   */
  #reserve(bytes: number): boolean {
    const more = bytes - this.#reservedBytes;
    if (more !== 0 && !this.#budget.take(more)) return false;
    this.#reservedBytes = bytes;
    return true;
  }

  get #memoryRefusal(): string {
    const { bytes, bytesMax } = this.#budget;
    const what = `incoming commands use ${bytes} of the ${bytesMax} bytes allowed on this node`;
    return errorText(
      'OVERLOADED',
      `${what}; nothing was executed: retry, or send smaller commands`,
    );
  }
}
