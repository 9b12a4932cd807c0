// Splits what a primary sends after PSYNC into its reply, the snapshot and the stream of commands.
//
//   "+CONTINUE" [id] CRLF │ stream
//   "+FULLRESYNC" id offset CRLF │ "$" length CRLF │ RDB file │ stream
//   "+FULLRESYNC" id offset CRLF │ "$EOF:" mark CRLF │ RDB file │ mark │ stream
//
// While the primary prepares the snapshot, it sends empty lines before each of these lines.

import { badBytes } from '../../../../base/bytes.ts';
import { ByteInput, type Reading } from '../../../../parts/rdb/byte-input.ts';
import { ReplyError } from '../../../client/reply-parser.ts';

const LINE_BYTES_MAX = 4_096;

export interface PsyncReceiver {
  onRefusal(reply: ReplyError): void;
  /** The replication id changes with a failover. */
  onContinue(replicationId: string | undefined): void;
  onFullSync(replicationId: string, offset: number): void;
  onSnapshot(bytes: Buffer): void;
  onSnapshotEnd(): void;
  onStream(bytes: Buffer): void;
}

export class PsyncReplyParser {
  readonly #receiver: PsyncReceiver;
  readonly #input = new ByteInput();
  readonly #parser = this.#parse();
  #isInStream = false;

  constructor(receiver: PsyncReceiver) {
    this.#receiver = receiver;
  }

  /** Throws BAD_BYTES, or what the receiver throws. */
  push(bytes: Buffer): void {
    if (this.#isInStream) this.#receiver.onStream(bytes);
    else {
      this.#input.add(bytes);
      this.#parser.next();
    }
  }

  *#parse(): Reading<void> {
    const receiver = this.#receiver;
    const reply = yield* this.#readLine();
    if (reply.startsWith('-')) return receiver.onRefusal(new ReplyError(reply.slice(1)));
    const [, id, offset] = /^\+FULLRESYNC (\w+) (\d{1,16})$/.exec(reply) ?? [];
    if (id !== undefined) {
      receiver.onFullSync(id, Number(offset));
      const rest = yield* this.#readSnapshot();
      receiver.onSnapshotEnd();
      if (rest.length > 0) receiver.onStream(rest);
    } else if (/^\+CONTINUE( \w+)?$/.test(reply)) receiver.onContinue(reply.split(' ')[1]);
    else throw badBytes(`${JSON.stringify(reply)} is no reply to PSYNC`);
    if (this.#input.left > 0) receiver.onStream(yield* this.#readAvailable());
    this.#isInStream = true;
  }

  /** Returns the bytes that were read beyond the snapshot. */
  *#readSnapshot(): Reading<Buffer> {
    const header = yield* this.#readLine();
    const [, length, mark] = /^\$(?:(\d{1,15})|EOF:(\w{40}))$/.exec(header) ?? [];
    if (mark !== undefined) return yield* this.#readUntil(mark);
    if (length === undefined) throw badBytes(`${JSON.stringify(header)} begins no snapshot`);
    for (let missing = Number(length); ;) {
      const bytes = yield* this.#readAvailable();
      this.#receiver.onSnapshot(bytes.subarray(0, missing));
      if (bytes.length >= missing) return bytes.subarray(missing);
      missing -= bytes.length;
    }
  }

  *#readUntil(mark: string): Reading<Buffer> {
    // The last bytes are kept back, because they may be the beginning of the mark.
    for (let kept = Buffer.alloc(0); ;) {
      const bytes = Buffer.concat([kept, yield* this.#readAvailable()]);
      const markAt = bytes.indexOf(mark);
      const end = markAt >= 0 ? markAt : Math.max(0, bytes.length - mark.length);
      this.#receiver.onSnapshot(bytes.subarray(0, end));
      if (markAt >= 0) return bytes.subarray(markAt + mark.length);
      kept = bytes.subarray(end);
    }
  }

  *#readAvailable(): Reading<Buffer> {
    yield* this.#input.peek();
    return yield* this.#input.take(this.#input.left);
  }

  *#readLine(): Reading<string> {
    while (true) {
      const line = (yield* this.#input.line(LINE_BYTES_MAX)).trimEnd();
      if (line !== '') return line;
    }
  }
}
