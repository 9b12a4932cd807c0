// Runs the commands that a script calls. They use the same handlers as client commands, on the
// script's staged store. Commands that Redis forbids in scripts are rejected with the same errors
// as in Redis.

import { formatErrorWithFix } from '../../../base/errors.ts';
import { OUT_OF_MEMORY } from '../../../node/store.ts';
import { slotOf } from '../../../ring/slot.ts';
import { isStreamed } from '../connection/pipeline.ts';
import type { Found } from '../connection/refusal.ts';
import { checkKeyAndValueSizes, needsRealStore } from '../connection/run-command.ts';
import { checkChannelName } from '../notify/channels.ts';
import { errorText, replyOfThrown } from '../protocol/error-replies.ts';
import { missingHint } from '../protocol/missing-commands.ts';
import { collectReply, error, isError, type Reply } from '../protocol/reply.ts';
import type { Call, Command } from '../session/command.ts';
import { keysOf } from '../session/command-keys.ts';
import { checkCommandSize } from '../session/command-size.ts';
import { callsOf } from '../session/counters.ts';
import { findAndLogDenial, findDenial } from '../session/denials.ts';
import { countError, runRecorded } from '../session/recorded-call.ts';
import type { StagedStore } from '../transactions/staged-store.ts';
import { ScriptAborted } from './script-aborted.ts';

export type FindCommand = (words: readonly Buffer[]) => Found;

export const CROSS_SLOT = error(
  "CROSSSLOT Keys in request don't hash to the same slot (a script works with keys of one slot, " +
    'such as {user1}:name and {user1}:mail; nothing was done)',
);
const WRONG_COUNT = error('ERR Wrong number of args calling Redis command from script');
const NOT_ALLOWED = error('ERR This Redis command is not allowed from script');
const READ_ONLY = error('ERR Write commands are not allowed from read-only scripts.');
/** Published messages are buffered until the script commits, and are then sent all at once. */
const MESSAGES_MAX = 10_000;
const MESSAGE_BYTES_MAX = 32 * 1024 * 1024;
const TOO_MANY_MESSAGES = error(
  `ERR a script can publish at most ${MESSAGES_MAX} messages with ${MESSAGE_BYTES_MAX} bytes ` +
    'in total; nothing was done [VALUE_TOO_LARGE]',
);
const DENIALS = {
  command: "can't run this command or subcommand",
  database: "can't access the database",
  key: "can't access at least one of the keys mentioned in the command arguments",
  channel: "can't publish to the channel mentioned in the command",
};

interface ScriptMode {
  readonly isReadOnly: boolean;
  readonly isOutOfMemory?: boolean;
}

export class ScriptCalls {
  readonly #call: Call;
  readonly #store: StagedStore;
  readonly #find: FindCommand;
  readonly #isReadOnly: boolean;
  /**
   * As in Redis, commands that add data are rejected for lack of memory only until the script's
   * first write.
   */
  #isOutOfMemory: boolean;
  #messages = 0;
  #messageBytes = 0;

  /** `call.store` must be a staged store. */
  constructor(call: Call, find: FindCommand, { isReadOnly, isOutOfMemory = false }: ScriptMode) {
    this.#call = call;
    this.#store = call.store as StagedStore;
    this.#find = find;
    this.#isReadOnly = isReadOnly;
    this.#isOutOfMemory = isOutOfMemory;
  }

  /** Whether the user may run the command; undefined if there is no such command. */
  isAllowed(words: readonly Buffer[]): boolean | undefined {
    const found = this.#find(words);
    if (found.kind !== 'command') return undefined;
    const { rights } = this.#call.session.account;
    return findDenial(rights, found.command, { ...this.#call, args: words }) === undefined;
  }

  /** Runs a command for the script. Throws ScriptAborted. */
  run(words: readonly Buffer[]): Reply | Promise<Reply> {
    const found = this.#find(words);
    if (found.kind !== 'command') {
      return this.#reject(unknownCommand(String(words[0])));
    }
    const { command } = found;
    const refused = this.#findRejection(command, words);
    if (refused !== undefined) return this.#reject(refused, command);
    const call = { ...this.#call, args: words };
    const toRefusal = (thrown: unknown) => this.#reject(toErrorReply(thrown));
    try {
      const run = isMessage(command) ? () => this.#publish(command, call) : command.run;
      const reply = runRecorded(
        run === command.run ? command : { ...command, run },
        call,
        'script',
      );
      if (reply instanceof Promise) return reply.then(collectReply).catch(toRefusal);
      return isStreamed(reply) ? collectReply(reply) : reply;
    } catch (thrown) {
      return toRefusal(thrown);
    }
  }

  /** Counts a rejected command for INFO. */
  #reject(reply: Reply, command?: Command): Reply {
    const { counters } = this.#call.server;
    if (isError(reply)) countError(counters, reply.text, 1);
    if (command !== undefined) callsOf(counters, command).rejected += 1;
    return reply;
  }

  #findRejection(command: Command, words: readonly Buffer[]): Reply | undefined {
    const { arity, flags, run } = command;
    const isWrongCount = arity < 0 ? words.length < -arity : words.length !== arity;
    if (isWrongCount || run === undefined) return WRONG_COUNT;
    if (flags.includes('noscript')) return NOT_ALLOWED;
    const tooLarge = checkCommandSize(command, words);
    if (tooLarge !== undefined) return tooLarge;
    if (needsRealStore(command)) {
      const name = command.name.replace('|', ' ').toUpperCase();
      return error(`ERR ${name} is not supported in a script: send it as a separate command`);
    }
    const call = { ...this.#call, args: words };
    const denial = call.session.account.mayAll ? undefined : findAndLogDenial(command, call, 'lua');
    if (denial !== undefined) {
      return error(`ERR The user executing the script ${DENIALS[denial.kind]}`);
    }
    const mayWrite = flags.includes('write') || isMessage(command);
    if (this.#isReadOnly && mayWrite) return READ_ONLY;
    if (this.#isOutOfMemory && flags.includes('denyoom'))
      return error(errorText(OUT_OF_MEMORY.code, formatErrorWithFix(OUT_OF_MEMORY)));
    if (flags.includes('write')) this.#isOutOfMemory = false;
    const keys = keysOf(command, words);
    for (const key of keys) {
      if (!this.#store.mayUse(slotOf(key))) throw new ScriptAborted(CROSS_SLOT);
    }
    return checkKeyAndValueSizes(command, call, keys);
  }

  /** The message is sent when the script commits. Returns the number of local subscribers. */
  #publish(command: Command, call: Call): Reply {
    const [, channel, message] = call.args as readonly [Buffer, Buffer, Buffer];
    checkChannelName(channel);
    this.#messages += 1;
    this.#messageBytes += channel.length + message.length;
    if (this.#messages > MESSAGES_MAX || this.#messageBytes > MESSAGE_BYTES_MAX) {
      throw new ScriptAborted(TOO_MANY_MESSAGES);
    }
    this.#store.afterCommit.push(() => command.run?.(call));
    const scope = command.name === 'publish' ? 'channels' : 'shardChannels';
    return call.server.channels.reach(scope, channel);
  }
}

/**
 * Returns the error for an unknown command. Unlike in Redis, the error names the command if Redis
 * has it and Kvorum does not.
 */
export function unknownCommand(name: string): Reply {
  const hint = missingHint(name);
  const which = hint === '' ? '' : ` '${name}' ${hint}`;
  return error(`ERR Unknown Redis command called from script${which}`);
}

function isMessage({ name }: Command): boolean {
  return name === 'publish' || name === 'spublish';
}

function toErrorReply(thrown: unknown): Reply {
  const reply = replyOfThrown(thrown);
  if (reply === undefined) throw thrown;
  return reply;
}
