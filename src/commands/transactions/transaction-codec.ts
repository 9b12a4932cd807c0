// The transactions that a Redis server submits to the log, and their results. Neither is stored:
// the log holds only the objects that a transaction writes.
//
//   message    u8 kind │ varint slot │ varint other slot + 1, or 0 │ varint words │ versions │ body
//   versions   varint count │ (bytes key │ text version │ context)*
//
//   kind 0, commands  u16 flags │ text rights │ u32 libraries │ text event classes
//                     │ text monitored address │ varint slow log threshold + 1, or 0
//                     │ varint seed │ u8 parts │ bytes subscriptions, with bit 0 of parts
//                     │ u8 database, with bit 1 of parts
//                     │ commands (command-list.ts)
//   kind 1, commit    for each version: u8 0 read │ u8 1 deleted │ u8 2, bytes value, varint expiry
//   kind 2 is a single command, which has a shorter format (single-command.ts)
//
//   result     u8 0 done │ varint hits │ varint misses │ reply │ journal entries as one reply
//              u8 1 changed
//              u8 2 declined
//              u8 3 across slots

import { ByteReader, ByteWriter, badBytes } from '../../base/bytes.ts';
import type { Slot } from '../../base/ids.ts';
import { readVector, writeVector } from '../../causality/version-vector.ts';
import { encodePayload, type Payload } from '../../protocol/payload.ts';
import { bytesOf, type Reply } from '../replies/reply.ts';
import { readReply, writeReply } from '../replies/reply-codec.ts';
import type { JournalContent, JournalEntry, JournalOptions } from './journal.ts';
import type { KeyVersion } from './key-version.ts';

interface MessageHead {
  readonly slot: Slot;
  /** A second slot that the transaction is known to use. */
  readonly otherSlot: Slot | undefined;
  /** The size of the transaction, from which its duration is estimated. */
  readonly wordCount: number;
  /** The transaction runs only if these keys are unchanged. */
  readonly versions: readonly KeyVersion[];
}

/** A transaction or a single command, for the leader to run. */
export interface CommandsMessage extends MessageHead {
  readonly kind: 'commands';
  readonly flags: TransactionFlags;
  /** The user's permissions; see PermissionCodec. */
  readonly rights: string;
  /** The checksum of the function libraries that the client's node has. */
  readonly libraries: number;
  readonly journal: Omit<JournalOptions, 'isNoLoop'>;
  /** See Transaction. */
  readonly seed: number;
  readonly subscriptions: Buffer | undefined;
  /** The database number that the client has selected, if it is not the stored number. */
  readonly database?: number | undefined;
  readonly commands: Buffer;
}

/** The writes that the client's node has computed from the keys in `versions`. */
export interface CommitMessage extends MessageHead {
  readonly kind: 'commit';
  /** The change of each key in `versions`; undefined if the key was only read. */
  readonly changes: readonly (CommittedChange | undefined)[];
}

export type CommittedChange =
  | { readonly kind: 'put'; readonly value: Buffer; readonly expiresAt: number }
  | { readonly kind: 'delete' };

export type TransactionMessage = CommandsMessage | CommitMessage;

const FLAG_NAMES = [
  /** The commands were queued after MULTI, and the reply is the array of their replies. */
  'isMulti',
  /** See Transaction. */
  'mayWait',
  'isOutOfMemory',
  /** All keys must be in one slot, as in Redis Cluster. */
  'isSingleSlot',
  /** No key is declared, and `slot` is the slot of the first key of a trial run. */
  'isSlotGuessed',
  /** See Call and Session. */
  'isTracked',
  'isNoLoop',
  'isNoTouch',
  'isHttp',
  'isResp3',
  /** See Transaction.blocking. */
  'mayBlock',
  'isWaiting',
  /** The result is `across-slots` instead of an error. */
  'awaitsGathering',
] as const;

export type TransactionFlags = Readonly<Record<(typeof FLAG_NAMES)[number], boolean>>;

export type TransactionResult =
  | { readonly kind: 'done'; readonly reply: Reply; readonly journal: JournalContent }
  /** A key in `versions` has changed, and nothing was done. */
  | { readonly kind: 'changed' }
  /** The leader cannot run the transaction without waiting, and nothing was done. */
  | { readonly kind: 'declined' }
  /** The transaction has used a slot that the leader cannot admit, and nothing was done. */
  | { readonly kind: 'across-slots' };

const RESULT_KINDS = ['done', 'changed', 'declined', 'across-slots'] as const;
/** Room for the fields before the commands of a typical transaction. */
const HEAD_BYTES = 64;
/** Room for the parts of a typical result that are not strings, and for each journal entry. */
const RESULT_HEAD_BYTES = 40;
const ENTRY_BYTES = 24;

export function encodeTransaction(message: TransactionMessage): Buffer {
  const isCommit = message.kind === 'commit';
  const w = new ByteWriter(HEAD_BYTES + (isCommit ? 0 : message.commands.length));
  w.u8(isCommit ? 1 : 0);
  w.varint(message.slot);
  w.varint((message.otherSlot ?? -1) + 1);
  w.varint(message.wordCount);
  w.varint(message.versions.length);
  for (const { key, version, context } of message.versions) {
    w.bytes(key);
    w.text(version);
    writeVector(w, context);
  }
  if (isCommit) for (const change of message.changes) writeChange(w, change);
  else writeCommands(w, message);
  return w.view();
}

function writeChange(w: ByteWriter, change: CommittedChange | undefined): void {
  w.u8(change === undefined ? 0 : change.kind === 'delete' ? 1 : 2);
  if (change?.kind !== 'put') return;
  w.bytes(change.value);
  w.varint(change.expiresAt);
}

function writeCommands(w: ByteWriter, message: CommandsMessage): void {
  const { flags, journal } = message;
  w.u16(FLAG_NAMES.reduce((bits, name, at) => (flags[name] ? bits | (1 << at) : bits), 0));
  w.text(message.rights);
  w.u32(message.libraries);
  w.text(journal.eventClasses);
  w.text(journal.monitoredAddress);
  w.varint(Math.min(Math.max(journal.slowerThanUs + 1, 0), Number.MAX_SAFE_INTEGER));
  w.varint(message.seed);
  w.u8((message.subscriptions === undefined ? 0 : 1) | (message.database === undefined ? 0 : 2));
  if (message.subscriptions !== undefined) w.bytes(message.subscriptions);
  if (message.database !== undefined) w.u8(message.database);
  w.raw(message.commands);
}

/** Returns a transaction whose keys and values are views of `bytes`. Throws BAD_BYTES. */
export function decodeTransaction(bytes: Buffer): TransactionMessage {
  const r = new ByteReader(bytes);
  const kind = r.u8();
  if (kind > 1) throw badBytes(`${kind} is not the kind of a transaction`);
  const slot = r.varint() as Slot;
  const other = r.varint();
  const otherSlot = other === 0 ? undefined : ((other - 1) as Slot);
  const wordCount = r.varint();
  const versions: KeyVersion[] = [];
  for (let left = r.varint(); left > 0; left--) {
    versions.push({ key: r.bytes(), version: r.text(), context: readVector(r) });
  }
  if (kind === 1) {
    const changes = versions.map(() => readChange(r));
    r.end();
    return { kind: 'commit', slot, otherSlot, wordCount, versions, changes };
  }
  return {
    kind: 'commands',
    slot,
    otherSlot,
    wordCount,
    versions,
    flags: flagsOf(r.u16()),
    rights: r.text(),
    libraries: r.u32(),
    journal: { eventClasses: r.text(), monitoredAddress: r.text(), slowerThanUs: r.varint() - 1 },
    seed: r.varint(),
    ...readOptionalParts(r),
    commands: r.rest(),
  };
}

function readOptionalParts(r: ByteReader): Pick<CommandsMessage, 'subscriptions' | 'database'> {
  const parts = r.u8();
  const subscriptions = (parts & 1) === 0 ? undefined : r.bytes();
  return (parts & 2) === 0 ? { subscriptions } : { subscriptions, database: r.u8() };
}

function readChange(r: ByteReader): CommittedChange | undefined {
  const kind = r.u8();
  if (kind > 2) throw badBytes(`${kind} is not the kind of a change`);
  if (kind === 2) return { kind: 'put', value: r.bytes(), expiresAt: r.varint() };
  return kind === 1 ? { kind: 'delete' } : undefined;
}

/**
 * The decoded flags by their bits, because nearly all transactions have one of a few combinations.
 */
const knownFlags: TransactionFlags[] = [];

function flagsOf(bits: number): TransactionFlags {
  if (bits >= 2 ** FLAG_NAMES.length) throw badBytes(`a transaction has the unknown flags ${bits}`);
  knownFlags[bits] ??= Object.fromEntries(
    FLAG_NAMES.map((name, at) => [name, (bits & (1 << at)) !== 0]),
  ) as TransactionFlags;
  return knownFlags[bits];
}

export function encodeResult(result: TransactionResult): Buffer {
  // A buffer that grows step by step would take twice the memory of a large reply.
  const bytes =
    result.kind === 'done'
      ? bytesOf(result.reply) + ENTRY_BYTES * result.journal.entries.length
      : 0;
  const w = new ByteWriter(RESULT_HEAD_BYTES + bytes + (bytes >>> 4));
  w.u8(RESULT_KINDS.indexOf(result.kind));
  if (result.kind !== 'done') return w.view();
  w.varint(result.journal.keyspaceHits);
  w.varint(result.journal.keyspaceMisses);
  writeReply(w, result.reply);
  writeReply(w, result.journal.entries);
  return w.view();
}

/** Returns a result whose strings are views of `bytes`. Throws BAD_BYTES. */
export function decodeResult(payload: Payload): TransactionResult {
  const r = new ByteReader(encodePayload(payload));
  const kind = RESULT_KINDS[r.u8()];
  if (kind === undefined) throw badBytes('the result of a transaction has an unknown kind');
  if (kind !== 'done') return { kind };
  const keyspaceHits = r.varint();
  const keyspaceMisses = r.varint();
  const reply = readReply(r);
  const entries = readReply(r) as readonly JournalEntry[];
  r.end();
  if (!Array.isArray(entries)) throw badBytes('the journal of a transaction is not a list');
  return { kind, reply, journal: { entries, keyspaceHits, keyspaceMisses } };
}
