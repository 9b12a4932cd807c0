// The paths and indexes that JSON commands take, and the errors about them. A JSONPath gets a reply
// for each of its matches. A legacy path gets a single reply, or an error if it has no match.

import { integer64 } from '../../../base/integer64.ts';
import type { JsonDocument } from '../../../parts/datatypes/json/document.ts';
import { decodeText } from '../../../parts/datatypes/json/parser.ts';
import {
  type JsonPath,
  PathSyntaxError,
  parsePath,
} from '../../../parts/datatypes/json/path-parser.ts';
import type { Match } from '../../../parts/datatypes/json/path-select.ts';
import {
  isContainer,
  type Json,
  JsonError,
  sizeOf,
  typeNameOf,
} from '../../../parts/datatypes/json/value.ts';
import { type MaybeSteps, type Steps, stepsOf } from '../../../parts/datatypes/steps.ts';
import type { Call } from '../call.ts';

/** Returns the text of a path, which by default is the legacy root. */
export function pathTextOf(word: Buffer | undefined): string {
  return word === undefined ? '.' : decodeText(word);
}

export function isRootPath(text: string): boolean {
  return text === '$' || text === '.';
}

/** Returns undefined for a text that is no path. A path beyond a limit is still an error. */
export function parsePathIfValid(text: string): JsonPath | undefined {
  try {
    return parsePath(text);
  } catch (error) {
    if (error instanceof PathSyntaxError) return undefined;
    throw error;
  }
}

export function* selectAll(document: JsonDocument, path: JsonPath): Steps<Json[]> {
  return (yield* document.select(path.segments)).map(({ value }) => value);
}

/** Converts the current value of each match. `convert` may pass once over its direct content. */
export function* mapMatches<Result>(
  document: JsonDocument,
  matches: readonly Match[],
  convert: (value: Json, match: Match) => MaybeSteps<Result>,
): Steps<Result[]> {
  const { budget } = document;
  const results: Result[] = [];
  for (const match of matches) {
    // A path may select a scalar twice, which the first call has then replaced.
    const value = isContainer(match.value) ? match.value : (document.get(match) as Json);
    if (typeof value === 'string') budget.chargeText(value);
    if (budget.spend(1 + (isContainer(value) ? sizeOf(value) : 0))) yield;
    results.push(yield* stepsOf(convert(value, match)));
  }
  return results;
}

/** `alternative` is another possible cause, such as `not an array`. */
export function failMissingPath(path: string, alternative?: string): never {
  const ending = alternative === undefined ? '' : ` or ${alternative}`;
  throw new JsonError(`ERR Path '${path}' does not exist${ending}`);
}

export function failPathType(expected: string, found: string): never {
  throw new JsonError(
    `WRONGTYPE wrong type of path value - expected ${expected} but found ${found}`,
  );
}

export function failValueType(expected: string, value: Json): never {
  return failPathType(expected, typeNameOf(value));
}

export function parseIndex(word: Buffer): number {
  const index = integer64(word);
  if (index === undefined) throw new JsonError("Couldn't parse as integer");
  return Number(index);
}

export function failArity({ command }: Call): never {
  throw new JsonError(`ERR wrong number of arguments for '${command.name}' command`);
}
