// An adapter for the two kinds of transaction that a node of release 0.1.0 sends.
//
//   kind 1   head (transaction-message.ts) │ for each version:
//            u8 0 read │ u8 1 deleted │ u8 2, bytes value, varint expiry
//   kind 2   u8 2 │ u8 flags: 1 RESP3, 2 HTTP │ u32 seed │ one command (command-list.ts)
//
// Kind 1 commits the writes of a slow script that has run on that node, if its keys are unchanged.
// This release sends it only beside such a node (server/resp/routing/old-leader-commit.ts).

import { ByteReader, ByteWriter, badBytes } from '../../base/bytes.ts';
import type { Slot } from '../../base/ids.ts';
import type { Clock } from '../../host/host.ts';
import type { Execution } from '../../protocol/execution.ts';
import type { Change, LiveValue } from '../../protocol/request.ts';
import { slotOf } from '../../ring/slot.ts';
import { TimeSlices } from '../time-slices.ts';
import type { KeyVersion } from './key-version.ts';
import {
  FLAG,
  MESSAGE_KIND,
  readHead,
  readSingleCommand,
  TransactionMessage,
  writeHead,
} from './transaction-message.ts';

export class OldCommit extends TransactionMessage {
  /** The change of each key in `versions`; undefined if the key was only read. */
  readonly #changes: readonly (Change | undefined)[];

  /** Throws BAD_BYTES. */
  constructor(bytes: Buffer) {
    super();
    const r = new ByteReader(bytes, 1);
    readHead(r, this);
    this.queued = [];
    this.#changes = this.versions.map(() => readChange(r));
    r.end();
  }

  async write(execution: Execution, clock: Clock): Promise<null> {
    const { merge, number: keyspace } = execution.keyspace;
    await new TimeSlices(clock).forEach(this.versions.entries(), ([at, { key, context }]) => {
      const change = this.#changes[at];
      if (change === undefined) return;
      // A merged value may include siblings that this replica is missing, and must replace them.
      execution.write({ keyspace, key, change, context: merge && context });
    });
    return null;
  }
}

interface CommittedKey extends KeyVersion {
  /** The new value; empty for a delete, and undefined if the key was only read. */
  readonly written: readonly LiveValue[] | undefined;
}

export function encodeOldCommit(slot: Slot, versions: readonly CommittedKey[]): Buffer {
  const otherSlot = versions.map(({ key }) => slotOf(key)).find((each) => each !== slot);
  const w = new ByteWriter();
  w.u8(MESSAGE_KIND.oldCommit);
  // Each key counts like a SET.
  writeHead(w, { slot, otherSlot, wordCount: 3 * versions.length, versions });
  for (const { written } of versions) {
    const put = written?.[0];
    if (put === undefined) w.u8(written === undefined ? 0 : 1);
    else {
      w.u8(2);
      w.bytes(put.value);
      w.varint(put.expiresAt);
    }
  }
  return w.view();
}

function readChange(r: ByteReader): Change | undefined {
  const kind = r.u8();
  if (kind > 2) throw badBytes(`${kind} is not the kind of a change`);
  if (kind === 2) return { kind: 'put', value: r.bytes(), expiresAt: r.varint() };
  return kind === 1 ? { kind: 'delete' } : undefined;
}

/** The message has no slot, which only a script would need. Throws BAD_BYTES. */
export function decodeOldSingleCommand(bytes: Buffer): TransactionMessage {
  const r = new ByteReader(bytes, 1);
  const message = new TransactionMessage();
  const flags = r.u8();
  message.flags = (flags & 1 ? FLAG.isResp3 : 0) | (flags & 2 ? FLAG.isHttp : 0);
  message.seed = r.u32();
  message.args = readSingleCommand(r);
  return message;
}
