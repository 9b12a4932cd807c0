// The short path to the leader, for a command that makes one request in one slot: counters, EXPIRE,
// conditional writes, and the commands on collections. Its handler runs on the leader
// (commands/transactions/single-command.ts), and nothing on the way makes a promise for it.
//
// The general path (route-command.ts) takes over where that would not do: if the command's effects
// must be recorded, if it must wait, or if the leader has declined it.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { keysOf } from '../../../commands/command-keys.ts';
import {
  leaderReadFailedReply,
  writeFailedReply,
} from '../../../commands/replies/error-replies.ts';
import type { Reply } from '../../../commands/replies/reply.ts';
import { encodeSingleCommand } from '../../../commands/transactions/single-command.ts';
import { decodeResult } from '../../../commands/transactions/transaction-codec.ts';
import type { SubmittedOutcome, TransactionRequest } from '../../../node/store.ts';
import { slotOf } from '../../../ring/slot.ts';
import { type ClientCall, type ReplyReceiver, SENT } from '../session/client-call.ts';
import { recordWrite } from '../session/session.ts';
import { clientCall } from './client-keys.ts';
import { extraMsOfCommand, extraMsOfPipeline, runOnLeader } from './run-atomically.ts';

/** The deadline of a longer command depends on its size. */
const WORDS_MAX = 256;
/** These commands can make a large value from a few bytes, and get more time for that. */
const GROWING = new Set(['setrange', 'setbit', 'bitfield']);

/** Sends a command that has passed all checks. */
export function runSingleCommand(call: ClientCall, receiver?: ReplyReceiver): MaybePromise<Reply> {
  const { args, command, server, session, store } = call;
  const hasEffects = server.events.isOn || server.diagnostics.hasMonitors || session.tracking;
  // SORT finds further keys while it runs, and needs the user's rights for them.
  const slot = command.keys.find === undefined ? commonSlot(keysOf(command, args)) : undefined;
  if (args.length > WORDS_MAX || hasEffects || slot === undefined) return runOnLeader(call);
  if (receiver === undefined) return new Promise((onReply) => runSingleCommand(call, { onReply }));
  store.transactions.submit(new SingleCommand(call, slot, receiver));
  return SENT;
}

/** Returns the slot of the keys, or undefined unless they have exactly one. */
export function commonSlot(keys: readonly Buffer[]): Slot | undefined {
  if (keys.length === 0) return undefined;
  const slot = slotOf(keys[0] as Buffer);
  for (let at = 1; at < keys.length; at++) {
    if (slotOf(keys[at] as Buffer) !== slot) return undefined;
  }
  return slot;
}

class SingleCommand implements TransactionRequest {
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot;
  readonly transaction: Buffer;
  readonly extraMs: number;
  readonly isSingleRead: boolean;
  readonly runDirectly: (() => Promise<unknown>) | undefined;
  readonly proposal: object | undefined;
  readonly #call: ClientCall;
  readonly #receiver: ReplyReceiver;
  #directReply: Promise<Reply> | undefined;

  constructor(call: ClientCall, slot: Slot, receiver: ReplyReceiver) {
    const { command } = call;
    const isOnString = command.run?.isOnLeader !== true;
    this.#call = call;
    this.#receiver = receiver;
    this.proposal = call.proposal;
    this.keyspace = call.keyspace;
    this.slot = slot;
    this.transaction = encodeSingleCommand(call);
    this.extraMs = isOnString
      ? Number(GROWING.has(command.name)) * 2_000
      : extraMsOfCommand(command) + extraMsOfPipeline(call);
    this.isSingleRead = !command.flags.includes('write');
    this.runDirectly = isOnString ? () => this.#runDirectly() : undefined;
  }

  onOutcome(outcome: SubmittedOutcome): void {
    this.#receiver.onReply(this.#replyOf(outcome));
  }

  #replyOf(outcome: SubmittedOutcome): MaybePromise<Reply> {
    if (outcome.kind === 'failed') return Promise.reject(outcome.error);
    if (outcome.kind === 'direct') return this.#directReply as Promise<Reply>;
    if (outcome.kind !== 'executed') {
      return this.isSingleRead ? leaderReadFailedReply(outcome) : writeFailedReply(outcome);
    }
    const result = decodeResult(outcome.result);
    if (result.kind !== 'done') return this.#sendAgain();
    const { server, session } = this.#call;
    server.counters.keyspaceHits += result.journal.keyspaceHits;
    server.counters.keyspaceMisses += result.journal.keyspaceMisses;
    if (outcome.receipt !== undefined) recordWrite(session, outcome.receipt);
    return result.reply;
  }

  async #sendAgain(): Promise<Reply> {
    return await runOnLeader(this.#call);
  }

  /** The log keeps the order of the connection meanwhile, so the command needs no ticket. */
  #runDirectly(): Promise<unknown> {
    const call = { ...clientCall(this.#call), keyspace: this.keyspace };
    this.#directReply = Promise.resolve(call).then(call.command.run);
    return this.#directReply.catch(() => undefined);
  }
}
