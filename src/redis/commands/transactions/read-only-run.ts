// The surroundings in which a read of one collection runs without the leader. To its handler this
// is a transaction like any other, except that it is declined if it writes or pauses. One instance
// runs the consecutive reads of a client, so that a read allocates little.

import type { KeyView } from '../../../dynamo/protocol/execution.ts';
import {
  type Call,
  DECLINED,
  type Transaction,
  type TransactionKeys,
  withCommand,
} from '../call.ts';
import type { Command } from '../command.ts';
import type { Reply } from '../replies/reply.ts';
import { ReplySize } from '../replies/reply-size.ts';
import type { Journal } from './journal.ts';

export class ReadOnlyRun implements Transaction, TransactionKeys {
  readonly slot = undefined;
  readonly replySize = new ReplySize();
  readonly mayWait = false;
  readonly isOutOfMemory = false;
  readonly isIncomplete = false;
  readonly blocking = undefined;
  /** The caller sets these two fields before each run. */
  journal!: Journal;
  seed = 0;
  readonly #call: ReturnType<typeof withCommand>;
  readonly #source: { readonly keys: KeyView };

  /** All later calls must have the client and the keyspace of `first`. */
  constructor(first: Call, source: { readonly keys: KeyView }) {
    this.#source = source;
    this.#call = withCommand(first, first.command, first.args);
    this.#call.keys = this;
    this.#call.transaction = this;
  }

  /** Returns undefined if the handler was interrupted, for example by a page that is not loaded. */
  run({ args, command, isTracked }: Call): Reply | undefined {
    const call = this.#call;
    call.command = command;
    call.args = args;
    call.isTracked = isTracked;
    call.effects = this.journal;
    try {
      const reply = (command as Command).run?.(call);
      if (!(reply instanceof Promise)) return reply;
      // The handler ends at checkActive(), directly after its pause.
      reply.catch(() => undefined);
      return undefined;
    } catch {
      // Pages of different ages can cause any error. The leader reports an error that is real.
      return undefined;
    }
  }

  get keys(): TransactionKeys {
    return this;
  }

  view(): KeyView {
    return this.#source.keys;
  }

  nowMs(): number {
    return this.view().nowMs;
  }

  beginCommand(): void {}

  prepare(): undefined {}

  savepoint(): undefined {}

  refusalOf(): undefined {}

  // Only the leader can serve a handler that uses one of the following members.

  get database(): never {
    throw DECLINED;
  }

  checkActive(): never {
    throw DECLINED;
  }

  onLeader(): never {
    throw DECLINED;
  }

  runServerCommand(): never {
    throw DECLINED;
  }

  get(): never {
    throw DECLINED;
  }

  write(): never {
    throw DECLINED;
  }
}
