// Predicts the channels on which a script may publish. Only the client's node can tell the other
// nodes, and it must do so before the script runs on its leader (pubsub/open-commands.ts).
//
// The prediction reads the syntax tree. It follows string constants, KEYS, ARGV, concatenation and
// the locals that are never assigned again. Any other expression stands for any text:
//
//   redis.call('PUBLISH', KEYS[2], …)            the second key
//   redis.call('PUBLISH', 'room:' .. pick(), …)  every channel that begins with `room:`
//   redis.call(ARGV[1], 'news', …)               `news`, if the first argument is PUBLISH

import {
  type Call,
  type Expression,
  type FunctionDefinition,
  LuaError,
  newGlobals,
  parse,
  type Statement,
  type Variable,
} from '../../../parts/lua/lua.ts';
import { FIRST_KEY_AT, type Script } from './script-cache.ts';

export interface PredictedChannel {
  readonly isSharded: boolean;
  /** The name of the channel or, unless `isComplete`, its beginning; as a latin1 string. */
  readonly text: string;
  readonly isComplete: boolean;
}

export type ScriptSource = Pick<Script, 'text' | 'luaFrom' | 'functionName'>;

type List = 'KEYS' | 'ARGV';
/** A part of a text: a constant, or an element of KEYS or ARGV. Undefined stands for any text. */
type Part = string | { readonly list: List; readonly index: number } | undefined;

/** A call of redis.call() or redis.pcall() that may publish. */
interface PublishCall {
  readonly command: readonly Part[];
  readonly channel: readonly Part[];
}

/** A node of the syntax tree, with its position. */
interface Visit {
  readonly node: Expression | Statement;
  readonly parent: Visit | undefined;
  /** The enclosing functions, from the outermost. */
  readonly functions: readonly FunctionDefinition[];
}

/** Other scripts are not parsed. */
const MAY_PUBLISH = /publish|call\s*\(\s*ARGV/i;
const PUBLISH_COMMAND = /^s?publish$/i;
/** A longer script would take more than some milliseconds, and may publish on any channel. */
const SCRIPT_BYTES_MAX = 128 * 1024;
/** An expression stands for any text after this many operands and variables. */
const OPERANDS_MAX = 32;
/** The global functions that do not change a table. */
const READERS = new Set(['unpack', 'ipairs', 'pairs', 'type']);
const PARSE_OPTIONS = {
  globals: newGlobals({}),
  limits: { memoryBytesMax: Number.POSITIVE_INFINITY, onWork: () => undefined },
  randomState: 0,
};

const ANY_CHANNEL = [false, true].map((isSharded) => ({ isSharded, text: '', isComplete: false }));

const knownCalls = new WeakMap<ScriptSource, readonly PublishCall[] | 'any'>();

/** Returns the channels of a script's messages. `args` are the words of its EVAL or FCALL. */
export function predictChannels(script: ScriptSource, args: readonly Buffer[]): PredictedChannel[] {
  let calls = knownCalls.get(script);
  if (calls === undefined) {
    calls = findPublishCalls(script);
    knownCalls.set(script, calls);
  }
  if (calls === 'any') return ANY_CHANNEL;
  return calls.flatMap(({ channel, command }) => {
    const name = evaluate(command, args).text;
    if (!PUBLISH_COMMAND.test(name)) return [];
    return { isSharded: name.toLowerCase() === 'spublish', ...evaluate(channel, args) };
  });
}

/** Concatenates the parts up to the first unknown part. */
function evaluate(parts: readonly Part[], args: readonly Buffer[]) {
  const keyCount = Number(args[FIRST_KEY_AT - 1]?.toString('latin1'));
  let text = '';
  for (const part of parts) {
    if (part === undefined) return { text, isComplete: false };
    if (typeof part === 'string') text += part;
    else {
      const firstAt = FIRST_KEY_AT + (part.list === 'ARGV' ? keyCount : 0);
      text += args[firstAt + part.index - 1]?.toString('latin1') ?? '';
    }
  }
  return { text, isComplete: true };
}

function findPublishCalls({ functionName, luaFrom, text }: ScriptSource): PublishCall[] | 'any' {
  const source = text.toString('latin1', luaFrom);
  if (!MAY_PUBLISH.test(source)) return [];
  if (source.length > SCRIPT_BYTES_MAX) return 'any';
  const chunk = parse(source, PARSE_OPTIONS);
  if (chunk instanceof LuaError) return [];
  const tree = new ScriptTree(chunk);
  const calls: PublishCall[] = [];
  for (const { functions, node, parent } of tree.visits) {
    if (functions.some((each) => tree.isOtherCallback(each, functionName))) continue;
    const call = parent?.node;
    const isCommand = call?.kind === 'call' && call.args[0] === node && tree.isRedisCall(call);
    const isPublish = node.kind === 'constant' && PUBLISH_COMMAND.test(String(node.value));
    if (isCommand && (isPublish || node.kind !== 'constant')) {
      calls.push({ command: tree.listParts(call.args[0]), channel: tree.listParts(call.args[1]) });
    } else if (isPublish) return 'any';
  }
  return calls;
}

/** The nodes of a script, and what is known about the values of its variables. */
class ScriptTree {
  readonly visits: Visit[];
  /** The variable of each reference to a local or an upvalue. */
  readonly #variables = new Map<Expression | Statement, Variable>();
  /** The values of the locals that are never assigned again. */
  readonly #constants = new Map<Variable, Expression | undefined>();
  /** The functions of a library that only FCALL calls, with their names. */
  readonly #callbacks = new Map<FunctionDefinition, string>();
  /** The globals and the parameters of callbacks that hold the unchanged keys or arguments. */
  readonly #lists = new Map<Variable | string, List>([
    ['KEYS', 'KEYS'],
    ['ARGV', 'ARGV'],
  ]);

  constructor(chunk: FunctionDefinition) {
    this.visits = listVisits(chunk);
    for (const visit of this.visits) this.#noteVariables(visit);
    for (const { node } of this.visits) {
      if (node.kind !== 'assign') continue;
      for (const target of node.targets) {
        const variable = this.#variables.get(target);
        if (variable !== undefined) this.#constants.delete(variable);
      }
    }
    for (const { node } of this.visits) if (node.kind === 'call') this.#noteCallback(node);
    for (const visit of this.visits) {
      if (!isOnlyRead(visit)) this.#lists.delete(this.#identify(visit.node));
    }
  }

  isRedisCall({ callee }: Call): boolean {
    const name = this.#findRedisMember(callee);
    return name === 'call' || name === 'pcall';
  }

  isOtherCallback(definition: FunctionDefinition, functionName: string | undefined): boolean {
    const name = this.#callbacks.get(definition);
    return name !== undefined && name.toLowerCase() !== functionName?.toLowerCase();
  }

  /** Returns the parts whose concatenation is the value of the expression. */
  listParts(expression: Expression | undefined): Part[] {
    const parts: Part[] = [];
    const pending = [expression];
    for (let count = 0; pending.length > 0; count++) {
      if (count === OPERANDS_MAX) return [...parts, undefined];
      const node = this.#resolve(pending.shift());
      if (node?.kind === 'concat') pending.unshift(...node.parts.slice(0, OPERANDS_MAX));
      else parts.push(this.#toPart(node));
    }
    return parts;
  }

  #toPart(node: Expression | undefined): Part {
    if (node?.kind === 'constant') return typeof node.value === 'string' ? node.value : undefined;
    if (node?.kind !== 'index' || node.key.kind !== 'constant') return undefined;
    const list = this.#lists.get(this.#identify(node.object));
    const index = node.key.value;
    return list !== undefined && typeof index === 'number' ? { list, index } : undefined;
  }

  #noteVariables({ functions, node }: Visit): void {
    if (node.kind === 'local-function') this.#constants.set(node.variable, node.value);
    else if (node.kind === 'upvalue') {
      let source: Variable | number = node.index;
      for (let depth = functions.length - 1; typeof source === 'number'; depth--) {
        source = (functions[depth] as FunctionDefinition).captures[source] as Variable | number;
      }
      this.#variables.set(node, source);
    } else if (node.kind !== 'local') return;
    else if ('variable' in node) this.#variables.set(node, node.variable);
    else
      for (const [at, each] of node.variables.entries()) this.#constants.set(each, node.values[at]);
  }

  /** Recognizes `redis.register_function(name, callback)`, and its form with a table. */
  #noteCallback({ args, callee }: Call): void {
    if (this.#findRedisMember(callee) !== 'register_function') return;
    const [first, second] = args;
    const findField = (name: string) => {
      if (first?.kind !== 'table') return undefined;
      return first.fields.find(({ key }) => this.#toPart(key) === name)?.value;
    };
    const name = this.#toPart(findField('function_name') ?? first);
    const reference = findField('callback') ?? second;
    const callback = this.#resolve(reference);
    if (typeof name !== 'string' || callback?.kind !== 'function') return;
    if (callback !== reference && !this.#isOnlyReference(reference as Expression, callback)) return;
    this.#callbacks.set(callback.definition, name);
    const [keys, argv] = callback.definition.parameters;
    if (keys !== undefined) this.#lists.set(keys, 'KEYS');
    if (argv !== undefined) this.#lists.set(argv, 'ARGV');
  }

  /** Whether the reference is the only use of the local that is initialized with `value`. */
  #isOnlyReference(reference: Expression, value: Expression): boolean {
    const variable = this.#variables.get(reference);
    if (variable === undefined || this.#constants.get(variable) !== value) return false;
    return this.#variables
      .entries()
      .every(([node, each]) => each !== variable || node === reference);
  }

  /** Returns `name` if the expression is `redis.name`. */
  #findRedisMember(expression: Expression): Part {
    const node = this.#resolve(expression);
    if (node?.kind !== 'index' || this.#identify(node.object) !== 'redis') return undefined;
    return this.#toPart(node.key);
  }

  /** Returns the variable or the global name that a node refers to, or an empty name. */
  #identify(node: Expression | Statement): Variable | string {
    return node.kind === 'global' ? node.name : (this.#variables.get(node) ?? '');
  }

  /** Replaces a constant local with its value. */
  #resolve(expression: Expression | undefined): Expression | undefined {
    let node = expression;
    for (let count = 0; node !== undefined && count < OPERANDS_MAX; count++) {
      const variable = this.#variables.get(node);
      if (node.kind === 'parentheses') node = node.inner;
      else if (variable === undefined) return node;
      else node = this.#constants.get(variable);
    }
    return undefined;
  }
}

/** Whether a table at this position can be neither changed nor passed on. */
function isOnlyRead({ node, parent }: Visit): boolean {
  const outer = parent?.node;
  if (outer?.kind === 'call')
    return outer.callee.kind === 'global' && READERS.has(outer.callee.name);
  if (outer?.kind !== 'index') return outer?.kind === 'unary';
  const statement = parent?.parent?.node;
  return (
    outer.object === node && !(statement?.kind === 'assign' && statement.targets.includes(outer))
  );
}

/** Lists all statements and expressions, each after its parent. */
function listVisits(chunk: FunctionDefinition): Visit[] {
  const visits: Visit[] = [];
  // The links of a chain refer to the chain itself.
  const seen = new Set<object>();
  const addNodes = (value: unknown, position: Omit<Visit, 'node'>): void => {
    if (typeof value !== 'object' || value === null || seen.has(value)) return;
    seen.add(value);
    if ('kind' in value) visits.push({ ...position, node: value as Visit['node'] });
    else for (const inner of Object.values(value)) addNodes(inner, position);
  };
  addNodes(chunk.body, { parent: undefined, functions: [chunk] });
  for (const parent of visits) {
    const { node } = parent;
    const functions =
      node.kind === 'function' ? [...parent.functions, node.definition] : parent.functions;
    addNodes(Object.values(node), { parent, functions });
  }
  return visits;
}
