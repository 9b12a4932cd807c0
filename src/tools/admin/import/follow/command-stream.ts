// Parses a replication stream into transactions. A command outside MULTI and EXEC is a transaction
// of its own.

import { ByteInput, type Reading } from '../../../../parts/rdb/byte-input.ts';
import { WITHOUT_EFFECT } from '../files/aof-replay.ts';
import { LoggedCommand } from '../files/logged-command.ts';
import { readCommand } from '../files/redis-file.ts';

export interface SourceCommand {
  readonly database: string;
  readonly command: LoggedCommand;
}

export interface SourceTransaction {
  readonly commands: readonly SourceCommand[];
  /** Whether more commands belong to it, because it exceeds TRANSACTION_MAX. */
  readonly isPartial: boolean;
}

/** These limits bound the memory of the import, and are below those of a node. */
export const TRANSACTION_MAX = { bytes: 16 * 1024 * 1024, words: 300_000 } as const;

export class CommandStream {
  /** The number of bytes up to the end of the last whole transaction. */
  completeBytes = 0;
  readonly #input = new ByteInput();
  readonly #parser = this.#parse();
  readonly #parsed: SourceTransaction[] = [];

  /** Returns the transactions that end in these bytes. Throws BAD_BYTES. */
  push(bytes: Buffer): SourceTransaction[] {
    this.#input.add(bytes);
    this.#parser.next();
    return this.#parsed.splice(0);
  }

  *#parse(): Reading<void> {
    const input = this.#input;
    let database = '0';
    let isInMulti = false;
    while (true) {
      const commands: SourceCommand[] = [];
      const positionMax = input.position + TRANSACTION_MAX.bytes;
      let wordCount = 0;
      do {
        const words = yield* readCommand(input);
        if (words === undefined) continue;
        const command = new LoggedCommand(words);
        const { name } = command;
        if (name === 'select') database = command.database(1);
        else if (name === 'multi' || name === 'exec') isInMulti = name === 'multi';
        else if (!WITHOUT_EFFECT.has(name)) commands.push({ database, command });
        wordCount += words.length;
      } while (isInMulti && input.position < positionMax && wordCount < TRANSACTION_MAX.words);
      if (commands.length > 0) this.#parsed.push({ commands, isPartial: isInMulti });
      if (!isInMulti) this.completeBytes = input.position;
    }
  }
}
