// Replays the commands of append-only files in order, as a server does at startup. A command with
// an unknown effect aborts the import, because any key could be wrong after it.

import { badOption } from '../../../../base/errors.ts';
import { parseDumpedLibraries } from '../../../../parts/rdb/dump.ts';
import { excerpt } from '../../entries/omissions.ts';
import { LIBRARY_BYTES_MAX, type SourceContent } from '../../entries/source-content.ts';
import { findDataHandler } from './aof-data-commands.ts';
import { KEY_COMMANDS } from './aof-key-commands.ts';
import { type Handler, LoggedCommand } from './logged-command.ts';
import { changeIndexes, changesOnlyIndex } from './logged-indexes.ts';
import { ReplayedKeys } from './replayed-keys.ts';
import { adaptToVersion } from './source-version.ts';

const HANDLERS: ReadonlyMap<string, Handler> = new Map(Object.entries(KEY_COMMANDS));
export const WITHOUT_EFFECT = new Set(['ping', 'publish', 'spublish', 'script', 'replconf']);

/**
 * Maximum size of a queued transaction. A larger transaction is applied before its EXEC is read and
 * cannot be rolled back.
 */
const QUEUED_BYTES_MAX = 64 * 1024 * 1024;
/** Memory overhead per argument, in addition to its bytes. */
export const ARGUMENT_OVERHEAD_BYTES = 128;

interface Transaction {
  readonly queued: LoggedCommand[];
  bytes: number;
}

export class AofReplay {
  /** The version of the server, as the snapshot before the commands names it. */
  redisVersion: string | undefined;
  readonly #content: SourceContent;
  readonly #keys: ReplayedKeys;
  #transaction: Transaction | undefined;

  constructor(content: SourceContent) {
    this.#content = content;
    this.#keys = new ReplayedKeys(content.keys);
  }

  get isInTransaction(): boolean {
    return this.#transaction !== undefined;
  }

  /**
   * Replays or queues one command. Throws BAD_BYTES for a malformed command, and BAD_OPTION for an
   * unknown command.
   */
  push(words: readonly Buffer[]): void {
    const command = adaptToVersion(new LoggedCommand(words), this.redisVersion);
    const transaction = this.#transaction;
    if (command.name === 'multi') {
      this.#transaction ??= { queued: [], bytes: 0 };
      return;
    }
    if (command.name === 'exec') this.#transaction = undefined;
    else if (transaction === undefined) this.#apply(command);
    else {
      transaction.queued.push(command);
      for (const word of words) transaction.bytes += word.length + ARGUMENT_OVERHEAD_BYTES;
      if (transaction.bytes <= QUEUED_BYTES_MAX) return;
    }
    for (const queued of transaction?.queued.splice(0) ?? []) this.#apply(queued);
  }

  /** Drops a transaction without an EXEC. Throws BAD_OPTION if a part of it has been applied. */
  endFile(name: string): void {
    if ((this.#transaction?.bytes ?? 0) > QUEUED_BYTES_MAX) {
      const fix =
        'Copy the file again. If it still ends there, run redis-check-aof --fix on a copy.';
      throw badOption(`${name} ends inside a very large transaction`, fix);
    }
    this.#transaction = undefined;
    this.#keys.writeBack();
    this.#keys.database = '0';
  }

  #apply(command: LoggedCommand): void {
    const { name } = command;
    const handler = HANDLERS.get(name) ?? findDataHandler(command);
    const { indexes } = this.#content;
    const logged = { command, database: this.#keys.database };
    if (name === 'flushall' || name === 'flushdb') changeIndexes(indexes, logged);
    if (handler) handler(command, this.#keys);
    else if (name === 'function') changeLibraries(this.#content, command);
    else if (changesOnlyIndex(command)) changeIndexes(indexes, logged);
    else if (name.startsWith('ft.'))
      this.#content.omissions.add('search command', command.bytes(0));
    else if (!WITHOUT_EFFECT.has(name)) {
      const what = `the command ${excerpt(command.bytes(0))}`;
      const fix =
        'Run BGREWRITEAOF or BGSAVE on the server and import the result, or import from the ' +
        'running server.';
      throw badOption(`${this.#content.name} has ${what}, whose effect on keys is unknown`, fix);
    }
    this.#content.countKey();
  }
}

/** Applies a FUNCTION command to the libraries of a source. */
export function changeLibraries(content: SourceContent, command: LoggedCommand): void {
  const action = command.keyword(1);
  if (action === 'load') content.addLibrary(command.bytes(Math.max(2, command.words.length - 1)));
  else if (action === 'delete') content.deleteLibrary(command.bytes(2).toString('latin1'));
  else if (action === 'flush') content.deleteAllLibraries();
  else if (action === 'restore') {
    const libraries = parseDumpedLibraries(command.bytes(2), LIBRARY_BYTES_MAX);
    if (libraries === 'seal' || libraries === 'content') throw command.malformed();
    if (command.keyword(3) === 'flush') content.deleteAllLibraries();
    for (const code of libraries === 'size' ? [undefined] : libraries) content.addLibrary(code);
  } else throw command.malformed();
}
