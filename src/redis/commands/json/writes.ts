// The handlers of the JSON commands that write values of any type: SET, MSET, MERGE, DEL and CLEAR.

import { toByteString } from '../../../base/byte-strings.ts';
import { checkHeldBytes } from '../../../parts/datatypes/command-memory.ts';
import { type Condition, JsonDocument } from '../../../parts/datatypes/json/document.ts';
import {
  BFLOAT16,
  FLOAT16,
  FLOAT32,
  FLOAT64,
  type FloatType,
  roundArrays,
} from '../../../parts/datatypes/json/float-types.ts';
import { parseJsonInSteps } from '../../../parts/datatypes/json/parser.ts';
import { parsePath } from '../../../parts/datatypes/json/path-parser.ts';
import { isContainer, JsonError, sizeOf } from '../../../parts/datatypes/json/value.ts';
import type { Steps } from '../../../parts/datatypes/steps.ts';
import { fail, failSyntax, optionOf } from '../arguments.ts';
import type { Call } from '../call.ts';
import { OK, type Reply } from '../replies/reply.ts';
import { type DocumentKeys, failMissingKey, printDocument } from './document-keys.ts';
import { failArity, isRootPath, pathTextOf } from './path-arguments.ts';

type Args = readonly [name: Buffer, key: Buffer, path: Buffer, value: Buffer];

/** One triple of JSON.MSET. */
interface Assignment {
  readonly key: Buffer;
  readonly path: string;
  readonly text: Buffer;
}

interface Options {
  readonly condition: Condition;
  /** The operand of FPHA. */
  readonly floatType: FloatType | undefined;
}

const FLOAT_TYPES = new Map([
  ['bf16', BFLOAT16],
  ['fp16', FLOAT16],
  ['fp32', FLOAT32],
  ['fp64', FLOAT64],
]);

function failNotAtRoot(): never {
  throw new JsonError('ERR new objects must be created at the root');
}

/** Parses what follows the value of JSON.SET or JSON.MERGE. */
function parseOptions(call: Call): Options {
  const { args } = call;
  let condition: Condition;
  let floatType: FloatType | undefined;
  for (let at = 4; at < args.length; at++) {
    const option = optionOf(args[at]);
    if (option === 'format') {
      const format = optionOf(args[++at] ?? failArity(call));
      if (format === 'bson') fail('FORMAT BSON is not supported: send the value as JSON');
      if (format !== 'json' && format !== 'string') fail('wrong format');
    } else if (option === 'fpha') {
      const name = optionOf(args[++at] ?? failArity(call));
      floatType = FLOAT_TYPES.get(name) ?? fail('invalid FPHA type');
    } else if (condition !== undefined || (option !== 'nx' && option !== 'xx')) failSyntax();
    else condition = option === 'nx' ? 'missing' : 'existing';
  }
  return { condition, floatType };
}

export function* setValue(call: Call, documents: DocumentKeys): Steps<Reply> {
  const [, key, pathWord, text] = call.args as Args;
  const path = pathTextOf(pathWord);
  const { condition, floatType } = parseOptions(call);
  const exists = documents.has(key);
  const value = yield* parseJsonInSteps(text);
  if (floatType !== undefined) yield* roundArrays(value, floatType);
  if (!exists && condition === 'existing') return null;
  if (isRootPath(path)) {
    if (exists && condition === 'missing') return null;
    documents.write(key, yield* printDocument(value), 'json.set');
    return OK;
  }
  const document = (yield* documents.update(key)) ?? failNotAtRoot();
  yield* document.assign(yield* document.findPlaces(parsePath(path), condition), value);
  yield* documents.save(key, document, 'json.set');
  return document.isChanged ? OK : null;
}

export function* mergeValue(call: Call, documents: DocumentKeys): Steps<Reply> {
  const [, key, pathWord, text] = call.args as Args;
  const path = pathTextOf(pathWord);
  const { condition, floatType } = parseOptions(call);
  if (condition !== undefined || floatType !== undefined) failSyntax();
  const document = yield* documents.update(key);
  const patch = yield* parseJsonInSteps(text);
  if (document === undefined) {
    if (!isRootPath(path)) failNotAtRoot();
    documents.write(key, yield* printDocument(patch), 'json.merge');
    return OK;
  }
  yield* document.merge(yield* document.findPlaces(parsePath(path)), patch);
  yield* documents.save(key, document, 'json.merge');
  return document.isChanged ? OK : null;
}

/**
 * No key is written until all new texts exist, so an error changes nothing. As in Redis, a path
 * without a place is no error: the other paths are set, and the reply is null.
 */
export function* setMany(call: Call, documents: DocumentKeys): Steps<Reply> {
  const { args } = call;
  if (args.length % 3 !== 1) failArity(call);
  const byKey = new Map<string, Assignment[]>();
  for (let at = 1; at < args.length; at += 3) {
    const [key, path, text] = args.slice(at, at + 3) as [Buffer, Buffer, Buffer];
    byKey.getOrInsert(toByteString(key), []).push({ key, path: pathTextOf(path), text });
    if (documents.budget.spend(1)) yield;
  }
  const written = new Map<Buffer, Buffer>();
  let bytes = 0;
  let hasMissedAny = false;
  for (const assignments of byKey.values()) {
    const { key } = assignments[0] as Assignment;
    const { document, hasMissed } = yield* assignAll(documents, key, assignments);
    hasMissedAny ||= hasMissed;
    if (!document.isChanged) continue;
    const text = yield* printDocument(document.root);
    checkHeldBytes((bytes += text.length));
    written.set(key, text);
  }
  for (const [key, text] of written) {
    documents.write(key, text, 'json.mset');
    yield;
  }
  return hasMissedAny ? null : OK;
}

/**
 * As in Redis, each path is checked against the document as it was before the command. A path whose
 * target an earlier assignment has removed is missed.
 */
function* assignAll(
  documents: DocumentKeys,
  key: Buffer,
  assignments: readonly Assignment[],
): Steps<{ readonly document: JsonDocument; readonly hasMissed: boolean }> {
  const inner = assignments.filter(({ path }) => !isRootPath(path));
  if (!documents.has(key) && inner.length > 0) failNotAtRoot();
  // A document that is only replaced need not be read.
  const stored = inner.length > 0 ? yield* documents.update(key) : undefined;
  const document = stored ?? new JsonDocument(null, documents.budget);
  for (const { path } of inner) {
    if (document.budget.spendOnPath(path)) yield;
    yield* document.findPlaces(parsePath(path));
  }
  let hasMissed = false;
  for (const { path: pathText, text } of assignments) {
    const path = parsePath(pathText);
    const matches = yield* document.select(path.segments);
    const places = matches.length > 0 ? matches : yield* document.findNewMember(path);
    hasMissed ||= places.length === 0;
    yield* document.assign(places, yield* parseJsonInSteps(text));
    yield;
  }
  return { document, hasMissed };
}

/**
 * As in Redis 8, a key goes with the last child of its root. An import from an earlier server
 * prevents that with KEEPEMPTY, which Redis ignores.
 */
export function* deleteValues({ args }: Call, documents: DocumentKeys): Steps<Reply> {
  const key = args[1] as Buffer;
  const path = pathTextOf(args[2]);
  if (!documents.has(key)) return 0;
  if (isRootPath(path)) {
    documents.delete(key, 'json.del');
    return 1;
  }
  const document = (yield* documents.update(key)) as JsonDocument;
  const matches = yield* document.select(parsePath(path).segments);
  if (matches.length === 0) return 0;
  // Only a filter on a scalar root can select that root.
  const { root } = document;
  const count = isContainer(root) ? yield* document.remove(matches) : 1;
  const isKept = isContainer(root) && (sizeOf(root) > 0 || optionOf(args[3]) === 'keepempty');
  if (isKept) yield* documents.save(key, document, 'json.del');
  else documents.delete(key, 'json.del');
  return count;
}

export function* clearValues({ args }: Call, documents: DocumentKeys): Steps<Reply> {
  const key = args[1] as Buffer;
  const document = (yield* documents.update(key)) ?? failMissingKey();
  const { segments } = parsePath(pathTextOf(args[2]));
  const count = yield* document.clear(yield* document.select(segments));
  yield* documents.save(key, document, 'json.clear');
  return count;
}
