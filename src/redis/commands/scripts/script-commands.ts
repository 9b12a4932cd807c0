// Runs the commands that a script calls. They use the same handlers as client commands, as a part
// of the script's transaction. Commands that Redis forbids in scripts are rejected with the same
// errors as in Redis.

import { formatErrorWithFix } from '../../../base/errors.ts';
import { thenOrNow } from '../../../base/maybe-promise.ts';
import { OUT_OF_MEMORY } from '../../../dynamo/protocol/size-limit.ts';
import { slotOf } from '../../../dynamo/ring/slot.ts';
import { checkRelease } from '../access/release-gate.ts';
import {
  type Call,
  declineUnlessMayWait,
  type ScriptState,
  type Transaction,
  withCommand,
} from '../call.ts';
import { fitsArity, isMessage, keysOf } from '../command-keys.ts';
import { checkCommandSize, checkKeyAndValueSizes } from '../command-size.ts';
import type { CommandSpec } from '../command-spec.ts';
import { missingHint } from '../missing-commands.ts';
import { findAndLogDenial, findDenial } from '../permissions.ts';
import {
  errorText,
  hasErrorCode,
  replyOf,
  replyOfRefusal,
  replyOfThrown,
} from '../replies/error-replies.ts';
import { error, isError, type Reply } from '../replies/reply.ts';
import { TransactionAborted } from '../replies/transaction-aborted.ts';
import { runLoaded } from '../run-commands.ts';
import { resolveTrait } from '../traits.ts';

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
  readonly isOutOfMemory: boolean;
}

/** What the flags and the traits of a command mean for a script. */
interface Rules {
  readonly isWrite: boolean;
  readonly isMessage: boolean;
  readonly addsData: boolean;
  /** Whether a failure that Redis does not have aborts the script. */
  readonly isChange: boolean;
  /**
   * Whether the reply needs no check of its size. A command on collections checks its own reply
   * before it writes, and any other write returns one value.
   */
  readonly isReplyBounded: boolean;
}

/** The rules are derived only once, because that takes longer than many a handler. */
const RULES = new WeakMap<CommandSpec, Rules>();

function rulesOf(command: CommandSpec): Rules {
  const known = RULES.get(command);
  if (known !== undefined) return known;
  const { flags, traits } = command;
  const rules: Rules = {
    isWrite: flags.includes('write'),
    isMessage: isMessage(command),
    addsData: flags.includes('denyoom'),
    isChange: flags.includes('write') || traits.maySelect,
    isReplyBounded: flags.includes('write') || traits.path === 'leader',
  };
  RULES.set(command, rules);
  return rules;
}

export class ScriptCommands {
  readonly #call: Call;
  readonly #transaction: Transaction;
  readonly #state: ScriptState = { protocol: 2 };
  readonly #isReadOnly: boolean;
  /**
   * As in Redis, commands that add data are rejected for lack of memory only until the script's
   * first write.
   */
  #isOutOfMemory: boolean;
  #messages = 0;
  #messageBytes = 0;

  /** `call` must be a part of a transaction. */
  constructor(call: Call, { isReadOnly, isOutOfMemory }: ScriptMode) {
    this.#call = call;
    this.#transaction = call.transaction as Transaction;
    this.#isReadOnly = isReadOnly;
    this.#isOutOfMemory = isOutOfMemory;
  }

  /** Whether the user may run the command; undefined if there is no such command. */
  isAllowed(words: readonly Buffer[]): boolean | undefined {
    const found = this.#call.environment.commands.find(words);
    if (found.kind !== 'command') return undefined;
    const { rights } = this.#call.caller.account;
    return findDenial(rights, withCommand(this.#call, found.command, words)) === undefined;
  }

  /** Runs a command for the script. Throws TransactionAborted or DECLINED. */
  run(words: readonly Buffer[], protocol: 2 | 3 = 2): Reply | Promise<Reply> {
    const found = this.#call.environment.commands.find(words);
    if (found.kind !== 'command') {
      return this.#reject(unknownCommand(String(words[0])));
    }
    const call = withCommand(this.#call, found.command, words);
    call.script = this.#state;
    this.#state.protocol = protocol;
    const rules = rulesOf(call.command);
    const reply = this.#runCommand(call, rules);
    return rules.isChange ? thenOrNow(reply, abortIfRefused) : reply;
  }

  #runCommand(call: Call, rules: Rules): Reply | Promise<Reply> {
    const refused = this.#findRejection(call, rules);
    if (refused !== undefined) return this.#reject(refused, call.command);
    if (resolveTrait(call.command.traits.inScript, call.args) === 'waiting')
      declineUnlessMayWait(call);
    try {
      if (rules.isMessage) this.#countMessage(call.args);
      const reply = runLoaded(call);
      if (!(reply instanceof Promise)) return this.#checkSize(reply, rules);
      return this.#checkSizeLater(reply, rules);
    } catch (thrown) {
      return this.#reject(replyOfThrown(thrown));
    }
  }

  async #checkSizeLater(reply: Promise<Reply>, rules: Rules): Promise<Reply> {
    try {
      return this.#checkSize(await reply, rules);
    } catch (thrown) {
      return this.#reject(replyOfThrown(thrown));
    }
  }

  #checkSize(reply: Reply, { isReplyBounded }: Rules): Reply {
    return isReplyBounded ? reply : this.#transaction.replySize.check(reply);
  }

  /** Counts a rejected command for INFO. */
  #reject(reply: Reply, command?: CommandSpec): Reply {
    const { journal } = this.#transaction;
    if (isError(reply)) journal.add(['error', reply.text]);
    if (command !== undefined) journal.add(['rejected', command.name]);
    return reply;
  }

  #findRejection(call: Call, rules: Rules): Reply | undefined {
    const { args: words, command } = call;
    if (!fitsArity(command, words) || command.run === undefined) return WRONG_COUNT;
    const inScript = resolveTrait(command.traits.inScript, words);
    if (inScript === 'forbidden') return NOT_ALLOWED;
    const tooLarge = checkCommandSize(command, words);
    if (tooLarge !== undefined) return tooLarge;
    if (inScript === 'unsupported') {
      const name = command.name.replace('|', ' ').toUpperCase();
      const why = `${name} is not supported in a script: send it as a separate command`;
      return replyOf('BAD_OPTION', why);
    }
    const denial = call.caller.account.mayAll ? undefined : findAndLogDenial(call, 'lua');
    if (denial !== undefined) {
      return error(`ERR The user executing the script ${DENIALS[denial.kind]}`);
    }
    const mayWrite = rules.isWrite || rules.isMessage;
    if (this.#isReadOnly && mayWrite) return READ_ONLY;
    if (this.#isOutOfMemory && rules.addsData)
      return error(errorText(OUT_OF_MEMORY.code, formatErrorWithFix(OUT_OF_MEMORY)));
    if (rules.isWrite) this.#isOutOfMemory = false;
    const keys = keysOf(command, words);
    for (const key of rules.isMessage ? [] : keys) {
      const refusal = this.#transaction.keys.refusalOf(slotOf(key));
      if (refusal !== undefined) throw new TransactionAborted(replyOfRefusal(refusal));
      if (mayWrite) this.#transaction.journal.addScriptKey(key);
    }
    return checkRelease(call) ?? checkKeyAndValueSizes(call, keys);
  }

  #countMessage(words: readonly Buffer[]): void {
    const [, channel, message] = words as readonly [Buffer, Buffer, Buffer];
    this.#messages += 1;
    this.#messageBytes += channel.length + message.length;
    if (this.#messages > MESSAGES_MAX || this.#messageBytes > MESSAGE_BYTES_MAX) {
      throw new TransactionAborted(TOO_MANY_MESSAGES);
    }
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

/**
 * Aborts the script if a change has failed that Redis would have made, because the script would
 * keep only a part of its writes. As in Redis, a script can handle a lack of memory.
 */
function abortIfRefused(reply: Reply): Reply {
  const isOutOfMemory = isError(reply) && reply.text.startsWith('OOM ');
  if (hasErrorCode(reply) && !isOutOfMemory) throw new TransactionAborted(reply);
  return reply;
}
