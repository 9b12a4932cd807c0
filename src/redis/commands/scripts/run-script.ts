// Runs a script in its transaction. A short script runs synchronously on the server's thread.
//
// A script is suspended at a command whose reply is not ready and, if its transaction may wait, at
// the end of a time slice. Inside `pcall` or a coroutine it cannot be suspended. The run is then
// abandoned, and the script restarts when the reply has arrived. It gets the same replies, random
// numbers and clock readings as before, so no command runs twice. A script that exceeds its budget
// between two suspensions restarts in the same way on a worker thread (slow-scripts.ts).

import { sleep } from '../../../base/host/host.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { type Call, declineUnlessMayWait, type Transaction, takeSeed } from '../call.ts';
import { error, type Reply } from '../replies/reply.ts';
import { TransactionAborted } from '../replies/transaction-aborted.ts';
import { BudgetExceeded, INLINE_MS_MAX, INLINE_WORK_MAX, InlineBudget } from './inline-budget.ts';
import {
  FIRST_KEY_AT,
  isLongText,
  type Script,
  type ScriptCall,
  syntaxErrorReply,
} from './script-cache.ts';
import { ScriptCommands } from './script-commands.ts';
import {
  runProgram,
  type ScriptInput,
  type ScriptOutcome,
  type ScriptSource,
} from './script-engine.ts';
import type { LogLevel, ScriptHost } from './script-host.ts';
import {
  type Protocol,
  type ScriptValue,
  sizeOf,
  toBuffer,
  toReply,
  toScriptValue,
  ValueLimitError,
} from './script-values.ts';
import { toBuffers, toByteStrings } from './script-words.ts';
import type { SlicedScript, ThreadHost } from './slow-scripts.ts';

/**
 * Maximum total size of the command replies that are kept while a script runs on the main thread.
 */
const REPLIES_BYTES_MAX = 16 * 1024 * 1024;

/** A script that always overruns starts on the main thread in one of 2^6 runs. */
const BACKOFF_EXPONENT_MAX = 6;

/**
 * Thrown to abandon a run whose command has to wait. It is not an Error, to avoid capturing a stack
 * trace.
 */
class PendingReply {
  readonly value: Promise<ScriptValue>;

  constructor(value: Promise<ScriptValue>) {
    this.value = value;
  }
}

/**
 * Runs a script in the transaction of `call`. Throws or rejects with TransactionAborted, DECLINED
 * or the errors of Store.get.
 */
export function runScript(
  call: Call,
  scriptCall: ScriptCall,
  isOutOfMemory: boolean,
): MaybePromise<Reply> {
  const run = new ScriptRun(call, scriptCall, isOutOfMemory);
  const reply = run.attempt();
  return reply instanceof Promise ? reply.finally(run.endSlices.bind(run)) : reply;
}

class ScriptRun extends InlineBudget implements ScriptHost {
  readonly #call: Call;
  readonly #calls: ScriptCommands;
  readonly #script: Script;
  /** The script's input, which is identical for all attempts. */
  readonly #input: ScriptSource & ScriptInput;
  /** The replies to the commands of all attempts so far. */
  #replies: ScriptValue[] = [];
  readonly #clockReadings: number[] = [];
  #replyBytes = 0;
  #loggedLineCount = 0;
  /** Number of commands, clock readings and log lines that the current attempt has issued. */
  #commandCount = 0;
  #clockReadingCount = 0;
  #logLineCount = 0;
  /** The reply for which the script is suspended; undefined if it only waits for the next tick. */
  #awaited: Promise<ScriptValue> | undefined;
  /** Whether the script repeats the command at which it was suspended. */
  #isContinuing = false;
  /** Set when the script has used up its first time slice. */
  #sliced: SlicedScript | undefined;

  constructor(call: Call, scriptCall: ScriptCall, isOutOfMemory: boolean) {
    super(call.environment.clock);
    this.#call = call;
    this.#calls = new ScriptCommands(call, { isReadOnly: scriptCall.isReadOnly, isOutOfMemory });
    this.#script = scriptCall.script;
    const { sha, functionName, text, luaFrom } = scriptCall.script;
    const randomState = takeSeed(call.transaction as Transaction);
    const keysEnd = FIRST_KEY_AT + scriptCall.keyCount;
    const keys = toByteStrings(call.args, FIRST_KEY_AT, keysEnd);
    const args = toByteStrings(call.args, keysEnd, call.args.length);
    this.#input = { sha, functionName, text, luaFrom, keys, args, randomState };
  }

  attempt(): MaybePromise<Reply> {
    const { isSlow, overrunCount, text } = this.#script;
    // One slow run says little about the next call, which would lose its place in its batch.
    const isKnownSlow = isSlow && (this.#call.transaction?.mayWait || overrunCount > 1);
    if (isKnownSlow || isLongText(text)) return this.#runOnThread();
    this.#commandCount = 0;
    this.#clockReadingCount = 0;
    this.#logLineCount = 0;
    this.#isContinuing = false;
    return this.#execute();
  }

  #start(): ScriptOutcome {
    const program = this.compile(this.#call.environment.scripts.compiled, this.#input);
    if (typeof program === 'string') return toScriptValue(syntaxErrorReply(program), 2);
    return runProgram(program, this.#input, this);
  }

  endSlices(): void {
    this.#sliced?.end();
  }

  /** Runs the script from its start, or from the command at which it was suspended. */
  #execute(continuation?: () => ScriptOutcome): MaybePromise<Reply> {
    try {
      const outcome = continuation === undefined ? this.#start() : continuation();
      if (typeof outcome === 'function') return this.#continueLater(outcome);
      this.#script.isSlow = false;
      this.#script.overrunCount = 0;
      return toReply(outcome);
    } catch (thrown) {
      if (thrown instanceof PendingReply) return this.#restartAfter(thrown);
      if (thrown instanceof ValueLimitError) throw new TransactionAborted(error(thrown.message));
      if (!(thrown instanceof BudgetExceeded)) throw thrown;
    }
    if (this.renew()) return this.#restartInNextTick();
    // With pauses between its commands, the script may still fit on this thread.
    if (!this.#script.isSlow) declineUnlessMayWait(this.#call);
    this.#script.isSlow = true;
    this.#script.overrunCount++;
    return this.#runOnThread();
  }

  async #continueLater(run: () => ScriptOutcome): Promise<Reply> {
    const { clock, scripts, work } = this.#call.environment;
    const awaited = this.#awaited;
    this.#awaited = undefined;
    const mayWait = this.#call.transaction?.mayWait === true;
    const isSliceOver = awaited === undefined || (mayWait && this.isSliceOver);
    this.pause();
    if (awaited !== undefined) this.#record(await awaited);
    if (isSliceOver) {
      this.#sliced ??= scripts.slow.addSliced(this.#input);
      await sleep(clock, 0);
      this.reset();
    }
    this.#sliced?.check();
    this.#isContinuing = true;
    return work.run(clock, () => {
      this.#checkActive();
      this.resume();
      const time = this.#sliced?.time;
      return time === undefined ? this.#execute(run) : time.charge(() => this.#execute(run));
    });
  }

  async #restartAfter({ value }: PendingReply): Promise<Reply> {
    this.pause();
    this.#record(await value);
    return this.#restart();
  }

  async #restartInNextTick(): Promise<Reply> {
    await sleep(this.#call.environment.clock, 0);
    return this.#restart();
  }

  #restart(): MaybePromise<Reply> {
    const { clock, work } = this.#call.environment;
    return work.run(clock, () => {
      this.#checkActive();
      this.resume();
      return this.attempt();
    });
  }

  #checkActive(): void {
    this.#call.transaction?.checkActive();
  }

  #record(value: ScriptValue): void {
    // Many scripts call one command, and push() would reserve room for seventeen.
    if (this.#replies.length === 0) this.#replies = [value];
    else this.#replies.push(value);
    this.#replyBytes += sizeOf(value);
  }

  async #runOnThread(): Promise<Reply> {
    declineUnlessMayWait(this.#call);
    this.#sliced?.check();
    this.endSlices();
    const { clock, random, scripts } = this.#call.environment;
    const job = {
      ...this.#input,
      replies: this.#replies,
      clockReadings: this.#clockReadings,
      loggedLineCount: this.#loggedLineCount,
      // The reply must not be pre-encoded for an HTTP session, because the HTTP API turns replies
      // into JSON.
      mayEncode: !this.#call.caller.isHttp,
    };
    let commandMs = 0;
    const host: ThreadHost = {
      call: async (words, protocol) => {
        const sinceMs = clock.monotonicMs();
        const pending = this.#runCommand(words, protocol);
        commandMs += clock.monotonicMs() - sinceMs;
        const value = await pending;
        this.#replyBytes += sizeOf(value);
        return value;
      },
      checkActive: () => this.#checkActive(),
      isAllowed: (words) => this.isAllowed(words),
      log: (level, text) => scripts.log[level]('script-says', { text }),
    };
    const { reply, work } = await scripts.slow.run(job, host);
    // A script that would have fit into the budget starts on the server's thread the next time.
    const isLong = work > INLINE_WORK_MAX || commandMs > INLINE_MS_MAX;
    const isLarge = this.#replyBytes > REPLIES_BYTES_MAX || isLongText(this.#script.text);
    // Work is only an estimate of time, so a script that keeps overrunning is tried on the main
    // thread less and less often.
    const exponent = Math.min(Math.max(this.#script.overrunCount - 1, 0), BACKOFF_EXPONENT_MAX);
    this.#script.isSlow = isLong || isLarge || random.u32() % 2 ** exponent !== 0;
    return reply;
  }

  call(words: readonly string[], protocol: Protocol, maySuspend: boolean): ScriptValue | undefined {
    const isSliced = maySuspend && this.#call.transaction?.mayWait === true;
    if (this.#commandCount === this.#replies.length) {
      // A command on a large value takes more time than its cost in the work budget suggests.
      if (!isSliced) this.checkTime();
      if (this.#replyBytes > REPLIES_BYTES_MAX) throw new BudgetExceeded();
      const value = this.#runCommand(words, protocol);
      if (value instanceof Promise) {
        if (!maySuspend) throw new PendingReply(value);
        this.#awaited = value;
        return undefined;
      }
      this.#record(value);
    }
    if (isSliced && !this.#isContinuing && this.isSliceOver) return undefined;
    this.#isContinuing = false;
    return this.#replies[this.#commandCount++] as ScriptValue;
  }

  #runCommand(words: readonly string[], protocol: Protocol): MaybePromise<ScriptValue> {
    const reply = this.#calls.run(toBuffers(words, this.#input, this.#call.args), protocol);
    if (!(reply instanceof Promise)) return toScriptValue(reply, protocol);
    return toScriptValueLater(reply, protocol);
  }

  isAllowed(words: readonly string[]): boolean | undefined {
    return this.#calls.isAllowed(words.map(toBuffer));
  }

  log(level: LogLevel, text: string): void {
    if (++this.#logLineCount <= this.#loggedLineCount) return;
    this.#loggedLineCount++;
    this.#call.environment.scripts.log[level]('script-says', { text });
  }

  seconds(): number {
    const { clock } = this.#call.environment;
    return (this.#clockReadings[this.#clockReadingCount++] ??= clock.monotonicMs() / 1_000);
  }
}

async function toScriptValueLater(reply: Promise<Reply>, protocol: Protocol): Promise<ScriptValue> {
  return toScriptValue(await reply, protocol);
}
