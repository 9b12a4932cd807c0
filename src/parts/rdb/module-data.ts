// The data that modules store in RDB files and DUMP payloads. Every field has a tag, so the data
// can be skipped without the module that wrote it. A type that is one value has a single string.
//
//   value:         7 │ key, only in a file │ module id │ fields
//   module id:     nine characters of six bits │ version, ten bits
//   fields:        { tag │ integer, float, double or string }* │ 0
//   key metadata:  243 │ number of classes │ { class, 4 bytes │ fields }*        (Redis 8.6)

import { badBytes } from '../../base/bytes.ts';
import {
  SINGLE_VALUE_TRAITS,
  SINGLE_VALUE_TYPES,
  type SingleValueType,
} from '../../base/data-types.ts';
import { parseCborInSteps } from '../datatypes/json/cbor.ts';
import { printInSteps } from '../datatypes/json/printer.ts';
import { JsonError } from '../datatypes/json/value.ts';
import type { Steps } from '../datatypes/steps.ts';
import type { ByteInput, Reading } from './byte-input.ts';
import {
  encodeLength,
  encodeString,
  readLength,
  readLength64,
  readString,
  skipString,
} from './rdb-string.ts';
import type { Conversion, Obstacle, ValueInput } from './value-input.ts';

/** In Redis' format this opcode precedes the type of a key that has metadata. */
export const KEY_METADATA = 243;

const TAG = { end: 0, signed: 1, unsigned: 2, float: 3, double: 4, string: 5 } as const;
const CLASS_BYTES = 4;
/** What a field takes in memory, in addition to its text. */
const FIELD_OVERHEAD_BYTES = 8;
const MODULE_TYPE = 7;
const NAME_CHARACTERS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_';

/** From Redis 8.8 on, a JSON document is saved as CBOR. */
const JSON_AS_CBOR_VERSION = 4;
const TEXT_TOO_LONG = new JsonError('the text of the document is too long');

/** One encoding of a type that is one value. */
export interface ModuleType {
  readonly type: SingleValueType;
  /** It is missing if the encoding is the form that Kvorum stores. */
  readonly convert?: Conversion;
}

function moduleIdOf(
  type: SingleValueType,
  version: number = SINGLE_VALUE_TRAITS[type].moduleVersion,
): bigint {
  let id = 0n;
  for (const character of SINGLE_VALUE_TRAITS[type].moduleName) {
    id = (id << 6n) | BigInt(NAME_CHARACTERS.indexOf(character));
  }
  return (id << 10n) | BigInt(version);
}

const TYPES_BY_ID = new Map<bigint, ModuleType>([
  ...SINGLE_VALUE_TYPES.map((type) => [moduleIdOf(type), { type }] as const),
  [moduleIdOf('json', JSON_AS_CBOR_VERSION), { type: 'json', convert: convertCborToText }],
]);

function* convertCborToText(cbor: Buffer, bytesMax: number): Steps<Buffer | Obstacle> {
  const checkBytes = (bytes: number) => {
    if (bytes > bytesMax) throw TEXT_TOO_LONG;
  };
  try {
    return yield* printInSteps(yield* parseCborInSteps(cbor), { checkBytes });
  } catch (error) {
    if (!(error instanceof JsonError)) throw error;
    return error === TEXT_TOO_LONG ? 'long element' : 'invalid document';
  }
}

/**
 * Reads the module id at the start of a value with this type byte, if it has one. Returns the type
 * that the id names, or undefined if Kvorum does not have that type or that encoding.
 */
export function* readModuleType(
  input: ByteInput,
  typeByte: number,
): Reading<ModuleType | undefined> {
  return typeByte === MODULE_TYPE ? TYPES_BY_ID.get(yield* readLength64(input)) : undefined;
}

/** Reads the fields of a type that is one value. */
export function* readModuleValue(input: ValueInput, { convert }: ModuleType): Reading<void> {
  if ((yield* readLength(input.bytes)) !== TAG.string) throw badBytes('a module value is missing');
  const value = yield* input.string();
  if (convert === undefined) input.emit({ kind: 'element', value });
  else input.emitConverted(value, convert);
  if ((yield* readLength(input.bytes)) !== TAG.end) throw badBytes('a module value does not end');
}

export function* encodeModuleValue(type: SingleValueType, value: Buffer): Generator<Buffer, void> {
  yield Buffer.of(MODULE_TYPE);
  yield encodeLength(moduleIdOf(type));
  yield encodeLength(TAG.string);
  yield* encodeString(value);
  yield encodeLength(TAG.end);
}

/** A number, or a string with one character for each byte. */
export type ModuleField = number | string;

/** Reads the fields of a module. If they take more than `bytesMax`, it returns undefined. */
export function* readModuleFields(
  input: ByteInput,
  bytesMax: number,
): Reading<ModuleField[] | undefined> {
  const fields: ModuleField[] = [];
  for (let bytesLeft = bytesMax; bytesLeft > 0; bytesLeft -= FIELD_OVERHEAD_BYTES) {
    const tag = yield* readLength(input);
    if (tag === TAG.end) return fields;
    if (tag === TAG.signed || tag === TAG.unsigned) fields.push(yield* readLength(input));
    else if (tag === TAG.float) fields.push((yield* input.take(4)).readFloatLE());
    else if (tag === TAG.double) fields.push((yield* input.take(8)).readDoubleLE());
    else if (tag === TAG.string) {
      const text = yield* readString(input, bytesLeft);
      if (text === undefined) break;
      fields.push(text.toString('latin1'));
      bytesLeft -= text.length;
    } else throw unknownTagError(tag);
  }
  yield* skipModuleFields(input);
  return undefined;
}

function unknownTagError(tag: number): Error {
  return badBytes(`module data has a field with the unknown tag ${tag}`);
}

/** Skips the fields of a module and returns whether any of them was a string. */
export function* skipModuleFields(input: ByteInput): Reading<boolean> {
  let hasString = false;
  while (true) {
    const tag = yield* readLength(input);
    if (tag === TAG.end) return hasString;
    if (tag === TAG.signed || tag === TAG.unsigned) yield* readLength(input);
    else if (tag === TAG.float) yield* input.skip(4);
    else if (tag === TAG.double) yield* input.skip(8);
    else if (tag === TAG.string) yield* skipString(input);
    else throw unknownTagError(tag);
    hasString ||= tag === TAG.string;
  }
}

/** Skips what follows the opcode KEY_METADATA. */
export function* skipKeyMetadata(input: ByteInput): Reading<void> {
  for (let classes = yield* readLength(input); classes > 0; classes--) {
    yield* input.skip(CLASS_BYTES);
    yield* skipModuleFields(input);
  }
}
