// A single command on the leader: the shortest form of a transaction. The client's node has checked
// the user's rights and wants no effects recorded, so only the words travel, and the reply returns.
//
//   message   u8 2 │ u8 flags: 1 RESP3, 2 HTTP │ u32 seed │ the command (command-list.ts)
//
// The result has the format of any transaction (transaction-codec.ts).

import { assert } from '../../base/assert.ts';
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import type { Slot } from '../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import type { Execution } from '../../protocol/execution.ts';
import type { GetRequest, WriteRequest } from '../../protocol/request.ts';
import type {
  Call,
  Caller,
  Environment,
  Permissions,
  Transaction,
  TransactionKeys,
} from '../call.ts';
import type { Command } from '../command.ts';
import { ReplySize } from '../replies/reply-size.ts';
import { readCommand, readFirstName, sizeOfCommand, writeCommand } from './command-list.ts';
import { Journal, type JournalOptions } from './journal.ts';
import { commandOf, declineLargePipeline } from './run-commands.ts';
import { decodeTransaction, encodeResult } from './transaction-codec.ts';

const KIND = 2;
const HEAD_BYTES = 6;
const RESP3 = 1;
const HTTP = 2;
const NO_EFFECTS: JournalOptions = {
  eventClasses: '',
  monitoredAddress: '',
  slowerThanUs: -1,
  isNoLoop: false,
};

export function encodeSingleCommand({ args, caller, environment }: Call): Buffer {
  const w = new ByteWriter(HEAD_BYTES + sizeOfCommand(args));
  w.u8(KIND);
  w.u8((caller.protocol === 3 ? RESP3 : 0) | (caller.isHttp ? HTTP : 0));
  w.u32(environment.random.u32());
  writeCommand(w, args);
  return w.view();
}

export function isSingleCommand(transaction: Buffer): boolean {
  return transaction[0] === KIND;
}

/** Returns the name of the command that a transaction of any kind runs. Throws BAD_BYTES. */
export function nameTransaction(transaction: Buffer): string {
  if (isSingleCommand(transaction)) return readFirstName(transaction.subarray(HEAD_BYTES));
  const message = decodeTransaction(transaction);
  if (message.kind === 'commit' || message.flags.isMulti) return 'EXEC';
  return readFirstName(message.commands);
}

/** Runs the single commands that reach this node as the leader. */
export class SingleCommands {
  readonly #environment: Environment;
  /** The callers by their flags. */
  readonly #callers: readonly Caller[];

  /** `account` must allow everything. */
  constructor(environment: Environment, account: Permissions) {
    assert(account.mayAll, 'the node of the client checks the rights to a single command');
    this.#environment = environment;
    this.#callers = [0, RESP3, HTTP, RESP3 | HTTP].map((flags) => {
      const protocol = (flags & RESP3) === 0 ? 2 : 3;
      return { protocol, account, isHttp: (flags & HTTP) !== 0, isNoTouch: false };
    });
  }

  /** Returns the encoded result. Throws or rejects with DECLINED, or as the handler does. */
  run(bytes: Buffer, execution: Execution): MaybePromise<Buffer> {
    const environment = this.#environment;
    const r = new ByteReader(bytes);
    r.u8();
    const caller = this.#callers[r.u8() & (RESP3 | HTTP)] as Caller;
    const seed = r.u32();
    const args = readCommand(r);
    const command = commandOf(environment, args) as Command;
    const { run } = command;
    assert(run !== undefined, 'a single command has a handler');
    const transaction = new SingleTransaction(execution, seed);
    const { journal, replySize } = transaction;
    // A command on a string makes the same request as it would on the client's node.
    const call: Call = {
      command,
      args,
      keyspace: execution.keyspace.number,
      keys: transaction,
      effects: journal,
      caller,
      environment,
      isTracked: false,
      transaction: run.isOnLeader ? transaction : undefined,
      script: undefined,
    };
    transaction.isAlone = call.transaction === undefined;
    return thenOrNow(run(call), (reply) => {
      replySize.check(reply);
      declineLargePipeline(replySize, execution);
      return encodeResult({ kind: 'done', reply, journal });
    });
  }
}

class SingleTransaction implements Transaction, TransactionKeys {
  readonly keys = this;
  /** Counts the hits and misses. */
  readonly journal = new Journal(NO_EFFECTS);
  readonly replySize = new ReplySize();
  readonly mayWait = false;
  readonly isOutOfMemory = false;
  readonly subscriptions = undefined;
  readonly blocking = undefined;
  seed: number;
  /** See Execution.write(). */
  isAlone = false;
  readonly #execution: Execution;

  constructor(execution: Execution, seed: number) {
    this.#execution = execution;
    this.seed = seed;
  }

  nowMs(): number {
    return this.#execution.nowMs;
  }

  get({ key }: GetRequest) {
    return this.#execution.get(key);
  }

  write(request: WriteRequest) {
    return this.#execution.write(request, this.isAlone);
  }

  onLeader(): Execution {
    return this.#execution;
  }

  refusalOf(slot: Slot) {
    return this.#execution.refusalOf(slot);
  }

  checkpoint(): () => void {
    return this.#execution.checkpoint();
  }

  prepare(): undefined {}

  runServerCommand(): never {
    assert(false, 'a single command with keys calls no command of the server');
  }
}
