// The library `cjson`, with the interface of Lua CJSON 2.1. Changed settings last for one run.

import { argumentError, checkInt32, checkOption, checkString } from '../runtime/arguments.ts';
import type { NativeBody } from '../runtime/functions.ts';
import { allocate, OBJECT_BYTES } from '../runtime/meter.ts';
import { RunLocal } from '../runtime/run-state.ts';
import { type LuaValue, NULL, type Results, type Values } from '../runtime/values.ts';
import { type DecodeSettings, decodeJson } from './json-decoder.ts';
import { type EncodeSettings, encodeJson } from './json-encoder.ts';
import { type Members, newLibrary } from './library-table.ts';

interface Settings extends EncodeSettings, DecodeSettings {
  /**
   * The cjson setting for reusing the encoding buffer. It is stored, but has no effect in Kvorum.
   */
  readonly keepsBuffer: boolean;
}

type MutableSettings = { -readonly [Name in keyof Settings]: Settings[Name] };
/** Checks the argument at a position, and returns the new value of a setting. */
type SettingParser = (args: Values, at: number) => LuaValue;

const INT32_MAX = 2 ** 31 - 1;
const DEFAULTS: Settings = {
  convertsSparseArrays: false,
  sparseRatio: 2,
  sparseSafeLength: 10,
  encodeDepthMax: 1_000,
  decodeDepthMax: 1_000,
  precision: 14,
  encodesInvalidNumbers: false,
  decodesInvalidNumbers: true,
  keepsBuffer: true,
};

const sharedSettings = new RunLocal<MutableSettings>(() => ({ ...DEFAULTS }));

export const CJSON_FUNCTIONS = cjsonMembers(() => sharedSettings.get());

function cjsonMembers(settings: () => MutableSettings): Members {
  /**
   * Returns a Lua function that sets each setting whose argument is not nil, and returns all these
   * settings.
   */
  const accessor = (
    ...fields: readonly (readonly [keyof Settings, SettingParser])[]
  ): NativeBody => {
    return (args) => {
      if (args.length > fields.length)
        throw argumentError(fields.length, 'found too many arguments');
      const current: Record<keyof Settings, LuaValue> = settings();
      return fields.map(([name, parse], at) => {
        if (args[at] !== undefined) current[name] = parse(args, at);
        return current[name];
      });
    };
  };
  return {
    _NAME: 'cjson',
    _VERSION: '2.1.0',
    null: NULL,
    encode: (args) => encodeJson(checkSingle(args)[0], settings()),
    decode: (args) => decodeJson(checkString(checkSingle(args), 0), settings()),
    encode_sparse_array: accessor(
      ['convertsSparseArrays', parseSwitch],
      ['sparseRatio', integerBetween(0, INT32_MAX)],
      ['sparseSafeLength', integerBetween(0, INT32_MAX)],
    ),
    encode_max_depth: accessor(['encodeDepthMax', integerBetween(1, INT32_MAX)]),
    decode_max_depth: accessor(['decodeDepthMax', integerBetween(1, INT32_MAX)]),
    encode_number_precision: accessor(['precision', integerBetween(1, 14)]),
    encode_keep_buffer: accessor(['keepsBuffer', parseSwitch]),
    encode_invalid_numbers: accessor([
      'encodesInvalidNumbers',
      (args, at) => (args[at] === 'null' ? 'null' : parseSwitch(args, at)),
    ]),
    decode_invalid_numbers: accessor(['decodesInvalidNumbers', parseSwitch]),
    new: newInstance,
  };
}

function newInstance(): Results {
  allocate(32 * OBJECT_BYTES.function);
  const settings = { ...DEFAULTS };
  return newLibrary(cjsonMembers(() => settings));
}

function checkSingle(args: Values): Values {
  if (args.length !== 1) throw argumentError(0, 'expected 1 argument');
  return args;
}

function parseSwitch(args: Values, at: number): boolean {
  const value = args[at];
  return typeof value === 'boolean' ? value : checkOption(args, at, ['off', 'on']) === 'on';
}

function integerBetween(lowest: number, highest: number): SettingParser {
  return (args, at) => {
    const value = checkInt32(args, at);
    if (value >= lowest && value <= highest) return value;
    throw argumentError(0, `expected integer between ${lowest} and ${highest}`);
  };
}
