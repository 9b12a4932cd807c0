// The short path to the leader, for a command that makes one request in one slot: counters, EXPIRE,
// conditional writes, and the commands on collections. Its handler runs on the leader
// (commands/transactions/single-command.ts), and nothing on the way makes a promise for it.
//
// The general path (route-command.ts) takes over where that would not do: if the command's effects
// must be recorded, if it must wait, or if the leader has declined it.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { addsData, keysOf } from '../../../commands/command-keys.ts';
import {
  leaderReadFailedReply,
  writeFailedReply,
} from '../../../commands/replies/error-replies.ts';
import { bytesOf, type Reply } from '../../../commands/replies/reply.ts';
import { encodeSingleCommand } from '../../../commands/transactions/single-command.ts';
import { decodeResult } from '../../../commands/transactions/transaction-codec.ts';
import type {
  CommandStream,
  SingleCommandOutcome,
  SingleCommandRequest,
} from '../../../node/store.ts';
import { slotOf } from '../../../ring/slot.ts';
import type { ClientCall } from '../session/client-call.ts';
import type { Ticket } from '../session/command-sequence.ts';
import { recordWrite } from '../session/session.ts';
import { clientCall } from './client-keys.ts';
import { routeCommand } from './route-command.ts';
import { extraMsOfCommand, extraMsOfPipeline } from './run-atomically.ts';

/** Takes the reply of a command, or a promise for it if the general path has taken over. */
export type OnReply = (reply: MaybePromise<Reply>) => void;

/** The deadline of a longer command depends on its size. */
const WORDS_MAX = 256;
/** These commands can make a large value from a few bytes, and get more time for that. */
const GROWING = new Set(['setrange', 'setbit', 'bitfield']);

/**
 * Sends a command that has passed all checks. Returns false, and does nothing, if the command must
 * take the general path. `onReply` is never called before this function has returned.
 */
export function sendSingleCommand(call: ClientCall, onReply: OnReply): boolean {
  const { args, command, keyspace, server, session, store, ticket } = call;
  if (ticket === undefined || args.length > WORDS_MAX || GROWING.has(command.name)) return false;
  if (server.events.isOn || server.diagnostics.hasMonitors || session.tracking !== undefined) {
    return false;
  }
  // SORT finds further keys while it runs, and needs the user's rights for them.
  const slot = command.keys.find === undefined ? commonSlot(keysOf(command, args)) : undefined;
  if (slot === undefined) return false;
  const roomBytes = store.limits.isOn && addsData(command) ? bytesOf(args) : 0;
  if (roomBytes > 0 && !store.limits.tryReserve(keyspace, roomBytes)) return false;
  const single = new SingleCommand(call, { onReply, roomBytes, slot, ticket });
  if (ticket.trySend((stream) => single.propose(stream))) return true;
  if (roomBytes > 0) store.limits.release(keyspace, roomBytes);
  return false;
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

interface Sending {
  readonly onReply: OnReply;
  /** The room that the command has reserved under a size limit. */
  readonly roomBytes: number;
  readonly slot: Slot;
  readonly ticket: Ticket;
}

class SingleCommand implements SingleCommandRequest {
  readonly keyspace: KeyspaceNumber;
  readonly slot: Slot;
  readonly transaction: Buffer;
  readonly extraMs: number;
  readonly isSingleRead: boolean;
  readonly runDirectly: (() => Promise<unknown>) | undefined;
  stream: CommandStream | undefined;
  readonly #call: ClientCall;
  readonly #sending: Sending;
  #directReply: Promise<Reply> | undefined;

  constructor(call: ClientCall, sending: Sending) {
    const { command } = call;
    const isOnString = command.run?.isOnLeader !== true;
    this.#call = call;
    this.#sending = sending;
    this.keyspace = call.keyspace;
    this.slot = sending.slot;
    this.transaction = encodeSingleCommand(call);
    this.extraMs = isOnString ? 0 : extraMsOfCommand(command) + extraMsOfPipeline(call);
    this.isSingleRead = !command.flags.includes('write');
    this.runDirectly = isOnString ? () => this.#runDirectly() : undefined;
  }

  propose(stream: CommandStream): boolean {
    this.stream = stream;
    return this.#call.store.transactions.propose(this);
  }

  onOutcome(outcome: SingleCommandOutcome): void {
    const { onReply, roomBytes } = this.#sending;
    const reply = this.#replyOf(outcome);
    if (roomBytes > 0) {
      const release = () => this.#call.store.limits.release(this.keyspace, roomBytes);
      if (reply instanceof Promise) reply.then(release, release);
      else release();
    }
    onReply(reply);
  }

  #replyOf(outcome: SingleCommandOutcome): MaybePromise<Reply> {
    if (outcome.kind === 'failed') return Promise.reject(outcome.error);
    if (outcome.kind === 'direct') return this.#directReply as Promise<Reply>;
    if (outcome.kind !== 'executed') {
      if (outcome.kind === 'not-applied' && outcome.isSkipped) return this.#sendAgain();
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
    this.#sending.ticket.recover();
    return await routeCommand(this.#call);
  }

  /** The log keeps the order of the connection meanwhile, so the command needs no ticket. */
  #runDirectly(): Promise<unknown> {
    const call = { ...clientCall({ ...this.#call, ticket: undefined }), keyspace: this.keyspace };
    this.#directReply = Promise.resolve(call).then(routeCommand);
    return this.#directReply.catch(() => undefined);
  }
}
