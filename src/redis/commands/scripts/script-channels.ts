// Predicts the channels on which a script may publish. Only the client's node can tell the other
// nodes, and it must do so before the script runs on its leader (pubsub/open-commands.ts).
//
// The prediction may have too many channels, but never too few. An expression that is not
// understood stands for any text (script-texts.ts), and a script that may run a command in any
// other way than by a visible call may publish anywhere:
//
//   redis.call('PUBLISH', KEYS[2], …)            the second key
//   redis.call('PUBLISH', 'room:' .. pick(), …)  every channel that begins with `room:`
//   redis.call(ARGV[1], 'news', …)               `news`, if the first argument is PUBLISH
//   redis.call(unpack(ARGV))                     every channel
//   helper(redis.call)                           every channel

import {
  type Call,
  type FunctionDefinition,
  LuaError,
  newGlobals,
  parse,
} from '../../../parts/lua/lua.ts';
import type { Script } from './script-cache.ts';
import {
  constantOf,
  findCallOf,
  findConstantKey,
  nameOfGlobal,
  ScriptFlow,
  type Visit,
} from './script-flow.ts';
import { ANY_TEXT, evaluate, ScriptTexts, type Text } from './script-texts.ts';

export interface PredictedChannel {
  readonly isSharded: boolean;
  /** The name of the channel or, unless `isComplete`, its beginning; as a latin1 string. */
  readonly text: string;
  readonly isComplete: boolean;
}

type ScriptSource = Pick<Script, 'text' | 'luaFrom' | 'functionName'>;

/** A call of redis.call() or redis.pcall(), with the possible texts of its first two words. */
interface CommandCall {
  readonly commands: readonly Text[];
  readonly channels: readonly Text[];
  /** The name of the only function of a library that can make the call, in lower case. */
  readonly functionName: string | undefined;
}

/** The commands with the trait `publishesTo`. The table cannot look up the beginning of a name. */
export const PUBLISH_COMMANDS = { channels: 'publish', shardChannels: 'spublish' };
const PUBLISH_NAMES = Object.values(PUBLISH_COMMANDS);
/** The analysis of a longer script would hold up other clients. */
const SCRIPT_BYTES_MAX = 128 * 1024;
/** Each run evaluates the texts of the calls that may publish, so their number is limited. */
const TEXTS_MAX = 1_024;
/** The globals that lead to no command. `_G` and `loadstring`, for example, are missing. */
const HARMLESS_GLOBALS = new Set(
  `KEYS ARGV _VERSION assert bit cjson cmsgpack collectgarbage coroutine error gcinfo getmetatable
  ipairs math next os pairs pcall rawequal rawget rawset select setmetatable string struct table
  tonumber tostring type unpack xpcall`.split(/\s+/),
);
const PARSE_OPTIONS = {
  globals: newGlobals({}),
  limits: { memoryBytesMax: Number.POSITIVE_INFINITY, onWork: () => undefined },
  randomState: 0,
};

const ANY_CALL = [{ commands: ANY_TEXT, channels: ANY_TEXT, functionName: undefined }];

/** By the text of a script, which the functions of a library share. */
const knownCalls = new WeakMap<Buffer, readonly CommandCall[]>();

/** Returns the channels of a script's messages. `args` are the words of its EVAL or FCALL. */
export function predictChannels(script: ScriptSource, args: readonly Buffer[]): PredictedChannel[] {
  const calls = knownCalls.getOrInsertComputed(script.text, () => findPublishCalls(script));
  const predicted: PredictedChannel[] = [];
  for (const { channels, commands, functionName } of calls) {
    if (functionName && functionName !== script.functionName?.toLowerCase()) continue;
    for (const name of PUBLISH_NAMES) {
      if (!commands.some((command) => mayBe(evaluate(command, args), name))) continue;
      const isSharded = name === PUBLISH_COMMANDS.shardChannels;
      for (const channel of channels) predicted.push({ isSharded, ...evaluate(channel, args) });
    }
  }
  return predicted;
}

function mayBe({ isComplete, text }: ReturnType<typeof evaluate>, name: string): boolean {
  return isComplete ? name === text.toLowerCase() : name.startsWith(text.toLowerCase());
}

function findPublishCalls({ luaFrom, text }: ScriptSource): readonly CommandCall[] {
  if (text.length > SCRIPT_BYTES_MAX) return ANY_CALL;
  const chunk = parse(text.toString('latin1', luaFrom), PARSE_OPTIONS);
  if (chunk instanceof LuaError) return ANY_CALL;
  const flow = new ScriptFlow(chunk);
  const api = findApiCalls(flow);
  if (api === undefined) return ANY_CALL;
  const callbacks = findCallbacks(flow, api.registrations);
  const texts = new ScriptTexts(flow, callbacks.keys());
  const calls: CommandCall[] = [];
  let textCount = 0;
  for (const { functions, words } of api.commands) {
    const commands = texts.list(words[0]).filter((command) => {
      return PUBLISH_NAMES.some((name) => mayBe(evaluate(command), name));
    });
    if (commands.length === 0) continue;
    const channels = texts.list(words[1]);
    textCount += commands.length + channels.length;
    if (textCount > TEXTS_MAX) return ANY_CALL;
    const functionName = functions.map((each) => callbacks.get(each)).find(Boolean);
    calls.push({ commands, channels, functionName });
  }
  return calls;
}

/** Returns the calls of the table `redis` that matter, or undefined if there may be others. */
function findApiCalls(flow: ScriptFlow) {
  const tables: Visit[] = [];
  for (const visit of flow.visits) {
    const name = nameOfGlobal(visit.node);
    if (name === 'redis' || name === 'server') tables.push(visit);
    else if (name !== undefined && !HARMLESS_GLOBALS.has(name)) return undefined;
  }
  const commands: (Pick<Visit, 'functions'> & { words: Call['args'] })[] = [];
  const registrations = new Set<Visit['node'] | undefined>();
  for (const table of flow.listUses(tables)) {
    const member = findConstantKey(table);
    if (member === undefined) return undefined;
    if (member !== 'call' && member !== 'pcall' && member !== 'register_function') continue;
    for (const use of flow.listUses([table.parent as Visit])) {
      const words = findCallOf(use)?.args ?? findProtectedArguments(use);
      if (words === undefined) return undefined;
      if (member === 'register_function') registrations.add(findCallOf(use));
      else commands.push({ functions: use.functions, words });
    }
  }
  return { commands, registrations };
}

/** Returns the functions that only FCALL can call, with their names in lower case. */
function findCallbacks(flow: ScriptFlow, registrations: ReadonlySet<Visit['node'] | undefined>) {
  const callbacks = new Map<FunctionDefinition, string>();
  for (const visit of flow.visits) {
    if (visit.node.kind !== 'function') continue;
    const [use, ...others] = flow.listUses([visit]);
    const outer = use?.parent;
    const call = outer?.node.kind === 'table' ? outer.parent?.node : outer?.node;
    if (others.length > 0 || call?.kind !== 'call' || !registrations.has(call)) continue;
    const name = findRegisteredName(call);
    if (typeof name === 'string') callbacks.set(visit.node.definition, name.toLowerCase());
  }
  return callbacks;
}

function findRegisteredName({ args: [first] }: Call) {
  if (first?.kind !== 'table') return constantOf(first);
  const fields = first.fields.filter(({ key }) => {
    return !['callback', 'description', 'flags'].includes(String(constantOf(key)));
  });
  return fields.length === 1 ? constantOf(fields[0]?.value) : undefined;
}

/** Returns the other arguments if the expression is the function in `pcall(function, …)`. */
function findProtectedArguments({ node, parent }: Visit): Call['args'] | undefined {
  const outer = parent?.node;
  const isProtected = outer?.kind === 'call' && nameOfGlobal(outer.callee) === 'pcall';
  return isProtected && outer.args[0] === node ? outer.args.slice(1) : undefined;
}
