// The commands between MULTI and EXEC, and the keys that a connection watches.

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { VersionVector } from '../../dynamo/causality/version-vector.ts';
import type { UserBudget } from '../../parts/access/user-shares.ts';
import { keysOf, mayWrite } from '../commands/command-keys.ts';
import { CommandList } from '../commands/command-list.ts';
import { QUEUED_WORDS_MAX } from '../commands/command-size.ts';
import type { CommandSpec } from '../commands/command-spec.ts';
import { UNSUPPORTED_PREFIX } from '../commands/missing-commands.ts';
import { bytesOf, error, isError, type Reply, simple } from '../commands/replies/reply.ts';

export interface QueuedCommand {
  readonly command: CommandSpec;
  readonly args: readonly Buffer[];
  /** The keyspace that is selected at the command's position. */
  keyspace: KeyspaceNumber;
  /** Whether the command runs before the commit, because it must not see the later commands. */
  readonly isEarly: boolean;
}

/** Describes the commands with keys that may not follow a command which runs after the commit. */
export interface Dependency {
  /** The earlier command, as an error names it. */
  readonly cause: string;
  affects(command: CommandSpec, args: readonly Buffer[]): boolean;
}

/** Where a command without keys runs; see routing/local-commands.ts. */
interface LocalPlace extends Pick<QueuedCommand, 'keyspace'> {
  readonly isEarly?: boolean;
  readonly dependencies?: readonly Dependency[];
}

/** A key as it was when WATCH read it. */
export interface WatchedKey {
  readonly keyspace: KeyspaceNumber;
  readonly key: Buffer;
  /** The key's version; see watchedVersionOf() in commands/transactions/key-version.ts. */
  readonly version: string;
  /**
   * The key's context at the time of WATCH. It reveals a value that was created and deleted since.
   */
  readonly context: VersionVector;
  /** The budget from which this key's watchedBytes() were reserved. */
  readonly memory: UserBudget;
  /** Whether SWAPDB has replaced the key's database since, or its keyspace has been dropped. */
  readonly isSwapped?: boolean;
}

/** The part of a connection's state that belongs to MULTI and WATCH. */
export interface TransactionState {
  /** The commands since MULTI; undefined outside of a transaction. */
  transaction: OpenTransaction | undefined;
  /** Maps keyspace and key to the state in which WATCH found the key. */
  readonly watched: Map<string, WatchedKey>;
  /** Whether WATCH could not read a key of an active-active keyspace, so that EXEC must fail. */
  hasFailedWatch: boolean;
}

const QUEUED = simple('QUEUED');
const FULL = error(
  'ERR the commands since MULTI use too much memory: send them in several transactions',
);
/** Memory overhead of an argument that is kept as a Buffer, in addition to its bytes. */
const ARGUMENT_BYTES = 150;
/** The size of a length in a CommandList, with some room for its growth. */
const LENGTH_BYTES = 8;
const TOO_MANY_WORDS = error(
  `ERR the commands since MULTI have more than ${QUEUED_WORDS_MAX} words: send them in several ` +
    'transactions [VALUE_TOO_LARGE]',
);

export class OpenTransaction {
  /** The commands for the leader, with a placeholder for each of `localCommands`. */
  readonly commands = new CommandList();
  /** The commands without keys, which this node runs itself. */
  readonly localCommands: QueuedCommand[] = [];
  /** The distinct commands. */
  readonly usedCommands: CommandSpec[] = [];
  /** The keyspace of the last queued SELECT. */
  selectedKeyspace: KeyspaceNumber | undefined;
  /** The keyspace of all queued commands that use keys. */
  keyspace: KeyspaceNumber | undefined;
  /** How many of `localCommands` precede the last command with keys, and the last such write. */
  localsBeforeKeys = 0;
  localsBeforeWrite = 0;
  /** The number of queued commands. */
  commandCount = 0;
  /** Whether a command was rejected, in which case EXEC executes nothing. */
  isBroken = false;
  /**
   * The error of the first command that Redis would have queued, kept because some clients show
   * only the error of EXEC.
   */
  unsupportedError = '';
  readonly #memory: UserBudget;
  #bytes = 0;
  #words = 0;
  #dependencies: Map<string, Dependency> | undefined;
  #loadedScripts: Map<string, number> | undefined;
  #neededLoads: Set<number> | undefined;

  /** `memory` is the user's part of the budget for the queued commands of all connections. */
  constructor(memory: UserBudget) {
    this.#memory = memory;
  }

  /** Maps the SHA-1 of each script that is loaded so far to its index in `localCommands`. */
  get loadedScripts(): Map<string, number> {
    return (this.#loadedScripts ??= new Map());
  }

  /** The indexes of the SCRIPT LOAD commands whose scripts the transaction calls. */
  get neededLoads(): Set<number> {
    return (this.#neededLoads ??= new Set());
  }

  /** Queues a command. `local` is given for a command without keys. */
  queue(command: CommandSpec, args: readonly Buffer[], local?: LocalPlace): Reply {
    this.#words += args.length;
    if (this.#words > QUEUED_WORDS_MAX) return this.rejectUnsupported(TOO_MANY_WORDS);
    const isLocal = local !== undefined;
    const misplaced = isLocal ? undefined : this.checkOrder(command, args);
    if (misplaced !== undefined) return this.rejectUnsupported(misplaced);
    const overhead = isLocal ? ARGUMENT_BYTES : LENGTH_BYTES;
    const bytes = bytesOf(args) + args.length * overhead;
    if (!this.#memory.take(bytes)) return this.rejectUnsupported(FULL);
    this.#bytes += bytes;
    this.commandCount += 1;
    if (!this.usedCommands.includes(command)) this.usedCommands.push(command);
    if (isLocal) {
      const { keyspace, isEarly = false, dependencies = [] } = local;
      const copy = args.map((word) => Buffer.from(word));
      this.localCommands.push({ command, args: copy, keyspace, isEarly });
      this.commands.add([], []);
      this.#dependencies ??= new Map();
      for (const each of dependencies) this.#dependencies.set(each.cause, each);
    } else {
      this.commands.add(args, keysOf(command, args));
      this.localsBeforeKeys = this.localCommands.length;
      if (mayWrite(command)) this.localsBeforeWrite = this.localCommands.length;
    }
    return QUEUED;
  }

  /** Breaks the transaction because of a command that Redis would have queued. */
  rejectUnsupported(refusal: Reply): Reply {
    this.isBroken = true;
    if (isError(refusal)) this.unsupportedError ||= refusal.text;
    return refusal;
  }

  /** Rejects a command with keys that must not overtake a command which runs after the commit. */
  checkOrder(command: CommandSpec, args: readonly Buffer[]): Reply | undefined {
    if (this.#dependencies === undefined) return undefined;
    for (const { cause, affects } of this.#dependencies.values()) {
      if (!affects(command, args)) continue;
      const why = `in a transaction, '${command.name}' cannot follow ${cause}`;
      return error(`ERR ${why}: send that command before MULTI`);
    }
    return undefined;
  }

  /** Whether a queued command selects or uses the keyspace. */
  uses(keyspace: KeyspaceNumber): boolean {
    if (this.keyspace === keyspace || this.selectedKeyspace === keyspace) return true;
    return this.localCommands.some((queued) => queued.keyspace === keyspace);
  }

  /** Replaces the keyspaces after SWAPDB, so that the commands run in the selected databases. */
  renumber(replace: (keyspace: KeyspaceNumber) => KeyspaceNumber): void {
    if (this.keyspace !== undefined) this.keyspace = replace(this.keyspace);
    if (this.selectedKeyspace !== undefined) this.selectedKeyspace = replace(this.selectedKeyspace);
    for (const queued of this.localCommands) queued.keyspace = replace(queued.keyspace);
  }

  /** Releases the memory. Call it when the transaction has finished or its connection is closed. */
  end(): void {
    this.#memory.take(-this.#bytes);
    this.#bytes = 0;
  }
}

/** Returns the keyspace of the connection's next command, which a queued SELECT changes too. */
export function keyspaceOf(session: TransactionState & { readonly keyspace: KeyspaceNumber }) {
  return session.transaction?.selectedKeyspace ?? session.keyspace;
}

/** Ends the transaction of the connection, if it has one, and forgets the watched keys. */
export function forgetTransaction(session: TransactionState): void {
  session.transaction?.end();
  session.transaction = undefined;
  unwatchAll(session);
}

/**
 * Returns the memory of a watched key: a Buffer, its name in the map, its version and two entries.
 */
export function watchedBytes(key: Buffer): number {
  return 2 * key.length + 2 * ARGUMENT_BYTES;
}

export function unwatchAll(state: TransactionState): void {
  const { watched } = state;
  state.hasFailedWatch = false;
  if (watched.size === 0) return;
  for (const { key, memory } of watched.values()) memory.take(-watchedBytes(key));
  watched.clear();
}

/**
 * Marks the connection's transaction as broken after a rejected command, so that EXEC does nothing.
 */
export function recordRejection({ transaction }: TransactionState, refusal: Reply = null): void {
  if (transaction === undefined) return;
  transaction.isBroken = true;
  if (isError(refusal) && refusal.text.includes(UNSUPPORTED_PREFIX))
    transaction.rejectUnsupported(refusal);
}
