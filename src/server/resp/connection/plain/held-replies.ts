// Holds the replies to fast-path requests until they are final and the pipeline releases them. Most
// replies are already encoded, and move to the connection's writer in one copy. Large and corrected
// replies are kept apart. Replies to KV.GET and KV.PUT get their receipts when they are released.

import { ByteSpan } from '../../../../base/bytes.ts';
import type { Receipt } from '../../../../dynamo/protocol/request.ts';
import { bytesOf, isError, type Reply } from '../../../../redis/commands/replies/reply.ts';
import { RespWriter } from '../../../../redis/commands/replies/resp-writer.ts';
import { callsOf, countError } from '../../../../redis/diagnostics/counters.ts';
import type { Effect } from '../../../../redis/routing/client-command.ts';
import type { RespServerInfo } from '../../../../redis/server-state/server-state.ts';
import { recordWrite, type Session } from '../../../../redis/sessions/session.ts';
import type { FastPathReplies } from '../fast-path-replies.ts';
import type { ReceiptEncoder } from '../kv-replies.ts';
import { commandOfState, KV, OTHER } from './request-state.ts';
import type { RequestTable } from './request-table.ts';

export interface HeldRepliesDependencies {
  readonly session: Session;
  readonly server: RespServerInfo;
  /** The receipt encoder, shared by all connections. */
  readonly receipts: ReceiptEncoder;
  readonly writer: RespWriter;
}

const otherKey = new ByteSpan();

export class HeldReplies implements FastPathReplies {
  /** The expected replies, in order. */
  readonly encoded = new RespWriter();
  readonly #dependencies: HeldRepliesDependencies;
  readonly #requests: RequestTable;
  /** Maps reply numbers to large and corrected replies. */
  readonly #others = new Map<number, Reply>();
  #otherBytes = 0;
  /** The receipts of the unreleased KV.GET and KV.PUT replies, in order. */
  readonly #receipts: Receipt[] = [];

  constructor(dependencies: HeldRepliesDependencies, requests: RequestTable) {
    this.#dependencies = dependencies;
    this.#requests = requests;
  }

  get count(): number {
    return this.#requests.count;
  }

  get nextNumber(): number {
    return this.#requests.nextNumber;
  }

  /** Total size of the replies that have not been released. */
  get bytes(): number {
    return this.encoded.length + this.#otherBytes;
  }

  firstOpenNumber(): number {
    return this.#requests.firstNumber + this.#requests.countLeadingFinal(this.count);
  }

  conflictsWith(other: Buffer, effect: Effect): boolean {
    const requests = this.#requests;
    if (requests.count === 0) return false;
    otherKey.pointAt(other);
    return effect === 'read' ? requests.isWriting(otherKey) : requests.isUsing(otherKey);
  }

  /** Keeps the receipt for the reply to KV.GET or KV.PUT that was just encoded. */
  addReceipt(receipt: Receipt): void {
    this.#receipts.push(receipt);
  }

  /** Sets a reply that takes the place of the encoded reply. */
  replace(number: number, reply: Reply): void {
    const before = this.#others.get(number);
    if (before !== undefined) this.#otherBytes -= bytesOf(before);
    this.#others.set(number, reply);
    this.#otherBytes += bytesOf(reply);
    this.#requests.addFlag(number, OTHER);
  }

  releaseBefore(end: number): boolean {
    const { firstNumber } = this.#requests;
    const wanted = end - firstNumber;
    const done = this.#requests.countLeadingFinal(wanted);
    if (done === 0) return wanted <= 0;
    const { session, writer } = this.#dependencies;
    // WAIT refers to the last write.
    const receipt = this.#requests.findLastReceipt(done);
    if (receipt !== undefined) recordWrite(session, receipt);
    if (this.#others.size + this.#receipts.length > 0) this.#releaseOneByOne(done, writer);
    else this.encoded.moveTo(writer, this.#requests.replyEndOf(firstNumber + done - 1));
    this.#requests.release(done);
    return done === wanted;
  }

  /**
   * Releases `done` replies one by one, because some are not encoded yet or are missing a receipt.
   */
  #releaseOneByOne(done: number, writer: RespWriter): void {
    const { receipts, server, session } = this.#dependencies;
    let copied = 0;
    let end = 0;
    for (let at = 0; at < done; at++) {
      const number = this.#requests.firstNumber + at;
      const state = this.#requests.stateOf(number);
      const before = end;
      end = this.#requests.replyEndOf(number);
      if ((state & (OTHER + KV)) === 0) continue;
      const receipt = (state & KV) === 0 ? undefined : this.#receipts.shift();
      this.encoded.copyTo(writer, copied, (state & OTHER) === 0 ? end : before);
      copied = end;
      if ((state & OTHER) === 0) {
        receipts.append(writer, receipt as Receipt, session.protocol);
        continue;
      }
      const reply = this.#takeOther(number);
      if (isError(reply)) {
        countError(server.counters, reply.text, 1);
        callsOf(server.counters, commandOfState(state)).failed += 1;
      }
      writer.protocol = session.protocol;
      writer.write(reply);
    }
    this.encoded.copyTo(writer, copied, end);
    this.encoded.drop(end);
  }

  #takeOther(number: number): Reply {
    const reply = this.#others.get(number) as Reply;
    this.#others.delete(number);
    this.#otherBytes -= bytesOf(reply);
    return reply;
  }
}
