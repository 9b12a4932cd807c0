// A transaction as the client's node submits it to the log: one command, or the commands of an
// EXEC. Every other part has a default that costs nothing. A leader on the same node gets this
// object, and any other leader its encoding. It is not stored: the log holds only the written
// objects.
//
//   head       u8 kind │ varint slot │ varint other slot + 1, or 0 │ varint words │ versions
//   versions   varint count │ (bytes key │ text version │ context)*
//
//   kind 0     head │ u16 flags │ text rights │ u32 libraries │ text event classes
//              │ text monitored address │ varint slow log threshold + 1, or 0 │ varint seed
//              │ u8 parts │ u8 database, with bit 1 of parts
//              │ bytes recorded replies, with their flag │ commands (command-list.ts)
//
// Kind 3 is in services/oversized-messages.ts, and kind 4 in probe.ts. The kinds 1 and 2
// are reserved.

import { ByteReader, ByteWriter, badBytes, VARINT_BYTES_MAX } from '../../../base/bytes.ts';
import type { Slot } from '../../../base/ids.ts';
import { readVector, writeVector } from '../../../dynamo/causality/vector-format.ts';
import type { Encodable } from '../../../dynamo/protocol/payload.ts';
import type { LockedRun } from '../call.ts';
import {
  type Commands,
  readCommand,
  sizeOfCommand,
  sizeOfCommands,
  writeCommand,
  writeCommands,
} from '../command-list.ts';
import type { CommandSpec } from '../command-spec.ts';
import type { ScriptCall } from '../scripts/script-cache.ts';
import { type JournalOptions, NO_EFFECTS } from './journal.ts';
import type { KeyVersion } from './key-version.ts';

export const MESSAGE_KIND = {
  commands: 0,
  oversized: 3,
  probe: 4,
} as const;

export const FLAG = {
  /** See Transaction. */
  mayWait: 1 << 1,
  isOutOfMemory: 1 << 2,
  /** All keys must be in one slot, as in Redis Cluster. */
  isSingleSlot: 1 << 3,
  /** No key is declared, and `slot` is the slot of the first key of a trial run. */
  isSlotGuessed: 1 << 4,
  /** See Call and Caller. */
  isTracked: 1 << 5,
  isNoTouch: 1 << 7,
  isHttp: 1 << 8,
  isResp3: 1 << 9,
  /** See Transaction.blocking. */
  mayBlock: 1 << 10,
  isWaiting: 1 << 11,
  /** The result for a refused slot is `across-slots` instead of an error. */
  retriesAcrossSlots: 1 << 12,
  /** The transaction is expected to compute a key of another replica group. It is not encoded. */
  isAcrossGroups: 1 << 16,
} as const;
/** These flags exist only in the encoding. */
const IS_MULTI = 1;
const RECORDS_WRITES = 1 << 6;
const HAS_REPLIES = 1 << 13;

/** Room for the fields of a limited size. */
const FIXED_BYTES = 64;
const NONE: readonly never[] = [];

export class TransactionMessage implements Encodable {
  /** The slot that selects the leader. */
  slot = 0 as Slot;
  /** A second slot that the transaction is known to use. */
  otherSlot: Slot | undefined;
  /** The words of the only command; empty for an EXEC. */
  args: readonly Buffer[] = NONE;
  /** The commands of an EXEC, whose reply is the array of their replies. */
  queued: Commands | undefined;
  /** The size of the transaction, from which its duration is estimated. */
  wordCount = 0;
  flags = 0;
  /** The transaction runs only if these keys are unchanged. */
  versions: readonly KeyVersion[] = NONE;
  /** The user's permissions (PermissionCodec); empty if the leader has nothing to check. */
  rights = '';
  /** The checksum of the function libraries that the client's node has. */
  libraries = 0;
  journal = NO_EFFECTS;
  /** See Transaction. */
  seed = 0;
  /** The database number that the client has selected, if it is not the stored number. */
  database: number | undefined;
  /** The replies that the server's commands have given in the trial run (trial-run.ts). */
  recordedReplies: Buffer | undefined;
  /** What the client's node has found for `args`. A leader on another node looks them up again. */
  command: CommandSpec | undefined;
  script: ScriptCall | undefined;
  /** Replaces the handler of the command. Such a message stays on its node. */
  lockedRun: LockedRun | undefined;

  has(flag: number): boolean {
    return (this.flags & flag) !== 0;
  }

  get length(): number {
    let bytes = this.queued === undefined ? sizeOfCommand(this.args) : sizeOfCommands(this.queued);
    for (const { key, version, context } of this.versions) {
      bytes += key.length + version.length + VARINT_BYTES_MAX * (1 + 2 * context.length);
    }
    bytes += this.recordedReplies?.length ?? 0;
    return FIXED_BYTES + this.rights.length + bytes;
  }

  encode(): Buffer {
    const { database, journal, queued, recordedReplies } = this;
    const w = new ByteWriter(this.length);
    w.u8(MESSAGE_KIND.commands);
    writeHead(w, this);
    let flags = this.flags & ~FLAG.isAcrossGroups;
    if (queued !== undefined) flags |= IS_MULTI;
    if (journal.recordsWrites) flags |= RECORDS_WRITES;
    if (recordedReplies !== undefined) flags |= HAS_REPLIES;
    w.u16(flags);
    w.text(this.rights);
    w.u32(this.libraries);
    w.text(journal.eventClasses);
    w.text(journal.monitoredAddress);
    w.varint(Math.min(Math.max(journal.slowerThanUs + 1, 0), Number.MAX_SAFE_INTEGER));
    w.varint(this.seed);
    w.u8(database === undefined ? 0 : 2);
    if (database !== undefined) w.u8(database);
    if (recordedReplies !== undefined) w.bytes(recordedReplies);
    if (queued === undefined) writeCommand(w, this.args);
    else writeCommands(w, queued);
    return w.view();
  }
}

/** Returns a message whose words are views of `bytes`. Throws BAD_BYTES. */
export function decodeMessage(bytes: Buffer): TransactionMessage {
  const r = new ByteReader(bytes);
  const kind = r.u8();
  if (kind !== MESSAGE_KIND.commands) throw badBytes(`${kind} is not the kind of a transaction`);
  const message = new TransactionMessage();
  readHead(r, message);
  const flags = r.u16();
  if (flags >= 2 * HAS_REPLIES) throw badBytes(`a transaction has the unknown flags ${flags}`);
  message.flags = flags & ~(IS_MULTI | RECORDS_WRITES | HAS_REPLIES);
  message.rights = r.text();
  message.libraries = r.u32();
  message.journal = readJournalOptions(r, (flags & RECORDS_WRITES) !== 0);
  message.seed = r.varint();
  const parts = r.u8();
  if (parts & 1) throw badBytes('a transaction has a reserved part');
  if (parts & 2) message.database = r.u8();
  if (flags & HAS_REPLIES) message.recordedReplies = r.bytes();
  if (flags & IS_MULTI) message.queued = r.rest();
  else message.args = readSingleCommand(r);
  return message;
}

/** Writes the fields of the head that follow the kind. */
function writeHead(w: ByteWriter, head: TransactionMessage): void {
  w.varint(head.slot);
  w.varint((head.otherSlot ?? -1) + 1);
  w.varint(head.wordCount);
  w.varint(head.versions.length);
  for (const { key, version, context } of head.versions) {
    w.bytes(key);
    w.text(version);
    writeVector(w, context);
  }
}

/** Reads the fields of the head that follow the kind into `message`. */
function readHead(r: ByteReader, message: TransactionMessage): void {
  message.slot = r.varint() as Slot;
  const other = r.varint();
  if (other > 0) message.otherSlot = (other - 1) as Slot;
  message.wordCount = r.varint();
  const count = r.varint();
  if (count === 0) return;
  const versions: KeyVersion[] = [];
  while (versions.length < count) {
    versions.push({ key: r.bytes(), version: r.text(), context: readVector(r) });
  }
  message.versions = versions;
}

/** Reads the command with which a message ends. */
function readSingleCommand(r: ByteReader): readonly Buffer[] {
  const args = readCommand(r);
  if (args.length === 0) throw badBytes('a command has no name');
  r.end();
  return args;
}

function readJournalOptions(r: ByteReader, recordsWrites: boolean): JournalOptions {
  const eventClasses = r.text();
  const monitoredAddress = r.text();
  const slowerThanUs = r.varint() - 1;
  const isEmpty =
    eventClasses === '' && monitoredAddress === '' && slowerThanUs < 0 && !recordsWrites;
  return isEmpty ? NO_EFFECTS : { eventClasses, monitoredAddress, slowerThanUs, recordsWrites };
}
