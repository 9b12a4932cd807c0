// The handlers of the JSON commands that only read. Redis answers a missing key, and a legacy path
// without a fitting match, differently for nearly each of them.

import type { JsonDocument } from '../../../parts/datatypes/json/document.ts';
import { decodeText, parseJsonInSteps } from '../../../parts/datatypes/json/parser.ts';
import {
  isLegacyPath,
  type JsonPath,
  parsePath,
} from '../../../parts/datatypes/json/path-parser.ts';
import { COMPACT, type Layout } from '../../../parts/datatypes/json/printer.ts';
import { isEqual, type Json, typeNameOf } from '../../../parts/datatypes/json/value.ts';
import type { MaybeSteps, Steps } from '../../../parts/datatypes/steps.ts';
import { optionOf } from '../arguments.ts';
import { type Call, protocolOf } from '../call.ts';
import type { Reply } from '../replies/reply.ts';
import { checkReplySize } from '../replies/reply-size.ts';
import { type DocumentHandler, type DocumentKeys, failMissingKey } from './document-keys.ts';
import {
  failArity,
  failMissingPath,
  failValueType,
  isRootPath,
  mapMatches,
  parseIndex,
  parsePathIfValid,
  pathTextOf,
  selectAll,
} from './path-arguments.ts';
import { failFormatInResp2, parseFormat, type ReplyFormat, ValueReplies } from './value-replies.ts';

const OPEN_BRACKET = Buffer.from('[');
const CLOSE_BRACKET = Buffer.from(']');

interface GetOptions {
  readonly paths: readonly string[];
  readonly layout: Layout;
  readonly format: ReplyFormat;
}

function parseGetOptions(call: Call): GetOptions {
  const { args } = call;
  const paths: string[] = [];
  let layout = COMPACT;
  let format: ReplyFormat = 'STRING';
  for (let at = 2; at < args.length; at++) {
    const option = optionOf(args[at]);
    if (option === 'indent' || option === 'newline' || option === 'space') {
      layout = { ...layout, [option]: decodeText(args[++at] ?? failArity(call)) };
    } else if (option === 'format') {
      if (protocolOf(call) === 2 && paths.length === 0) failFormatInResp2();
      format = parseFormat(args[++at] ?? failArity(call), ['STRING', 'EXPAND1', 'EXPAND']);
    } else if (option !== 'noescape') paths.push(pathTextOf(args[at]));
  }
  if (paths.length === 0) paths.push('.');
  return { paths, layout, format: protocolOf(call) === 2 ? 'STRING' : format };
}

export function* getValues(call: Call, documents: DocumentKeys): Steps<Reply> {
  const { paths, layout, format } = parseGetOptions(call);
  const text = documents.readText(call.args[1] as Buffer);
  if (text === undefined) return null;
  const first = paths[0] as string;
  const isOneText = paths.length === 1 && format === 'STRING';
  if (isOneText && layout === COMPACT && isRootPath(first)) return replyWithRoot(text, first);
  const document = yield* documents.parse(text);
  const replies = new ValueReplies(layout);
  if (isOneText) {
    const path = parsePath(first);
    const result = resultOf(yield* selectAll(document, path), path.isLegacy);
    return yield* replies.toText(result === undefined ? failMissingPath(path.rootedText) : result);
  }
  if (format === 'STRING') return yield* replies.toText(yield* selectByPath(document, paths));
  const lists: Reply[] = [];
  for (const path of paths) {
    if (document.budget.spendOnPath(path)) yield;
    const matches = yield* document.select(parsePath(path).segments);
    lists.push(yield* mapMatches(document, matches, (value) => replies.toFormat(value, format)));
  }
  return lists;
}

/** The stored text is the compact form, so the whole document needs no parsing. */
function replyWithRoot(text: Buffer, path: string): Buffer {
  return isLegacyPath(path) ? text : Buffer.concat([OPEN_BRACKET, text, CLOSE_BRACKET]);
}

function resultOf(values: Json[], isLegacy: boolean): Json | undefined {
  return isLegacy ? values[0] : values;
}

/** One JSONPath among the paths makes all results arrays. Invalid paths are left out. */
function* selectByPath(document: JsonDocument, paths: readonly string[]): Steps<Json> {
  const isLegacy = paths.every(isLegacyPath);
  const results = new Map<string, Json>();
  for (const text of paths) {
    if (document.budget.spendOnPath(text)) yield;
    const path = parsePathIfValid(text);
    if (path === undefined) continue;
    const result = resultOf(yield* selectAll(document, path), isLegacy);
    results.set(text, result === undefined ? failMissingPath(text) : result);
  }
  return results;
}

export function* getFromMany({ args }: Call, documents: DocumentKeys): Steps<Reply> {
  const path = parsePathIfValid(pathTextOf(args.at(-1)));
  const texts = yield* documents.readTextsOfDocuments(args.slice(1, -1));
  const replies = new ValueReplies();
  const results: (Buffer | null)[] = [];
  let rootBytes = 0;
  for (const text of texts) {
    if (text === undefined || path === undefined) results.push(null);
    else if (path.segments.length === 0) {
      checkReplySize((rootBytes += text.length));
      results.push(replyWithRoot(text, path.text));
    } else {
      const result = resultOf(yield* selectAll(yield* documents.parse(text), path), path.isLegacy);
      results.push(result === undefined ? null : yield* replies.toText(result));
    }
  }
  return results;
}

/** How a command reports a property of each match. */
interface Inspection {
  /** Returns null if the value has another type than the command needs. */
  describe(value: Json, document: JsonDocument): MaybeSteps<Reply>;
  onMissingKey(path: string): Reply;
  /** For a legacy path. Without it the reply is null, also if the path is invalid. */
  onMissingPath?(path: JsonPath): never;
  /** For a legacy path whose first match has another type. */
  onOtherType?(path: JsonPath, value: Json): never;
}

function* inspect(
  documents: DocumentKeys,
  [key, pathWord]: readonly Buffer[],
  inspection: Inspection,
): Steps<Reply> {
  const text = pathTextOf(pathWord);
  const document = yield* documents.read(key as Buffer);
  if (document === undefined) return inspection.onMissingKey(text);
  const isLenient = isLegacyPath(text) && inspection.onMissingPath === undefined;
  const path = isLenient ? parsePathIfValid(text) : parsePath(text);
  if (path === undefined) return null;
  const matches = yield* document.select(path.segments);
  const describe = (value: Json) => inspection.describe(value, document);
  if (!path.isLegacy) return yield* mapMatches(document, matches, describe);
  const [first] = matches;
  if (first === undefined) return inspection.onMissingPath?.(path) ?? null;
  const [reply] = yield* mapMatches(document, [first], describe);
  return reply ?? inspection.onOtherType?.(path, first.value) ?? null;
}

function inspecting(inspection: Inspection): DocumentHandler {
  return ({ args }, documents) => inspect(documents, args.slice(1), inspection);
}

function failUnlessLegacy(path: string): null {
  return isLegacyPath(path) ? null : failMissingKey();
}

function failRootedPath({ rootedText }: JsonPath): never {
  return failMissingPath(rootedText);
}

export function* getTypes(call: Call, documents: DocumentKeys): Steps<Reply> {
  const inspection = { describe: typeNameOf, onMissingKey: () => null };
  const reply = yield* inspect(documents, call.args.slice(1), inspection);
  return protocolOf(call) === 3 ? [reply] : reply;
}

export const getStringLengths = inspecting({
  describe: (value) => (typeof value === 'string' ? Buffer.byteLength(value) : null),
  onMissingKey: failUnlessLegacy,
  onMissingPath: failRootedPath,
  onOtherType: (_, value) => failValueType('string', value),
});

export const getArrayLengths = inspecting({
  describe: (value) => (Array.isArray(value) ? value.length : null),
  onMissingKey: failUnlessLegacy,
  onMissingPath: ({ text }) => failMissingPath(text),
  onOtherType: ({ text }) => failMissingPath(text, 'not an array'),
});

export const getObjectLengths = inspecting({
  describe: (value) => (value instanceof Map ? value.size : null),
  onMissingKey: (path) => (isLegacyPath(path) ? null : failMissingPath(path, 'not an object')),
  onOtherType: (_, value) => failValueType('object', value),
});

export function getObjectKeys({ args }: Call, documents: DocumentKeys): Steps<Reply> {
  const replies = new ValueReplies();
  return inspect(documents, args.slice(1), {
    describe: (value) => (value instanceof Map ? replies.toNames(value) : null),
    onMissingKey: failUnlessLegacy,
    onOtherType: ({ rootedText }) => failMissingPath(rootedText, 'not an object'),
  });
}

export function getAsResp({ args }: Call, documents: DocumentKeys): Steps<Reply> {
  const replies = new ValueReplies();
  return inspect(documents, args.slice(1), {
    describe: (value) => replies.toMarked(value),
    onMissingKey: () => null,
    onMissingPath: failRootedPath,
  });
}

/** Returns the bytes that each match takes in the stored text. */
export function getSizes({ args }: Call, documents: DocumentKeys): Steps<Reply> {
  const replies = new ValueReplies();
  return inspect(documents, args.slice(2), {
    *describe(value): Steps<Reply> {
      return (yield* replies.toText(value)).length;
    },
    onMissingKey: (path) => (isLegacyPath(path) ? 0 : []),
    onMissingPath: failRootedPath,
  });
}

function isSame(a: Json, b: Json): boolean {
  return a === b;
}

export function* findInArrays(call: Call, documents: DocumentKeys): Steps<Reply> {
  const { args } = call;
  const [start = 0, stop = 0] = args.slice(4, 6).map(parseIndex);
  if (args.length > 6) failArity(call);
  const wanted = yield* parseJsonInSteps(args[3] as Buffer);
  return yield* inspect(documents, args.slice(1), {
    *describe(array, { budget }): Steps<Reply> {
      if (!Array.isArray(array)) return null;
      const { length } = array;
      const first = start < 0 ? length + start : Math.min(start, length - 1);
      // A stop of 0 means the end of the array.
      const end = stop > 0 ? Math.min(stop, length) : length + stop;
      for (let index = Math.max(first, 0); index < end; index++) {
        if (budget.spend(1)) yield;
        if (isEqual(array[index] as Json, wanted, isSame, budget)) return index;
      }
      return -1;
    },
    onMissingKey: (path) => failMissingPath(path),
    onMissingPath: failRootedPath,
    onOtherType: (_, value) => failValueType('array', value),
  });
}
