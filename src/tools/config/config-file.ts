// Reads a TOML configuration file and validates it against the schema. An unknown key is an error
// that suggests the nearest known key, because silently ignoring a setting would be worse than
// rejecting it.
//
// This file is loaded only if a configuration file is used, because loading the schema library
// takes 0.1 seconds.

import { parse, TomlError } from 'smol-toml';
import { Value } from 'typebox/value';
import { badOption, hasCode, KvorumError, messageOf } from '../../base/errors.ts';
import { didYouMean, nearestName, throwIfAny, unwrapErrors } from './config-errors.ts';
import { type ConfigFile, ConfigSchema } from './config-schema.ts';
import { NODE_SETTINGS, parseName, parsePath, suggestSetting } from './node-setting.ts';
import { adviseOnRedisSetting } from './redis-settings.ts';
import { characterName, isSameKey, lineOfValue, readTextFile, type TomlPath } from './text-file.ts';

/** A configuration and the locations of its values. */
export interface ReadConfig {
  /** The configuration without its invalid values. */
  readonly config: ConfigFile;
  readonly faults: readonly KvorumError[];
  /** Returns the location of a value, or of its table if the value is missing: `kvorum.toml:12`. */
  readonly at: (...path: TomlPath) => string;
}

/**
 * Reads and validates a configuration file. Throws BAD_OPTION if the file is not TOML, or IO_ERROR
 * if it cannot be read.
 */
export function readConfigFile(path: string): ReadConfig {
  const text = readConfigText(path);
  if (text.trim() === '') {
    const fix = 'Write settings into it (kvorum start --help), or start without --config.';
    throw badOption(`${path} is empty`, fix);
  }
  const at = (...keys: TomlPath) => `${path}:${lineOfValue(text, keys)}`;
  const faults: KvorumError[] = [];
  const config = normalizeValue(parseToml(path, text), ConfigSchema, { path: [], at, faults });
  const errors = Value.Errors(ConfigSchema, config);
  faults.push(...groupErrorsByValue(errors).map((each) => schemaError(each, at)));
  const wrong = errors.filter(({ keyword }) => keyword !== 'required').map(pathOf);
  return {
    config: errors.length === 0 ? (config as ConfigFile) : removeInvalidValues(config, wrong),
    at,
    faults,
  };
}

/**
 * Removes invalid values. Missing required values become blank, so that the rest of their table can
 * be checked.
 */
function removeInvalidValues(config: unknown, wrong: readonly TomlPath[]): ConfigFile {
  for (const path of wrong) {
    const parents = path.slice(0, -1);
    const table = parents.reduce<unknown>((inner, key) => Object(inner)[key], config);
    Reflect.deleteProperty(Object(table), path.at(-1) ?? '');
  }
  const { members, keyspaces, ...settings } = config as ConfigFile;
  return {
    ...settings,
    ...(members && { members: Array.from(members, (each) => ({ ...NO_MEMBER, ...each })) }),
    ...(keyspaces && { keyspaces: Array.from(keyspaces, (each) => ({ ...NO_KEYSPACE, ...each })) }),
  };
}

const NO_MEMBER = { name: '', listen: '' };
const NO_KEYSPACE = { number: -1, name: '' };

function readConfigText(path: string): string {
  try {
    return readTextFile(path);
  } catch (error) {
    if (hasCode(error, 'BAD_OPTION')) throw error;
    const why = `cannot read the configuration file ${path}: ${messageOf(error)}`;
    throw new KvorumError('IO_ERROR', why, 'Check the path and its permissions.', error);
  }
}

const KEY_AND_VALUE = /^\s*[\w-]+\s*[=:]/;

/**
 * Parses the TOML text. An invalid line is reported and skipped, so that the following lines are
 * checked too.
 */
function parseToml(path: string, text: string): unknown {
  const lines = text.split('\n');
  const faults: KvorumError[] = [];
  for (;;) {
    try {
      const parsed = parse(lines.join('\n'));
      throwIfAny(faults);
      return parsed;
    } catch (error) {
      if (!(error instanceof TomlError)) throw error;
      faults.push(tomlError(path, text, error));
      if (!KEY_AND_VALUE.test(lines[error.line - 1] ?? '')) throwIfAny(faults);
      lines[error.line - 1] = '';
    }
  }
}

type SchemaError = ReturnType<typeof Value.Errors>[number];

function pathOf({ instancePath }: SchemaError): TomlPath {
  const keys = instancePath.split('/').slice(1);
  return keys.map((key) => (/^\d+$/.test(key) ? Number(key) : key));
}

/**
 * Groups schema errors by value, because a value with several allowed forms has one error per form.
 * A table's own error is dropped if there is an error inside the table.
 */
function groupErrorsByValue(errors: readonly SchemaError[]): [SchemaError, ...SchemaError[]][] {
  const innermost = errors.filter(({ instancePath: path, keyword }) => {
    return (
      keyword !== 'anyOf' && !errors.some((other) => other.instancePath.startsWith(`${path}/`))
    );
  });
  const groups = Map.groupBy(innermost, ({ instancePath }) => instancePath);
  return [...groups.values()] as [SchemaError, ...SchemaError[]][];
}

function schemaError(forms: [SchemaError, ...SchemaError[]], at: ValueLocation['at']): KvorumError {
  const path = pathOf(forms[0]);
  const location = formatPath(path);
  const { requiredProperties, type } = forms[0].params as Readonly<Record<string, string[]>>;
  if (requiredProperties !== undefined) {
    const why = `${location} of ${at(...path)} is missing ${requiredProperties.join(', ')}`;
    return badOption(why, `Add it: ${requiredProperties[0]} = …`);
  }
  const isTable = String(type) === (path.length === 1 ? 'array' : 'object') && path.length <= 2;
  if (isTable && forms.length === 1) {
    const fix = `Begin each table with [[${path[0]}]], in double brackets.`;
    return badOption(`${path[0]} in ${at(...path)} is not a list of tables`, fix);
  }
  // Numbers and booleans are accepted wherever a string is expected, so they are not listed
  // separately.
  const isText = forms.some(({ params }) => Object(params).type === 'string');
  const plain = forms.filter(({ params }) => !/number|boolean/.test(Object(params).type));
  const must = (isText ? plain : forms).map(describeForm).join(', or ');
  return badOption(
    `${location} in ${at(...path)} must be ${must}`,
    'Correct the value in the file.',
  );
}

const TYPE_TEXTS: Readonly<Record<string, string>> = {
  string: 'a string in quotes',
  integer: 'a whole number',
  number: 'a number',
  boolean: 'true or false',
  object: 'a table',
  array: 'a list',
};

/** Describes the form that a value must have, to follow the words "must be". */
function describeForm({ keyword, message, params }: SchemaError): string {
  const { allowedValues, type } = params as Readonly<Record<string, string[]>>;
  if (allowedValues !== undefined) return `one of: ${allowedValues.join(', ')}`;
  if (keyword === 'minLength' || keyword === 'minItems') return 'non-empty';
  return TYPE_TEXTS[String(type)] ?? message.replace(/^must be /, '');
}

/** Formats a TOML path as `members[2].capacity`. */
function formatPath(path: TomlPath): string {
  return path.reduce<string>((location, key) => {
    if (typeof key === 'number') return `${location}[${key}]`;
    return location === '' ? key : `${location}.${key}`;
  }, '');
}

/** A value's path and its location in the file. */
export interface ValueLocation {
  readonly path: TomlPath;
  /** Returns the location for error messages: `kvorum.toml:12`. */
  readonly at: (...path: TomlPath) => string;
  /** The errors found so far. */
  readonly faults: KvorumError[];
}

/** The parts of JSON Schema that are used here. */
interface SchemaNode {
  readonly type?: string;
  readonly properties?: object;
  readonly patternProperties?: object;
  readonly items?: object;
  readonly anyOf?: readonly object[];
  readonly enum?: readonly unknown[];
  /** Marks a string that is used exactly as written, without normalization. */
  readonly holds?: 'name' | 'path';
}

const NUMBER = /^\s*[+-]?\d+(\.\d+)?\s*$/;

/**
 * Normalizes a value to the spelling of the schema: `Node_ID` to node-id, "Fast Write" to
 * fast-write, "3" to 3. Ambiguous values are left for the schema to reject. Unknown and repeated
 * keys, and names with invisible or misleading characters, are reported as errors.
 */
function normalizeValue(value: unknown, schema: SchemaNode, location: ValueLocation): unknown {
  if (Array.isArray(value)) {
    const { items } = schema;
    if (items === undefined) return value;
    return value.map((each, index) => normalizeValue(each, items, childLocation(location, index)));
  }
  if (typeof value === 'string') return normalizeString(value, schema, location);
  // The number is validated as a string, so that the error for `ttl = 30` says that the unit is
  // missing.
  if (typeof value === 'number' && schema.type === 'string') return String(value);
  if (typeof value !== 'object' || value === null) return value;
  if (schema.anyOf !== undefined) {
    const table = schema.anyOf.find((each: SchemaNode) => each.type === 'object');
    return table === undefined ? value : normalizeValue(value, table, location);
  }
  if (schema.properties !== undefined) return normalizeTable(value, schema.properties, location);
  const [each] = Object.values(schema.patternProperties ?? {});
  if (each === undefined) return value;
  const entries = Object.entries(value).map(([name, inner]) => {
    const own = childLocation(location, name);
    const from = `${name} in ${location.at(...own.path)}`;
    return [parseName({ value: name, from }), normalizeValue(inner, each, own)];
  });
  return Object.fromEntries(entries);
}

function normalizeTable(value: object, properties: object, location: ValueLocation): object {
  const normalized = new Map<string, unknown>();
  const known = Object.entries(properties);
  for (const [key, inner] of Object.entries(value)) {
    const own = childLocation(location, key);
    const [name, schema] = known.find(([each]) => isSameKey(each, key)) ?? [];
    if (name === undefined) {
      location.faults.push(unknownKey(key, inner, { known: Object.keys(properties), ...own }));
    } else if (normalized.has(name)) {
      const why = `${location.at(...own.path)}: ${name} is given twice, once as ${key}`;
      location.faults.push(badOption(why, 'Keep one of the two.'));
    } else {
      normalized.set(name, inner);
      try {
        normalized.set(name, normalizeValue(inner, schema, own));
      } catch (error) {
        location.faults.push(...unwrapErrors(error));
      }
    }
  }
  return Object.fromEntries(normalized);
}

function normalizeString(value: string, schema: SchemaNode, { path, at }: ValueLocation): unknown {
  const setting = { value, from: `${path.at(-1)} in ${at(...path)}` };
  if (schema.holds === 'name') return parseName(setting);
  if (schema.holds === 'path') return parsePath(setting);
  const forms: readonly SchemaNode[] = schema.anyOf ?? [schema];
  if (forms.some(({ type }) => type === 'string')) return value;
  for (const form of forms) {
    const choice = form.enum?.find((each) => isSameKey(String(each), value));
    if (choice !== undefined) return choice;
    if (form.type !== 'object' && NUMBER.test(value)) return Number(value);
  }
  return value;
}

interface UnknownKey extends ValueLocation {
  readonly known: readonly string[];
}

function unknownKey(key: string, value: unknown, { path, at, known }: UnknownKey): KvorumError {
  const why = `unknown key "${formatPath(path)}" in ${at(...path)}`;
  const setting = NODE_SETTINGS.find((name) => isSameKey(name, key));
  if (setting !== undefined) {
    const fix = `${setting} is a setting of the node: write it above the first [[table]].`;
    return badOption(why, fix);
  }
  const lists = ['keyspaces', 'members'] as const;
  const list = lists.find((each) => {
    return Object.keys(ConfigSchema.properties[each].items.properties).includes(key);
  });
  // `name` and `listen` are member keys, but at the top level they are probably meant for this
  // node.
  if (list !== undefined && suggestSetting(key) === undefined) {
    return badOption(why, `${key} is a key of ${list}: write it below a line [[${list}]].`);
  }
  if (path.length > 1) return badOption(why, didYouMean(key, known));
  const advice = adviseOnRedisSetting(key);
  if (advice !== undefined) return badOption(why, advice);
  const meant = suggestSetting(key) ?? nearestName(key, known);
  if (meant !== undefined) return badOption(why, `Did you mean ${meant}?`);
  if (typeof value !== 'object') return badOption(why, 'kvorum start --help lists all settings.');
  const fix = `Node settings belong above all tables: remove the line [${key}].`;
  return badOption(why, fix);
}

function childLocation({ path, ...file }: ValueLocation, key: string | number): ValueLocation {
  return { path: [...path, key], ...file };
}

const QUOTES = /[\u2018-\u201F\u00AB\u00BB\u2039\u203A\u2032\u2033\u0060\u00B4\uFF02\uFF07]/;
/** Matches an unquoted value, `listen = 127.0.0.1:7001`, with or without a comment. */
const BARE_VALUE = /^\s*([\w-]+)\s*=\s*([^"'#[{\s][^"'#]*?)\s*(?:#.*)?$/;
/** Matches a setting without "=": `key: value` as in YAML, or `key value` as in redis.conf. */
const NO_EQUALS = /^\s*([a-z][\w-]*)(?:\s*:\s*|\s+(?![\s=]))(.*?)\s*$/i;

/**
 * Converts a TOML parser error into a BAD_OPTION that requires no knowledge of TOML: it names the
 * line, the problem and the corrected line.
 */
function tomlError(path: string, text: string, error: unknown) {
  const [parserMessage = ''] = messageOf(error).split('\n');
  const { line = 0, column = 0 } = error as { readonly line?: number; readonly column?: number };
  const content = text.split('\n')[line - 1] ?? '';
  const { why = parserMessage, fix } = diagnoseLine(content, column - 1, parserMessage);
  // The parser's error is no cause, because it quotes the lines around the fault.
  return badOption(`${path} is not TOML, line ${line}: ${why}`, fix);
}

interface Cause {
  /** Description of the problem; undefined if only the parser's message is known. */
  readonly why?: string;
  readonly fix: string;
}

function diagnoseLine(line: string, index: number, parserMessage: string): Cause {
  if (/^\s*```/.test(line)) {
    const fix = 'Remove the line: it was copied from a Markdown page.';
    return { why: 'a Markdown code fence', fix };
  }
  const character = String.fromCodePoint(line.codePointAt(index) ?? 0);
  if (QUOTES.test(character)) {
    const fix = 'Write straight quotes: "…". Word processors and chats replace them.';
    return { why: `column ${index + 1} has ${characterName(character)} for a quote`, fix };
  }
  if (character > '~') {
    const why = `column ${index + 1} has ${characterName(character)}`;
    return { why, fix: 'Retype that part with ordinary spaces and straight quotes.' };
  }
  if (/redefin/.test(parserMessage)) {
    const fix =
      'Keep only one definition. Each member and each keyspace begins with [[…]], in double ' +
      'brackets.';
    return { why: 'it is defined twice', fix };
  }
  if (/control characters/.test(parserMessage)) {
    return { why: 'a quote is not closed', fix: 'Close the string with the same kind of quote.' };
  }
  if (/escape/.test(parserMessage)) {
    return {
      why: 'a backslash in "…"',
      fix: "Put paths with backslashes in single quotes: 'C:\\data'.",
    };
  }
  if (/^\s*(;|\/\/)/.test(line)) {
    return { why: 'comments must begin with #', fix: 'Write # before it.' };
  }
  if (/^\s*\{/.test(line)) {
    const fix = 'Write one setting per line, without braces: node-id = "n1"';
    return { why: 'it looks like JSON', fix };
  }
  if (/,\s*$/.test(line) && /end-of-line/.test(parserMessage)) {
    return { why: 'a comma ends the line', fix: 'Remove the comma.' };
  }
  const [, key, value = ''] = BARE_VALUE.exec(line) ?? [];
  if (key !== undefined) return { why: 'strings must be quoted', fix: suggestLine(key, value) };
  const [, name, after = ''] = NO_EQUALS.exec(line) ?? [];
  if (name !== undefined) {
    return { why: 'name and value must be separated by "="', fix: suggestLine(name, after) };
  }
  return { fix: 'Correct the line: strings need quotes, and tables [[double brackets]].' };
}

/**
 * Returns the corrected line. Only the line of a known key is repeated, because another line may be
 * `requirepass` from a redis.conf, or come from a file with secrets. A URL may have a token.
 */
function suggestLine(key: string, value: string): string {
  const { keyspaces, members } = ConfigSchema.properties;
  const tables = [ConfigSchema, keyspaces.items, members.items];
  const known = tables.flatMap(({ properties }) => Object.keys(properties));
  if (!known.some((each) => isSameKey(each, key))) return 'Write each setting as: name = "value"';
  const isShown = value !== '' && !value.includes('://');
  return `Write ${key} = ${isShown ? formatTomlValue(value) : '"…"'}`;
}

/** Formats a value as TOML, adding quotes if needed. */
function formatTomlValue(value: string): string {
  if (/^(true|false)$/i.test(value)) return value.toLowerCase();
  return /^["'[{]|^[+-]?\d+(\.\d+)?$/.test(value) ? value : `"${value}"`;
}
