// The handlers of the JSON commands that change values of one type: numbers, booleans, strings or
// arrays. They skip the matches of other types.

import { calculate, type Operation } from '../../../parts/datatypes/json/arithmetic.ts';
import type { JsonDocument } from '../../../parts/datatypes/json/document.ts';
import { parseJsonInSteps } from '../../../parts/datatypes/json/parser.ts';
import { isLegacyPath, parsePath } from '../../../parts/datatypes/json/path-parser.ts';
import type { Match } from '../../../parts/datatypes/json/path-select.ts';
import { printInSteps, printJson } from '../../../parts/datatypes/json/printer.ts';
import { isNumber, type Json, JsonError, ValueCount } from '../../../parts/datatypes/json/value.ts';
import type { MaybeSteps, Steps } from '../../../parts/datatypes/steps.ts';
import { optionOf } from '../arguments.ts';
import { type Call, protocolOf } from '../call.ts';
import type { EventName } from '../keyspace-events.ts';
import type { Reply } from '../replies/reply.ts';
import {
  checkDocumentBytes,
  type DocumentHandler,
  type DocumentKeys,
  failMissingKey,
} from './document-keys.ts';
import {
  failMissingPath,
  failPathType,
  mapMatches,
  parseIndex,
  pathTextOf,
} from './path-arguments.ts';
import {
  failFormatInResp2,
  numberReply,
  parseFormat,
  type ReplyFormat,
  ValueReplies,
} from './value-replies.ts';

/** An error quotes this much of a value. */
const QUOTED_BYTES_MAX = 256;

interface Edit<Value extends Json, Result> {
  readonly key: Buffer;
  readonly path: string;
  readonly event: EventName;
  /** The end of the error for a legacy path without a fitting match. Without it there is none. */
  readonly mismatch: string | undefined;
  /** Whether that error has the path as the client wrote it. */
  readonly quotesPath?: boolean;
  fits(value: Json): value is Value;
  apply(value: Value, match: Match, document: JsonDocument): MaybeSteps<Result>;
}

/** Returns the result for each match, or undefined if the match has another type. */
function* applyEdit<Value extends Json, Result>(
  documents: DocumentKeys,
  edit: Edit<Value, Result>,
): Steps<(Result | undefined)[]> {
  const document = (yield* documents.update(edit.key)) ?? failMissingKey();
  const path = parsePath(edit.path);
  const matches = yield* document.select(path.segments);
  const results = yield* mapMatches<Result | undefined>(document, matches, (value, match) => {
    return edit.fits(value) ? edit.apply(value, match, document) : undefined;
  });
  if (path.isLegacy && edit.mismatch && results.every((result) => result === undefined)) {
    failMissingPath(edit.quotesPath ? path.text : path.rootedText, edit.mismatch);
  }
  yield* documents.save(edit.key, document, edit.event);
  return results;
}

/** Like applyEdit(), but returns the reply. A legacy path gets the result of its last match. */
function* replyToEdit<Value extends Json>(
  documents: DocumentKeys,
  edit: Edit<Value, Reply>,
): Steps<Reply> {
  const results = yield* applyEdit(documents, edit);
  if (isLegacyPath(edit.path)) return results.findLast((result) => result !== undefined) ?? null;
  return results.map((result) => result ?? null);
}

/** In RESP2 the reply is JSON text. In RESP3 it is an array of numbers, even for a legacy path. */
export function calculating(operation: Operation, event: EventName): DocumentHandler {
  return function* (call, documents): Steps<Reply> {
    const { args } = call;
    const path = pathTextOf(args[2]);
    const isResp3 = protocolOf(call) === 3;
    const operand = yield* parseJsonInSteps(args[3] as Buffer);
    const results = yield* applyEdit(documents, {
      key: args[1] as Buffer,
      path,
      event,
      mismatch: isResp3 ? undefined : 'does not contains a number',
      fits: isNumber,
      apply(value, match, document) {
        if (!isNumber(operand)) throw new JsonError('bad input number');
        const isInArray = Array.isArray(match.parent?.value);
        const result = calculate(operation, { value, operand, isInArray });
        document.set(match, result);
        return result;
      },
    });
    if (isResp3) return results.map((each) => (each === undefined ? null : numberReply(each)));
    if (isLegacyPath(path)) return printJson(results.findLast(isNumber) as Json);
    return yield* printInSteps(results.map((each) => each ?? null));
  };
}

export function toggleBooleans({ args }: Call, documents: DocumentKeys): Steps<Reply> {
  const path = pathTextOf(args[2]);
  return replyToEdit(documents, {
    key: args[1] as Buffer,
    path,
    event: 'json.toggle',
    mismatch: 'not a bool',
    fits: (value) => typeof value === 'boolean',
    apply(value, match, document) {
      document.set(match, !value);
      return isLegacyPath(path) ? String(!value) : Number(!value);
    },
  });
}

export function* appendToStrings({ args }: Call, documents: DocumentKeys): Steps<Reply> {
  const hasPath = args.length > 3;
  const text = args[hasPath ? 3 : 2] as Buffer;
  const suffix = yield* parseJsonInSteps(text);
  let addedLength = 0;
  return yield* replyToEdit(documents, {
    key: args[1] as Buffer,
    path: pathTextOf(hasPath ? args[2] : undefined),
    event: 'json.strappend',
    mismatch: 'not a string',
    fits: (value) => typeof value === 'string',
    apply(value, match, document) {
      if (typeof suffix !== 'string') {
        failPathType('string', text.toString('utf8', 0, QUOTED_BYTES_MAX));
      }
      checkDocumentBytes((addedLength += suffix.length));
      const longer = value + suffix;
      document.set(match, longer);
      return Buffer.byteLength(longer);
    },
  });
}

function editArrays(
  documents: DocumentKeys,
  edit: Omit<Edit<Json[], Reply>, 'mismatch' | 'fits'>,
): Steps<Reply> {
  return replyToEdit(documents, { ...edit, mismatch: 'not an array', fits: Array.isArray });
}

function* parseValues(words: readonly Buffer[]): Steps<Json[]> {
  const count = new ValueCount();
  const values: Json[] = [];
  for (const word of words) {
    values.push(yield* parseJsonInSteps(word, count));
    if (count.takeStep()) yield;
  }
  return values;
}

interface Insertion {
  readonly index: number;
  readonly values: readonly Json[];
  readonly document: JsonDocument;
}

/** Returns the new length. */
function* insert(array: Json[], { index, values, document }: Insertion): Steps<Reply> {
  if (index < 0 || index > array.length) throw new JsonError('ERR index out of bounds');
  const tail = array.splice(index);
  for (const value of values) array.push(yield* document.copy(value));
  for (const value of tail) array.push(value);
  document.isChanged = true;
  return array.length;
}

export function* appendToArrays({ args }: Call, documents: DocumentKeys): Steps<Reply> {
  const values = yield* parseValues(args.slice(3));
  return yield* editArrays(documents, {
    key: args[1] as Buffer,
    path: pathTextOf(args[2]),
    event: 'json.arrappend',
    quotesPath: true,
    apply: (array, _, document) => insert(array, { index: array.length, values, document }),
  });
}

export function* insertIntoArrays({ args }: Call, documents: DocumentKeys): Steps<Reply> {
  const given = parseIndex(args[3] as Buffer);
  const values = yield* parseValues(args.slice(4));
  return yield* editArrays(documents, {
    key: args[1] as Buffer,
    path: pathTextOf(args[2]),
    event: 'json.arrinsert',
    apply(array, _, document) {
      return insert(array, { index: given < 0 ? array.length + given : given, values, document });
    },
  });
}

/** Converts an index that may count from the end to the nearest index of an element. */
function clampIndex(index: number, { length }: readonly Json[]): number {
  return Math.max(0, index < 0 ? length + index : Math.min(index, length - 1));
}

export function popFromArrays(call: Call, documents: DocumentKeys): Steps<Reply> {
  const { args } = call;
  const hasFormat = args.length > 3 && optionOf(args[2]) === 'format';
  let format: ReplyFormat = 'STRINGS';
  if (hasFormat) {
    format = parseFormat(args[3] as Buffer, ['STRINGS', 'EXPAND1', 'EXPAND']);
    if (protocolOf(call) === 2) failFormatInResp2();
  }
  const [pathWord, indexWord] = args.slice(hasFormat ? 4 : 2);
  const path = pathTextOf(pathWord);
  if (format !== 'STRINGS' && isLegacyPath(path)) {
    throw new JsonError('Legacy paths are supported only with FORMAT STRINGS');
  }
  const replies = new ValueReplies();
  return editArrays(documents, {
    key: args[1] as Buffer,
    path,
    event: 'json.arrpop',
    apply(array, _, document) {
      // As in Redis, an invalid index is no error for a path without arrays.
      const index = indexWord === undefined ? -1 : parseIndex(indexWord);
      const [popped] = array.splice(clampIndex(index, array), 1);
      if (popped === undefined) return null;
      document.isChanged = true;
      return replies.toFormat(popped, format);
    },
  });
}

export function trimArrays({ args }: Call, documents: DocumentKeys): Steps<Reply> {
  const start = parseIndex(args[3] as Buffer);
  const stop = parseIndex(args[4] as Buffer);
  return editArrays(documents, {
    key: args[1] as Buffer,
    path: pathTextOf(args[2]),
    event: 'json.arrtrim',
    apply(array, _, document) {
      const first = start < 0 ? clampIndex(start, array) : start;
      array.splice(clampIndex(stop, array) + 1);
      array.splice(0, first);
      document.isChanged = true;
      return array.length;
    },
  });
}
