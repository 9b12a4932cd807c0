// The commands that a leader executes and their results, with the encoding in which `log-execute`
// and `log-executed` carry them (log-messages.ts).

import { ByteReader, ByteWriter, badBytes, readMany } from '../../../base/bytes.ts';
import { ERROR_CODES, KvorumError } from '../../../base/errors.ts';
import type { Slot } from '../../../base/ids.ts';
import type { HybridTime } from '../../causality/hybrid-clock.ts';
import { readVector, writeVector } from '../../causality/vector-format.ts';
import type { MemberIndex } from '../addressing.ts';
import type { TransactionOutcome, WaitedKey } from '../execution.ts';
import {
  BYTES,
  list,
  oneOf,
  optional,
  RANK,
  readDot,
  readSlot,
  record,
  VARINT,
  writeDot,
} from '../field-codec.ts';
import { readGroupId, writeGroupId } from '../group-id.ts';
import { encodePayload, type Payload } from '../payload.ts';
import type {
  GetOutcome,
  GetRequest,
  LiveValue,
  NoResponse,
  WriteOutcome,
  WriteReceipt,
  WriteRequest,
} from '../request.ts';
import { COMMIT_REQUEST } from './commit-codec.ts';
import type { CommitRequest } from './commit-messages.ts';
import type { EntryRange } from './log-messages.ts';
import { readWriteRequest, writeWriteRequest } from './message-codec.ts';
import {
  readGetOutcome,
  readReceipt,
  readValue,
  writeGetOutcome,
  writeReceipt,
  writeValue,
} from './outcome-codec.ts';
import { type PageCommand, readTask, writeTask } from './page-commands.ts';
import { RANGES } from './string-messages.ts';

export type Command =
  | ({ readonly kind: 'get'; readonly slot: Slot } & Pick<GetRequest, 'key' | 'ranges'>)
  | { readonly kind: 'write'; readonly slot: Slot; readonly request: WriteRequest }
  | {
      readonly kind: 'transaction';
      readonly slot: Slot;
      readonly transaction: Payload;
      readonly wait?: Wait;
    }
  | PageCommand
  | CommitCommand
  | Barrier;

/** A step of a transaction across groups. It is addressed to a group, like a barrier. */
export interface CommitCommand {
  readonly kind: 'commit';
  /** Selects the settings for `lock`, `prepare` and `awaitsCopies`. */
  readonly slot: Slot;
  readonly request: CommitRequest;
  /** Whether the result waits for W copies of the writes, and for the other side of a migration. */
  readonly awaitsCopies: boolean;
  /** See CommitReply.positions. */
  readonly wantsPositions: boolean;
  /** The time that `lock` adds to the lease. */
  readonly extraLeaseMs: number;
  /** Pages of new collections, which `lock` logs at once if it gets all its keys. Usually empty. */
  readonly newPages: Buffer;
}

/** Makes a transaction wait until its keys are written (leader/blocking/waiters.ts). */
export interface Wait {
  /** Together these identify the waiter. Lower tickets are served first. */
  readonly sender: number;
  readonly ticket: number;
  /** Whether the waiter gives up its place when this command has waited. */
  readonly isLast: boolean;
  /** Whether the command waits beyond its deadline, until it is served or cancelled. */
  readonly isHeld?: boolean;
  /** Whether the waiter keeps its place when it is served, until its node has taken the element. */
  readonly keepsPlace?: boolean;
  /** Without keys, the command only cancels the waiter. */
  readonly keys: readonly WaitedKey[];
}

/** Asks for the results of attempts, and prevents those that have not been executed yet. */
export interface ReplyLookup {
  readonly sender: number;
  readonly numbers: readonly number[];
}

export interface FoundReplies {
  /** For each attempt its encoded results, or no bytes if the leader remembers none. */
  readonly results: readonly Buffer[];
  /** An attempt that is younger than this and has no result has had no effect. */
  readonly completeMs: number;
  /** The members that have applied the reply look-up, and thereby the attempts. */
  readonly members: readonly MemberIndex[];
}

/**
 * Waits until the group has settled an entry whose epoch is at least `epoch` and whose position is
 * greater than `above`. All earlier entries are then settled too, and no later leader acts on an
 * earlier topology.
 */
export interface Barrier {
  readonly kind: 'barrier';
  readonly epoch: number;
  readonly above: number;
  readonly lookup?: ReplyLookup;
}

export type Result =
  | Exclude<GetOutcome, NoResponse>
  | Extract<WriteOutcome, { kind: 'ok' | 'condition-failed' }>
  | (Extract<TransactionOutcome, { kind: 'executed' }> & { readonly isDeclined: boolean })
  /** The barrier was passed by an entry with this position. */
  | { readonly kind: 'passed'; readonly position: number; readonly foundReplies?: FoundReplies }
  /** The command was rejected, and nothing was written. */
  | { readonly kind: 'failed'; readonly error: KvorumError }
  | { readonly kind: Unfinished };

/**
 * `refused`: the command was not executed, and may be sent again. `late`: it was not executed in
 * time. `unknown`: it may or may not take effect. `waited`: it has waited without effect. `large`:
 * it was refused, and should be sent again alone and with more time. `needs-log`: it was
 * not run as a direct write, and should be sent to the leader.
 */
type Unfinished = 'refused' | 'late' | 'unknown' | 'waited' | 'large' | 'needs-log';

export interface ForwardedCommand {
  readonly command: Command;
  /** Commands with the same number are executed in order. They are adjacent in their message. */
  readonly stream: number;
  /** The time after `sentMs` at which the command must no longer be logged. */
  readonly leftMs: number;
  /** The highest term in which the command may be executed. */
  readonly termMax: number;
  /** The data center of the node that the client is connected to. */
  readonly home: string;
  /** Whether the command has had the result `large`. */
  readonly isLarge: boolean;
  /** Set if the receiver is to run the command as a direct write. See ProposalRequest. */
  readonly directKey?: Buffer | undefined;
  /** See Issuer. */
  readonly cutoff?: HybridTime | undefined;
  /** Identifies this transmission of the command, which left its first node `ageMs` earlier. */
  readonly attempt: { readonly sender: number; readonly number: number; readonly ageMs: number };
  /** Only the first command of a message has it, and it holds for all commands. */
  readonly homeCheck?: ForwardedCheck | undefined;
}

/**
 * What the members in the client's data center have reported (leader/proposals/home-check.ts). Its
 * sender also waits for the copies in that data center.
 */
export interface ForwardedCheck {
  readonly members: readonly MemberIndex[];
  readonly term: number;
  readonly epoch: number;
  /** How long before `sentMs` the check began. */
  readonly ageMs: number;
  /** Items (batch-items.ts): each checked key with a vector, and the small objects among them. */
  readonly contexts: Buffer;
  readonly copies: Buffer;
}

/** The index is the code of a command. `get-ranges` is a `get` that has ranges. */
const COMMANDS = [
  'get',
  'write',
  'transaction',
  'barrier',
  'pages',
  'commit',
  'get-ranges',
] as const;
/**
 * The index is the code of a result. The second `refused` only fills a reserved code, and `ranked`
 * is `ok` followed by a rank.
 */
const RESULTS = [
  'found',
  'missing',
  'ok',
  'condition-failed',
  'executed',
  'passed',
  'failed',
  'refused',
  'late',
  'refused',
  'unknown',
  'waited',
  'large',
  'ranked',
  'needs-log',
] as const;
/** The flags of a command. The value 2 is reserved, and ignored. */
const HAS_HOME = 1;
const IS_LARGE = 4;
const HAS_CUTOFF = 8;
const HAS_HOME_CHECK = 16;
const IS_DIRECT = 32;
const HAS_RECEIPT = 1;
const IS_DECLINED = 2;
/** Precedes a receipt in place of 0, for the previous receipt, or 1, for a new receipt. */
const NEW_WITH_RANGE = 2;
const SETTLED = Promise.resolve();

const NUMBERS = list(VARINT);
const LOOKUP = optional(record<ReplyLookup>({ sender: VARINT, numbers: NUMBERS }));
const FOUND_REPLIES = optional(
  record<FoundReplies>({ completeMs: VARINT, members: NUMBERS, results: list(BYTES) }),
);
const HOME_CHECK = record<ForwardedCheck>({
  members: NUMBERS,
  term: VARINT,
  epoch: VARINT,
  ageMs: VARINT,
  contexts: BYTES,
  copies: BYTES,
});

/** Whether the command reads or writes in its slot, instead of concerning only a group's log. */
export function usesKeys(command: Command): command is Exclude<Command, Barrier> {
  return command.kind === 'commit' ? command.request.kind === 'lock' : command.kind !== 'barrier';
}

/** Returns the entries with the writes of a command, if its result has a receipt for them. */
export function entriesOf(result: Result): EntryRange | undefined {
  return result.kind === 'ok' || result.kind === 'executed' ? result.receipt?.entries : undefined;
}

export function encodeCommands(commands: readonly ForwardedCommand[]): Buffer {
  const w = new ByteWriter(128 * commands.length);
  w.varint(commands.length);
  let lastHome = '';
  for (const forwarded of commands) {
    const { attempt, command, cutoff, home, homeCheck, isLarge, leftMs, stream, termMax } =
      forwarded;
    w.varint(attempt.sender);
    w.varint(attempt.number);
    w.varint(attempt.ageMs);
    w.varint(stream);
    w.varint(leftMs);
    w.varint(termMax === Number.POSITIVE_INFINITY ? 0 : termMax + 1);
    // Nearly all commands of a message have the same home.
    const { directKey } = forwarded;
    const flags =
      (home === lastHome ? 0 : HAS_HOME) | (isLarge ? IS_LARGE : 0) | (directKey ? IS_DIRECT : 0);
    w.u8(flags | (cutoff === undefined ? 0 : HAS_CUTOFF) | (homeCheck ? HAS_HOME_CHECK : 0));
    if (home !== lastHome) w.text(home);
    if (cutoff !== undefined) w.varint(cutoff);
    if (homeCheck !== undefined) HOME_CHECK.write(w, homeCheck);
    if (directKey !== undefined) w.bytes(directKey);
    lastHome = home;
    writeCommand(w, command);
  }
  return w.view();
}

/** Throws BAD_BYTES. The commands contain views of `bytes`. */
export function decodeCommands(bytes: Buffer): ForwardedCommand[] {
  const r = new ByteReader(bytes);
  let home = '';
  const commands = readMany(r, () => {
    const attempt = { sender: r.varint(), number: r.varint(), ageMs: r.varint() };
    const stream = r.varint();
    const leftMs = r.varint();
    const term = r.varint();
    const flags = r.u8();
    if (flags & HAS_HOME) home = r.text();
    const cutoff = flags & HAS_CUTOFF ? r.varint() : undefined;
    const isLarge = (flags & IS_LARGE) !== 0;
    const termMax = term === 0 ? Number.POSITIVE_INFINITY : term - 1;
    const homeCheck = flags & HAS_HOME_CHECK ? HOME_CHECK.read(r) : undefined;
    const directKey = flags & IS_DIRECT ? r.bytes() : undefined;
    const command = readCommand(r);
    const forwarded = { stream, leftMs, termMax, home, isLarge, cutoff, attempt, command };
    if (directKey !== undefined) return { ...forwarded, directKey };
    return homeCheck === undefined ? forwarded : { ...forwarded, homeCheck };
  });
  r.end();
  return commands;
}

function writeCommand(w: ByteWriter, command: Command): void {
  const ranges = command.kind === 'get' ? command.ranges : undefined;
  w.u8(COMMANDS.indexOf(ranges === undefined ? command.kind : 'get-ranges'));
  if (command.kind === 'barrier') {
    w.varint(command.epoch);
    w.varint(command.above);
    LOOKUP.write(w, command.lookup);
    return;
  }
  w.u16(command.slot);
  if (command.kind === 'write') writeWriteRequest(w, command.request);
  else if (command.kind === 'commit') writeCommitCommand(w, command);
  else if (command.kind === 'pages') writeTask(w, command.task);
  else w.bytes(command.kind === 'get' ? command.key : encodePayload(command.transaction));
  if (command.kind === 'transaction') writeWait(w, command.wait);
  if (ranges !== undefined) RANGES.write(w, ranges);
}

function writeCommitCommand(w: ByteWriter, command: CommitCommand): void {
  COMMIT_REQUEST.write(w, command.request);
  w.u8(Number(command.awaitsCopies));
  w.u8(Number(command.wantsPositions));
  w.varint(command.extraLeaseMs);
  w.bytes(command.newPages);
}

const KEEPS_PLACE = 4;

function writeWait(w: ByteWriter, wait: Wait | undefined): void {
  const flag = wait === undefined ? 0 : wait.isHeld ? 3 : 1 + Number(wait.isLast);
  w.u8(wait?.keepsPlace ? flag | KEEPS_PLACE : flag);
  if (wait === undefined) return;
  w.varint(wait.sender);
  w.varint(wait.ticket);
  w.varint(wait.keys.length);
  for (const { key, need } of wait.keys) {
    w.bytes(key);
    w.text(need);
  }
}

function readWait(r: ByteReader): Wait | undefined {
  const byte = r.u8();
  const flag = byte & ~KEEPS_PLACE;
  if (flag === 0) return undefined;
  const sender = r.varint();
  const ticket = r.varint();
  const keys = readMany(r, () => ({ key: r.bytes(), need: r.text() }));
  return {
    sender,
    ticket,
    isLast: flag === 2,
    keys,
    ...(flag === 3 && { isHeld: true }),
    ...(byte !== flag && { keepsPlace: true }),
  };
}

function readCommand(r: ByteReader): Command {
  const kind = oneOf(COMMANDS, r.u8(), 'command');
  if (kind === 'barrier') {
    const barrier = { kind, epoch: r.varint(), above: r.varint() };
    const lookup = LOOKUP.read(r);
    return lookup === undefined ? barrier : { ...barrier, lookup };
  }
  const slot = readSlot(r);
  if (kind === 'commit') {
    const request = COMMIT_REQUEST.read(r);
    return {
      kind,
      slot,
      request,
      awaitsCopies: r.u8() !== 0,
      wantsPositions: r.u8() !== 0,
      extraLeaseMs: r.varint(),
      newPages: r.bytes(),
    };
  }
  if (kind === 'pages') return { kind, slot, task: readTask(r) };
  if (kind === 'write') return { kind, slot, request: readWriteRequest(r) };
  if (kind === 'get-ranges') return { kind: 'get', slot, key: r.bytes(), ranges: RANGES.read(r) };
  if (kind === 'get') return { kind, slot, key: r.bytes() };
  const transaction = r.bytes();
  const wait = readWait(r);
  return wait === undefined ? { kind, slot, transaction } : { kind, slot, transaction, wait };
}

/** `hasRanges` adds the log positions to the receipts. They are known once the entry is logged. */
export function encodeResults(results: readonly Result[], hasRanges = false): Buffer {
  const w = new ByteWriter(64 * results.length);
  const receipts = new Receipts(hasRanges);
  w.varint(results.length);
  for (const result of results) writeResult(w, result, receipts);
  return w.view();
}

/** Throws BAD_BYTES. The results contain views of `bytes`. */
export function decodeResults(bytes: Buffer): Result[] {
  const r = new ByteReader(bytes);
  const receipts = new Receipts();
  const results = readMany(r, () => readResult(r, receipts));
  r.end();
  return results;
}

function writeResult(w: ByteWriter, result: Result, receipts: Receipts): void {
  const rank = result.kind === 'ok' ? result.rank : undefined;
  w.u8(RESULTS.indexOf(rank === undefined ? result.kind : 'ranked'));
  switch (result.kind) {
    case 'found':
    case 'missing':
      writeGetOutcome(w, result);
      return;
    case 'ok':
      writeDot(w, result.dot);
      writeVector(w, result.context);
      receipts.write(w, result.receipt);
      writePrevious(w, result.previous);
      if (rank !== undefined) RANK.write(w, rank);
      return;
    case 'condition-failed':
      writePrevious(w, result.previous);
      return;
    case 'executed':
      w.u8((result.receipt ? HAS_RECEIPT : 0) | (result.isDeclined ? IS_DECLINED : 0));
      if (result.receipt) receipts.write(w, result.receipt);
      w.bytes(encodePayload(result.result));
      return;
    case 'passed':
      w.varint(result.position);
      FOUND_REPLIES.write(w, result.foundReplies);
      return;
    case 'failed':
      w.u8(ERROR_CODES.indexOf(result.error.code));
      w.text(result.error.message);
      w.text(result.error.fix);
  }
}

function readResult(r: ByteReader, receipts: Receipts): Result {
  const kind = oneOf(RESULTS, r.u8(), 'result');
  switch (kind) {
    case 'found':
    case 'missing': {
      const outcome = readGetOutcome(r);
      if (outcome.kind !== kind) throw badBytes('the result of a read has two kinds');
      return outcome;
    }
    case 'ok':
    case 'ranked': {
      const dot = readDot(r);
      const context = readVector(r);
      const receipt = receipts.read(r);
      const written = { kind: 'ok', dot, context, previous: readPrevious(r), receipt } as const;
      return kind === 'ok' ? written : { ...written, rank: RANK.read(r) };
    }
    case 'condition-failed':
      return { kind, previous: readPrevious(r) };
    case 'executed': {
      const flags = r.u8();
      const receipt = flags & HAS_RECEIPT ? receipts.read(r) : undefined;
      return { kind, receipt, isDeclined: (flags & IS_DECLINED) !== 0, result: r.bytes() };
    }
    case 'passed': {
      const position = r.varint();
      const foundReplies = FOUND_REPLIES.read(r);
      return foundReplies === undefined ? { kind, position } : { kind, position, foundReplies };
    }
    case 'failed': {
      const code = oneOf(ERROR_CODES, r.u8(), 'error');
      return { kind, error: new KvorumError(code, r.text(), r.text()) };
    }
    default:
      return { kind };
  }
}

function writePrevious(w: ByteWriter, previous: LiveValue | undefined): void {
  w.u8(Number(previous !== undefined));
  if (previous !== undefined) writeValue(w, previous);
}

function readPrevious(r: ByteReader): LiveValue | undefined {
  return r.u8() === 0 ? undefined : readValue(r);
}

function writeRange(w: ByteWriter, { group, last, previous }: EntryRange): void {
  writeGroupId(w, group);
  w.varint(previous);
  w.varint(last);
}

function readRange(r: ByteReader): EntryRange {
  return { group: readGroupId(r), previous: r.varint(), last: r.varint() };
}

/** The writes of a batch share their receipt except for the token, so it is sent once. */
class Receipts {
  readonly #writesRanges: boolean;
  #last: WriteReceipt | undefined;

  constructor(writesRanges = false) {
    this.#writesRanges = writesRanges;
  }

  write(w: ByteWriter, receipt: WriteReceipt): void {
    const isNew = receipt.nodes !== this.#last?.nodes;
    this.#last = receipt;
    const range = isNew && this.#writesRanges ? receipt.entries : undefined;
    w.u8(range === undefined ? Number(isNew) : NEW_WITH_RANGE);
    if (isNew) writeReceipt(w, { ...receipt, token: undefined });
    if (range !== undefined) writeRange(w, range);
    w.varint(receipt.token ?? 0);
  }

  read(r: ByteReader): WriteReceipt {
    const flag = r.u8();
    if (flag === 1) this.#last = { ...readReceipt(r), settled: SETTLED };
    else if (flag === NEW_WITH_RANGE) {
      this.#last = { ...readReceipt(r), settled: SETTLED, entries: readRange(r) };
    }
    if (this.#last === undefined) throw badBytes('a result refers to a missing receipt');
    const token = r.varint();
    return token === 0 ? this.#last : { ...this.#last, token };
  }
}
