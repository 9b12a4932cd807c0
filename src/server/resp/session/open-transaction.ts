// The commands between MULTI and EXEC, and the keys that a connection watches.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { VersionVector } from '../../../node/store.ts';
import type { SharedBudget } from '../protocol/limits.ts';
import { LACKS } from '../protocol/missing-commands.ts';
import { error, isError, type Reply, simple } from '../protocol/reply.ts';
import type { CommandSpec } from './command-spec.ts';

export interface QueuedCommand {
  readonly command: CommandSpec;
  readonly args: readonly Buffer[];
}

/** A key as it was when WATCH read it. */
export interface WatchedKey {
  readonly keyspace: KeyspaceNumber;
  readonly key: Buffer;
  /** See versionOf() in staged-store.ts. */
  readonly version: string;
  /** The writes that the key had seen. It reveals a value that was created and deleted since. */
  readonly context: VersionVector;
  /** The budget from which watchedBytes() were taken for it. */
  readonly memory: SharedBudget;
}

/** The part of a connection's state that belongs to MULTI and WATCH. */
export interface TransactionState {
  /** The commands since MULTI; undefined outside of a transaction. */
  transaction: OpenTransaction | undefined;
  /** Maps keyspace and key to the state in which WATCH found the key. */
  readonly watched: Map<string, WatchedKey>;
}

const QUEUED = simple('QUEUED');
const FULL = error('ERR the commands since MULTI take too much memory: send them in several parts');
/** What a queued argument takes beside its bytes. */
const ARGUMENT_BYTES = 150;
/** Of all commands of one transaction. EXEC goes through them in one piece before it runs them. */
export const QUEUED_WORDS_MAX = 200_000;
const TOO_MANY_WORDS = error(
  `ERR the commands since MULTI have more than ${QUEUED_WORDS_MAX} words: send them in several ` +
    'transactions [VALUE_TOO_LARGE]',
);

export class OpenTransaction {
  readonly commands: QueuedCommand[] = [];
  /** A command was refused, so EXEC carries out none. */
  isBroken = false;
  /** The error of the first command that Kvorum lacks: some clients show only that of EXEC. */
  lack = '';
  readonly #memory: SharedBudget;
  #bytes = 0;
  #words = 0;

  /** `memory`: for the queued commands of all connections. */
  constructor(memory: SharedBudget) {
    this.#memory = memory;
  }

  /** Keeps a copy of the command, because the received bytes are used again. */
  queue(command: CommandSpec, args: readonly Buffer[]): Reply {
    this.#words += args.length;
    if (this.#words > QUEUED_WORDS_MAX) {
      this.isBroken = true;
      return TOO_MANY_WORDS;
    }
    const bytes = args.reduce((sum, { length }) => sum + length + ARGUMENT_BYTES, 0);
    if (!this.#memory.take(bytes)) {
      this.isBroken = true;
      return FULL;
    }
    this.#bytes += bytes;
    this.commands.push({ command, args: args.map((word) => Buffer.from(word)) });
    return QUEUED;
  }

  /** Frees the memory. Call it when the transaction is over, or its connection is closed. */
  end(): void {
    this.#memory.take(-this.#bytes);
    this.#bytes = 0;
  }
}

/** Ends the transaction of the connection, if it has one, and forgets the watched keys. */
export function forgetTransaction(session: TransactionState): void {
  session.transaction?.end();
  session.transaction = undefined;
  unwatchAll(session);
}

/** The memory of a watched key: a Buffer, its name in the map, its version and two entries. */
export function watchedBytes(key: Buffer): number {
  return 2 * key.length + 2 * ARGUMENT_BYTES;
}

export function unwatchAll({ watched }: TransactionState): void {
  for (const { key, memory } of watched.values()) memory.take(-watchedBytes(key));
  watched.clear();
}

/** A refused command is missing in the transaction of the connection, so EXEC does nothing. */
export function noteRefusal({ transaction }: TransactionState, refusal: Reply = null): void {
  if (transaction === undefined) return;
  transaction.isBroken = true;
  if (isError(refusal) && refusal.text.includes(LACKS)) transaction.lack ||= refusal.text;
}
