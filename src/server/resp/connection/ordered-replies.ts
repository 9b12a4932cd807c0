// Writes the replies of one connection strictly in the order in which their commands arrived.
//
// Fast-path requests (plain-commands.ts) have their own queue. Each command records how many
// fast-path replies precede it, which merges the two queues.
//
// As in Redis, a subscriber gets the messages that its own command causes after the reply. So a
// message waits for the replies to all commands that have started, unless the client is blocked.
// If its own message has to wait in the node's inbox, the later replies wait for that message.

import {
  bytesOf,
  isError,
  isPushes,
  isStreamed,
  type Reply,
  type StreamedArray,
} from '../../../redis/commands/replies/reply.ts';
import type { RespWriter } from '../../../redis/commands/replies/resp-writer.ts';
import { countError } from '../../../redis/diagnostics/counters.ts';
import {
  type Callback,
  type ClientCommand,
  type ReplyEntry,
  SILENCE,
} from '../../../redis/routing/client-command.ts';
import type { RespServerInfo } from '../../../redis/server-state/server-state.ts';
import type { Session } from '../../../redis/sessions/session.ts';
import type { FastPathReplies } from './fast-path-replies.ts';

/** The destination of replies, which are written in command order. */
export type ReplySink = Pick<RespWriter, 'protocol' | 'write' | 'arrayOf'>;

export interface ReplyDependencies {
  readonly session: Session;
  readonly server: RespServerInfo;
  readonly writer: ReplySink;
  /** Flushes buffered replies. Returns a promise if the caller must wait for output to drain. */
  roomToWrite(): Promise<void> | undefined;
}

/** Memory overhead of a message that waits for a reply. */
const HELD_MESSAGE_BYTES = 200;

export class OrderedReplies {
  readonly #dependencies: ReplyDependencies;
  readonly #fastPath: FastPathReplies;
  #first: ReplyEntry | undefined;
  #last: ReplyEntry | undefined;
  #length = 0;
  /** The last command in order of arrival that has started, until its reply is written. */
  #lastStarted: ClientCommand | undefined;
  /** For each of the client's own messages in the inbox, the command whose reply it must follow. */
  #awaitingMessages: ClientCommand[] = [];
  /** The total size of the messages that wait for a reply. */
  #heldBytes = 0;
  #isWriting = false;
  /** Whether a streamed reply is partly written. */
  #isStreaming = false;

  constructor(dependencies: ReplyDependencies, fastPath: FastPathReplies) {
    this.#dependencies = dependencies;
    this.#fastPath = fastPath;
  }

  /** Number of commands whose replies are not written yet. */
  get length(): number {
    return this.#length;
  }

  get first(): ClientCommand | undefined {
    return this.#first?.stage === 'callback' ? undefined : this.#first;
  }

  get isAllWritten(): boolean {
    return this.#length === 0 && this.#fastPath.count === 0;
  }

  list(): ClientCommand[] {
    return this.#listEntries().filter((entry) => entry.stage !== 'callback');
  }

  #listEntries(): ReplyEntry[] {
    const entries: ReplyEntry[] = [];
    for (let each = this.#first; each !== undefined; each = each.nextReply) entries.push(each);
    return entries;
  }

  append(entry: ReplyEntry): void {
    entry.fastPathEnd = this.#fastPath.nextNumber;
    if (this.#last === undefined) this.#first = entry;
    else this.#last.nextReply = entry;
    this.#last = entry;
    this.#length += 1;
  }

  appendCallback(run: () => void): void {
    this.append({ stage: 'callback', nextReply: undefined, fastPathEnd: 0, run });
  }

  /** Writes or appends a rejected command. Equal rejections in a row share one record. */
  appendRejected(command: ClientCommand): void {
    const last = this.#last;
    const isAdjacent = last?.fastPathEnd === this.#fastPath.nextNumber;
    if (isAdjacent && last.stage === 'finished' && hasSameReply(last, command)) last.count += 1;
    else if (this.isAllWritten) this.#writeReply(command);
    else this.append(command);
  }

  /** A command counts as started only from the moment at which it can cause messages. */
  noteStarted(command: ClientCommand): void {
    if (command.isDeferred) return;
    if (this.#dependencies.session.listening === undefined) this.#setLastStarted(command);
    else this.#noteStartedAfterRelease(command);
  }

  #noteStartedAfterRelease(command: ClientCommand): void {
    command.section?.afterRelease(() => {
      // Behind a deferred command that has failed its checks, the reply may be written already.
      const isListed = command.nextReply !== undefined || command === this.#last;
      if (isListed) this.#setLastStarted(command);
    });
  }

  #setLastStarted(command: ClientCommand): void {
    if (command.arrival > (this.#lastStarted?.arrival ?? 0)) this.#lastStarted = command;
  }

  clear(): void {
    this.#first = undefined;
    this.#last = undefined;
    this.#lastStarted = undefined;
    this.#awaitingMessages = [];
    this.#length = 0;
  }

  /** Writes the replies up to the first command or fast-path request that has not finished. */
  writeFinished(): void {
    // Guard against reentry, because a callback can push a message.
    if (this.#isWriting) return;
    this.#isWriting = true;
    for (let entry = this.#first; entry !== undefined; entry = this.#first) {
      if (!this.#fastPath.releaseBefore(entry.fastPathEnd)) break;
      if (entry.stage !== 'finished' && entry.stage !== 'callback') {
        const { writeLong } = entry;
        entry.writeLong = undefined;
        writeLong?.();
        break;
      }
      if (entry === this.#awaitingMessages[0]) break;
      this.#first = entry.nextReply;
      entry.nextReply = undefined;
      if (--this.#length === 0) this.#last = undefined;
      if (entry.stage === 'callback') runOnce(entry);
      else this.#write(entry);
    }
    if (this.#length === 0) this.#fastPath.releaseBefore(this.#fastPath.nextNumber);
    this.#isWriting = false;
  }

  /** Writes the long reply of the first command, and resolves when the client has read it. */
  async writeLong(command: ClientCommand): Promise<void> {
    if (isStreamed(command.reply)) await this.#stream(command, command.reply);
    else {
      this.#writeReply(command);
      await this.#drain();
    }
    command.reply = SILENCE;
  }

  /**
   * Writes an unsolicited message, such as a pub/sub message, between two replies. Returns the
   * number of bytes that are held back behind replies.
   */
  push(message: Reply): number {
    // Write finished replies first, because one of them may confirm the message's subscription.
    if (!this.#isStreaming) this.writeFinished();
    const { server, session, writer } = this.#dependencies;
    const isWaiting =
      session.unblock !== undefined || session.awaitsInbox || server.diagnostics.isPaused(session);
    const last = this.#awaitingMessages[0] ?? this.#lastStarted;
    const mayBeOwn = session.listening !== undefined && (!isWaiting || last !== this.#lastStarted);
    if (last !== undefined && (mayBeOwn || this.#isStreaming || this.#heldBytes > 0)) {
      last.messages ??= [];
      last.messages.push(message);
      this.#heldBytes += bytesOf(message) + HELD_MESSAGE_BYTES;
      return this.#heldBytes;
    }
    writer.protocol = session.protocol;
    writer.write(message);
    return 0;
  }

  /**
   * Holds the reply behind which a message would be put at this moment, until endMessageWait().
   * Returns false if there is no such reply.
   */
  beginMessageWait(): boolean {
    if (this.#lastStarted !== undefined) this.#awaitingMessages.push(this.#lastStarted);
    return this.#lastStarted !== undefined;
  }

  /** Ends the oldest wait that beginMessageWait() began, and writes the replies that it held. */
  endMessageWait(): void {
    this.#awaitingMessages.shift();
    if (!this.#isStreaming) this.writeFinished();
  }

  /** Sends the messages and invalidations that wait for the reply to a command that has blocked. */
  releaseMessages(): void {
    if (this.#lastStarted !== undefined) this.#writeMessages(this.#lastStarted);
    for (const entry of this.#listEntries()) if (entry.stage === 'callback') runOnce(entry);
  }

  /** Only one part is in memory at a time, and no part is read for a client that has gone. */
  async #stream({ isSilent, protocol }: ClientCommand, { count, next }: StreamedArray) {
    if (isSilent) return;
    const { session, writer } = this.#dependencies;
    this.#isStreaming = true;
    writer.arrayOf(count);
    while (!session.isClosed) {
      const items = await next();
      if (items === undefined) break;
      writer.protocol = protocol;
      for (const item of items) writer.write(item);
      await this.#drain();
    }
    this.#isStreaming = false;
  }

  async #drain(): Promise<void> {
    const { roomToWrite } = this.#dependencies;
    for (let wait = roomToWrite(); wait !== undefined; wait = roomToWrite()) await wait;
  }

  #write(command: ClientCommand): void {
    this.#writeReply(command);
    command.reply = null;
    if (command === this.#lastStarted) this.#lastStarted = undefined;
    if (command.messages !== undefined) this.#writeMessages(command);
  }

  #writeMessages({ messages, protocol }: ClientCommand): void {
    const { writer } = this.#dependencies;
    writer.protocol = protocol;
    for (const message of messages?.splice(0) ?? []) {
      this.#heldBytes -= bytesOf(message) + HELD_MESSAGE_BYTES;
      writer.write(message);
    }
  }

  #writeReply(command: ClientCommand): void {
    const { reply, count, isSilent, protocol } = command;
    const { writer, server } = this.#dependencies;
    // From here on, the reply counts as output of the connection.
    command.releaseResults();
    if (isError(reply) && !reply.isCounted) countError(server.counters, reply.text, count);
    // As in Redis, CLIENT REPLY does not suppress messages or subscription confirmations.
    if (isSilent && !isPushes(reply)) return;
    writer.protocol = protocol;
    for (let i = 0; i < count; i++) writer.write(reply);
  }
}

function runOnce(callback: Callback): void {
  const { run } = callback;
  callback.run = undefined;
  run?.();
}

function hasSameReply(previous: ClientCommand, next: ClientCommand): boolean {
  if (previous.reply !== next.reply) return false;
  return previous.isSilent === next.isSilent && previous.protocol === next.protocol;
}
