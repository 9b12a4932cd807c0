// Counts the steps that the product executes, for each place in its source. Unlike a time, a count
// is the same on every machine, and it names the loop that is to blame.
//
// The counters are inserted when a module is loaded. A step is a call of a function, an iteration
// of a loop, or an element that a built-in such as `includes` or a spread may have to visit.

import { ok } from 'node:assert/strict';
import { registerHooks } from 'node:module';
import { type ESTree, parseSync, Visitor } from 'rolldown/utils';

const ROOT = new URL('../../', import.meta.url).href;
const COUNTED_FILE = /^(src\/.*|sim\/sweep\/canaries)\.ts$/;
/** These methods may visit all elements of their array, and call no function that would count. */
const SCANNING_METHOD = /^(includes|indexOf|lastIndexOf|reverse|join)$/;
/** The cost of these functions is the size of their result. */
const COPYING_METHOD = /^(slice|concat|from|flat|with|toSpliced|toReversed|toString)$/;
/** These methods move memory, which takes only microseconds in an array below this length. */
const MOVING_METHOD = /^(shift|unshift|splice)$/;
const MOVED_LENGTH_MIN = 16_384;
/**
 * The calls of this shared function count at the calling line, so that each is judged with the loop
 * that makes it. The search of a page makes one call for each child that it passes.
 */
const COUNTED_AT_CALLER = 'varintBytes';
/** Copying this many bytes takes about as long as a step. */
const BYTES_PER_STEP = 64;
const PLACES_MAX = 100_000;

/** The file and line of each counter. */
export const places: string[] = [];
// Counting in typed arrays allocates nothing, even beyond the range of small integers.
const counts = new Float64Array(PLACES_MAX);
const total = new Float64Array(1);

const counter = {
  add(place: number, steps = 1): void {
    counts[place] = (counts[place] as number) + steps;
    total[0] = (total[0] as number) + steps;
  },
  scan<Value>(place: number, value: Value): Value {
    if (Array.isArray(value)) counter.add(place, value.length);
    else if (value instanceof Set || value instanceof Map) counter.add(place, value.size);
    return value;
  },
  copy<Value>(place: number, value: Value): Value {
    if (typeof value !== 'string' && !(value instanceof Uint8Array)) {
      return counter.scan(place, value);
    }
    counter.add(place, Math.floor(value.length / BYTES_PER_STEP));
    return value;
  },
  move<Value>(place: number, value: Value): Value {
    if (Array.isArray(value) && value.length >= MOVED_LENGTH_MIN) counter.scan(place, value);
    return value;
  },
};

/** Counts the steps of the modules that this process loads from now on. */
export function installStepCounter(): void {
  Object.assign(globalThis, { stepCounter: counter });
  registerHooks({
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context);
      const file = url.replace(ROOT, '');
      if (!COUNTED_FILE.test(file)) return loaded;
      return { ...loaded, source: insertCounters(file, String(loaded.source)) };
    },
  });
}

export function readTotalSteps(): number {
  return total[0] as number;
}

/** Returns the steps of each place since the previous call. */
export function takeStepsByPlace(): Float64Array {
  const taken = counts.slice(0, places.length);
  counts.fill(0, 0, places.length);
  return taken;
}

function insertCounters(file: string, source: string): string {
  const insertions = new Map<number, string>();
  const lineStarts = [...source.matchAll(/^/gm)].map(({ index }) => index);
  const addPlace = ({ start }: ESTree.Span) => {
    ok(places.length < PLACES_MAX, 'each place has a counter');
    return places.push(`${file}:${lineStarts.findLastIndex((at) => at <= start) + 1}`) - 1;
  };
  // The visitor reaches a node before its children, so later insertions go inside earlier ones.
  const surround = ({ start, end }: ESTree.Span, before: string, after: string) => {
    insertions.set(start, (insertions.get(start) ?? '') + before);
    insertions.set(end, after + (insertions.get(end) ?? ''));
  };
  const countBlock = ({ body }: { body: ESTree.Span | null }) => {
    if (body !== null) surround(body, `{stepCounter.add(${addPlace(body)});`, '}');
  };
  const countExpression = (node: ESTree.Span, place: ESTree.Span = node) => {
    surround(node, `(stepCounter.add(${addPlace(place)}),`, ')');
  };
  const countValue = (node: ESTree.Span, method: keyof typeof counter) => {
    surround(node, `stepCounter.${method}(${addPlace(node)},`, ')');
  };
  new Visitor({
    ForStatement: countBlock,
    ForOfStatement: countBlock,
    WhileStatement: countBlock,
    DoWhileStatement: countBlock,
    FunctionDeclaration(node) {
      if (node.id?.name !== COUNTED_AT_CALLER) countBlock(node);
    },
    FunctionExpression: countBlock,
    ArrowFunctionExpression(node) {
      if (node.expression) countExpression(node.body, node);
      else countBlock(node);
    },
    SpreadElement: ({ argument }) => countValue(argument, 'scan'),
    NewExpression(node) {
      const { callee } = node;
      if (callee.type === 'Identifier' && /^(Set|Map)$/.test(callee.name)) countValue(node, 'scan');
    },
    CallExpression(node) {
      const { callee } = node;
      if (callee.type === 'Identifier' && callee.name === COUNTED_AT_CALLER) countExpression(node);
      if (callee.type !== 'MemberExpression' || callee.property.type !== 'Identifier') return;
      // A call around a part of an optional chain would keep the chain from ending early.
      if (/\?\.|^super/.test(source.slice(callee.start, callee.end))) return;
      const { name } = callee.property;
      if (MOVING_METHOD.test(name)) countValue(callee.object, 'move');
      else if (SCANNING_METHOD.test(name)) countValue(callee.object, 'scan');
      else if (COPYING_METHOD.test(name)) countValue(node, 'copy');
    },
  }).visit(parseSync(file, source).program);
  const offsets = [...new Set([0, ...insertions.keys()])].sort((a, b) => a - b);
  return offsets
    .map((at, index) => (insertions.get(at) ?? '') + source.slice(at, offsets[index + 1]))
    .join('');
}
