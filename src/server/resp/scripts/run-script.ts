// Runs a script on a staged store, as fast as it can be: on this thread, where the store answers at
// once what it has read before.
//
// Now and then a command has to wait, such as one for a key that the script has not declared. Lua
// cannot wait on this thread. So the script ends there, and begins again when the reply has come:
// it gets the same replies and random numbers as before, up to this one. A script that takes too
// long for this thread begins again on another (slow-scripts.ts).

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { Call } from '../command.ts';
import type { Reply } from '../reply.ts';
import { LOG_LEVELS, type ScriptHost } from './lua-machine.ts';
import { luaValueOf, replyOfScript } from './lua-values.ts';
import { isLongText, type Script } from './script-cache.ts';
import { type FindCommand, ScriptCalls } from './script-calls.ts';
import { luaOf } from './scripts.ts';
import type { SlowHost } from './slow-scripts.ts';

export interface ScriptJob {
  readonly script: Script;
  readonly keys: readonly Buffer[];
  readonly args: readonly Buffer[];
  /** Commands that write are refused. */
  readonly isReadOnly: boolean;
  /** Whether `maxmemory` was reached when the script began. */
  readonly isOutOfMemory?: boolean;
}

/**
 * About 50 ms, or some 40,000 commands, for which other clients wait. It is counted and not
 * measured, so that a busy machine does not make scripts slow.
 */
const HERE_TICKS_MAX = 100;
/** Commands on large values take longer than they count for, so the time has a limit as well. */
const HERE_MS_MAX = 500;
const HERE_BYTES_MAX = 32 * 1024 * 1024;
/** The replies of a script are kept while it runs. */
const REPLIES_BYTES_MAX = 16 * 1024 * 1024;

/** A command of the script has to wait for something. */
class Pause extends Error {
  readonly value: Promise<Buffer>;

  constructor(value: Promise<Buffer>) {
    super('a script waits');
    this.value = value;
  }
}

class TooMuch extends Error {
  constructor() {
    super('the script needs more than this thread has');
  }
}

/** Throws or rejects with ScriptEnded, and as Store.get. The store of `call` is staged. */
export function runScript(call: Call, find: FindCommand, job: ScriptJob): MaybePromise<Reply> {
  return new ScriptRun(call, find, job).begin();
}

class ScriptRun implements ScriptHost {
  readonly #call: Call;
  readonly #calls: ScriptCalls;
  readonly #job: ScriptJob;
  /** What the commands so far have answered. */
  readonly #values: Buffer[] = [];
  #valueBytes = 0;
  #at = 0;
  /** Of all beginnings: each repeats what the ones before have done. */
  #ticks = 0;
  readonly #endMs: number;
  /** The same for all beginnings, so that they draw the same numbers. */
  readonly #randomState: number;
  /** What a command has thrown, not Lua. */
  #thrown: unknown;

  constructor(call: Call, find: FindCommand, job: ScriptJob) {
    this.#call = call;
    this.#calls = new ScriptCalls(call, find, job);
    this.#job = job;
    const { random } = call.server;
    this.#randomState = (random.u32() >>> 17) * 2 ** 32 + random.u32();
    this.#endMs = call.server.clock.monotonicMs() + HERE_MS_MAX;
  }

  begin(): MaybePromise<Reply> {
    const { scripts } = this.#call.server;
    const { script } = this.#job;
    if (script.isSlow) return this.#onThread();
    const machine = scripts.machineWith(script);
    this.#at = 0;
    try {
      return replyOfScript(machine.run(this.#input(), this));
    } catch (thrown) {
      if (thrown instanceof Pause) return this.#resume(thrown);
      if (thrown === this.#thrown) throw thrown;
    }
    scripts.dropMachine();
    script.isSlow = true;
    return this.#onThread();
  }

  async #resume({ value }: Pause): Promise<Reply> {
    this.#keep(await value);
    return this.begin();
  }

  #keep(value: Buffer): void {
    this.#values.push(value);
    this.#valueBytes += value.length;
  }

  async #onThread(): Promise<Reply> {
    const { clock, scripts } = this.#call.server;
    const { script } = this.#job;
    const order = { ...this.#input(), text: luaOf(script), replies: this.#values };
    let commandMs = 0;
    const host: SlowHost = {
      call: async (words, protocol) => {
        const sinceMs = clock.monotonicMs();
        const value = await this.#run(words, protocol);
        commandMs += clock.monotonicMs() - sinceMs;
        this.#valueBytes += value.length;
        return value;
      },
      may: (words) => this.may(words),
      log: (level, text) => this.log(level, text),
    };
    const { reply, ticks } = await scripts.slow.run(order, host);
    // What would have had enough time and memory here may begin here the next time.
    const isLong = ticks > HERE_TICKS_MAX || commandMs > HERE_MS_MAX;
    script.isSlow = isLong || this.#valueBytes > REPLIES_BYTES_MAX || isLongText(script.text);
    return reply;
  }

  #input() {
    const { script, keys, args } = this.#job;
    const { functionName, sha } = script;
    const named = functionName === undefined ? {} : { functionName };
    return { sha, ...named, keys, args, randomState: this.#randomState };
  }

  call(words: readonly Buffer[], protocol: 2 | 3): Buffer {
    const known = this.#values[this.#at++];
    if (known !== undefined) return known;
    const isLate = this.#call.server.clock.monotonicMs() > this.#endMs;
    if (isLate || this.#valueBytes > REPLIES_BYTES_MAX) throw new TooMuch();
    try {
      const value = this.#run(words, protocol);
      if (value instanceof Promise) throw new Pause(value);
      this.#keep(value);
      return value;
    } catch (thrown) {
      this.#thrown = thrown;
      throw thrown;
    }
  }

  #run(words: readonly Buffer[], protocol: 2 | 3): MaybePromise<Buffer> {
    const reply = this.#calls.run(words);
    if (!(reply instanceof Promise)) return luaValueOf(reply, protocol);
    return reply.then((each) => luaValueOf(each, protocol));
  }

  may(words: readonly Buffer[]): boolean | undefined {
    return this.#calls.may(words);
  }

  log(level: number, text: string): void {
    const { log } = this.#call.server.scripts;
    log[LOG_LEVELS[level] ?? 'info']('script-says', { text });
  }

  tick(memoryBytes: number): void {
    this.#ticks += 1;
    if (this.#ticks > HERE_TICKS_MAX || memoryBytes > HERE_BYTES_MAX) {
      throw new TooMuch();
    }
  }

  seconds(): number {
    return this.#call.server.clock.monotonicMs() / 1_000;
  }
}
