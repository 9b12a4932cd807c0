// A sequential model of the commands that generated histories use. It shares no code with the
// product, and histories of a real Redis test it. Each key is used with only one type. A blocking
// command is modelled at the instant at which it is served or times out.

import type { Reply, Request, Words } from './history.ts';

/** A collection is the array of its elements. A hash has a field once for each increment. */
export type State = Map<string, string | Words>;

interface CommandModel {
  keysOf(args: Words): Words;
  run(state: State, ...args: string[]): Reply;
}

const firstKey = (args: Words) => args.slice(0, 1);
const twoKeys = (args: Words) => args.slice(0, 2);
const allKeys = (args: Words) => args;
const keysOfPairs = (args: Words) => args.filter((_, index) => index % 2 === 0);

const COMMANDS: Readonly<Record<string, CommandModel>> = {
  GET: { keysOf: firstKey, run: readString },
  SET: {
    keysOf: firstKey,
    run(state, key, value, option) {
      const previous = readString(state, key);
      if (option === 'NX' && previous !== null) return null;
      state.set(key, value);
      return option === 'GET' ? previous : 'OK';
    },
  },
  INCR: {
    keysOf: firstKey,
    run(state, key) {
      const count = Number(readString(state, key)) + 1;
      state.set(key, `${count}`);
      return count;
    },
  },
  MGET: { keysOf: allKeys, run: (state, ...keys) => keys.map((key) => readString(state, key)) },
  MSET: {
    keysOf: keysOfPairs,
    run(state, ...pairs) {
      for (let at = 0; at < pairs.length; at += 2) state.set(pairs[at]!, pairs[at + 1]!);
      return 'OK';
    },
  },
  DEL: { keysOf: allKeys, run: (state, ...keys) => keys.filter((key) => state.delete(key)).length },
  EXISTS: { keysOf: allKeys, run: (state, ...keys) => keys.filter((key) => state.has(key)).length },
  BITOP: {
    keysOf: (args) => args.slice(1),
    run(state, _or, target, ...sources) {
      const bytes: number[] = [];
      for (const source of sources) {
        for (const [at, byte] of Buffer.from(readString(state, source) ?? '').entries()) {
          bytes[at] = (bytes[at] ?? 0) | byte;
        }
      }
      return store(state, target, String.fromCharCode(...bytes));
    },
  },
  HINCRBY: {
    keysOf: firstKey,
    run(state, key, field) {
      store(state, key, [...readElements(state, key), field].sort());
      return countIncrements(state, key, field);
    },
  },
  HGET: {
    keysOf: firstKey,
    run(state, key, field) {
      const count = countIncrements(state, key, field);
      return count === 0 ? null : `${count}`;
    },
  },
  RPUSH: { keysOf: firstKey, run: push },
  LPOP: { keysOf: firstKey, run: pop },
  LLEN: { keysOf: firstKey, run: (state, key) => readElements(state, key).length },
  LRANGE: { keysOf: firstKey, run: readElements },
  LMOVE: { keysOf: twoKeys, run: move },
  BLMOVE: { keysOf: twoKeys, run: move },
  BLPOP: {
    keysOf: (args) => args.slice(0, -1),
    run(state, ...args) {
      const key = args.slice(0, -1).find((each) => state.has(each));
      return key === undefined ? null : [key, pop(state, key)];
    },
  },
};

/** Changes the state, and returns the reply. */
export function execute(state: State, { commands, isTransaction }: Request): Reply {
  const replies = commands.map(([name, ...args]) => COMMANDS[name!]!.run(state, ...args));
  return isTransaction ? replies : (replies[0] as Reply);
}

export function keysOf({ commands }: Pick<Request, 'commands'>): Words {
  return commands.flatMap(([name, ...args]) => COMMANDS[name!]!.keysOf(args));
}

/** Returns the keys from which a blocking command takes an element. */
export function awaitedKeysOf(request: Request): Words {
  const keys = keysOf(request);
  return request.commands[0]![0] === 'BLMOVE' ? firstKey(keys) : keys;
}

function readString(state: State, key: string): string | null {
  return (state.get(key) as string | undefined) ?? null;
}

function readElements(state: State, key: string): Words {
  return (state.get(key) as Words | undefined) ?? [];
}

function countIncrements(state: State, key: string, field: string): number {
  return readElements(state, key).filter((each) => each === field).length;
}

/** Returns the length of the value. An empty value deletes the key. */
function store(state: State, key: string, value: string | Words): number {
  if (value.length === 0) state.delete(key);
  else state.set(key, value);
  return value.length;
}

function push(state: State, key: string, ...elements: string[]): number {
  return store(state, key, [...readElements(state, key), ...elements]);
}

function pop(state: State, key: string): string | null {
  const [first = null, ...rest] = readElements(state, key);
  store(state, key, rest);
  return first;
}

/** Moves from the left to the right. */
function move(state: State, source: string, target: string): Reply {
  const element = pop(state, source);
  if (element !== null) push(state, target, element);
  return element;
}
