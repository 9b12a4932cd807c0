// The functions of the library `string` that take a pattern: find, match, gmatch and gsub.

import {
  argumentError,
  checkInt32,
  checkInt64,
  checkString,
  optional,
} from '../runtime/arguments.ts';
import { call } from '../runtime/calls.ts';
import { libraryError } from '../runtime/errors.ts';
import { isFunction, NativeFunction } from '../runtime/functions.ts';
import { allocate, OBJECT_BYTES, spend } from '../runtime/meter.ts';
import { index, toText } from '../runtime/operations.ts';
import { StringBuilder, truncateAtNul } from '../runtime/strings.ts';
import { LuaTable } from '../runtime/table.ts';
import {
  firstResult,
  isTruthy,
  type LuaValue,
  NO_VALUES,
  type Results,
  typeName,
  type Values,
} from '../runtime/values.ts';
import { PatternMatcher } from './pattern-matcher.ts';

const SPECIAL_CHARACTER = /[$%(*+\-.?[^]/;
/** indexOf() cannot be interrupted, so it gets a short needle and a bounded part of the subject. */
const NEEDLE_PREFIX_LENGTH = 16;
const WINDOW_LENGTH = 64 * 1024;

/**
 * Converts a Lua string position to a 1-based position; a negative position counts from the end.
 * The result is at least 0.
 */
export function absolutePosition(position: number, length: number): number {
  return position < 0 ? Math.max(0, length + position + 1) : position;
}

function startIndex(args: Values, { length }: string): number {
  return Math.max(0, Math.min(length, absolutePosition(checkInt64(args, 2, 1), length) - 1));
}

function firstMatch(subject: string, pattern: string, from: number): PatternMatcher | undefined {
  const isAnchored = pattern.startsWith('^');
  const matcher = new PatternMatcher(subject, isAnchored ? pattern.slice(1) : pattern);
  return matcher.search(from, isAnchored ? from : subject.length) ? matcher : undefined;
}

function findPlain(subject: string, needle: string, from: number): number {
  const prefix = needle.slice(0, NEEDLE_PREFIX_LENGTH);
  for (let at = from; at + needle.length <= subject.length;) {
    const found = subject.slice(at, at + WINDOW_LENGTH + prefix.length).indexOf(prefix);
    const skipped = found < 0 ? Math.min(WINDOW_LENGTH, subject.length - at) : found;
    spend(40 + skipped + needle.length);
    if (found >= 0 && subject.startsWith(needle, at + found)) return at + found;
    at += skipped + 1;
  }
  return -1;
}

export function find(args: Values): Results {
  const subject = checkString(args, 0);
  const pattern = checkString(args, 1);
  const from = startIndex(args, subject);
  spend(pattern.length);
  if (isTruthy(optional(args, 3)) || !SPECIAL_CHARACTER.test(truncateAtNul(pattern))) {
    const found = findPlain(subject, pattern, from);
    return found < 0 ? undefined : [found + 1, found + pattern.length];
  }
  const matcher = firstMatch(subject, pattern, from);
  if (matcher === undefined) return undefined;
  return [matcher.start + 1, matcher.end, ...(matcher.captureCount > 0 ? matcher.captures() : [])];
}

export function match(args: Values): Results {
  const subject = checkString(args, 0);
  return firstMatch(subject, checkString(args, 1), startIndex(args, subject))?.captures();
}

export function gmatch(args: Values): Results {
  // The retained strings are read from this list on each call, because a heap traversal may replace
  // them with equal strings.
  const retained: [string, string] = [checkString(args, 0), checkString(args, 1)];
  let from = 0;
  allocate(2 * OBJECT_BYTES.function);
  return new NativeFunction(() => {
    const [subject, pattern] = retained;
    const matcher = new PatternMatcher(subject, pattern);
    if (!matcher.search(from, subject.length)) return NO_VALUES;
    from = Math.max(matcher.end, matcher.start + 1);
    return matcher.captures();
  }, retained);
}

export function gsub(args: Values): Results {
  const subject = checkString(args, 0);
  const pattern = checkString(args, 1);
  const countMax = checkInt32(args, 3, subject.length + 1);
  const replacement = toText(args[2]) ?? args[2];
  const isTemplate = typeof replacement === 'string';
  if (!isTemplate && !isFunction(replacement) && !(replacement instanceof LuaTable)) {
    throw argumentError(2, 'string/function/table expected');
  }
  const isAnchored = pattern.startsWith('^');
  const matcher = new PatternMatcher(subject, isAnchored ? pattern.slice(1) : pattern);
  const result = new StringBuilder();
  let copiedTo = 0;
  let count = 0;
  for (let from = 0; count < countMax && matcher.search(from, isAnchored ? 0 : subject.length);) {
    count++;
    result.add(subject.slice(copiedTo, matcher.start));
    if (isTemplate) expandTemplate(replacement, matcher, result);
    else result.add(computeReplacement(replacement, matcher));
    copiedTo = matcher.end;
    from = Math.max(matcher.end, matcher.start + 1);
  }
  if (count === 0) return [subject, 0];
  result.add(subject.slice(copiedTo));
  return [result.finish(), count];
}

function expandTemplate(template: string, matcher: PatternMatcher, result: StringBuilder): void {
  let from = 0;
  for (let at = template.indexOf('%'); at >= 0; at = template.indexOf('%', from)) {
    result.add(template.slice(from, at));
    // A percent sign at the very end stands for a zero byte in Lua 5.1.
    const escaped = template[at + 1] ?? '\0';
    if (escaped < '0' || escaped > '9') result.add(escaped);
    else if (escaped === '0') result.add(matcher.matchedText());
    else result.add(toText(matcher.capture(Number(escaped) - 1)) as string);
    from = at + 2;
  }
  result.add(template.slice(from));
}

function computeReplacement(source: LuaValue, matcher: PatternMatcher): string {
  const value = isFunction(source)
    ? firstResult(call(source, matcher.captures()))
    : index(source, matcher.capture(0));
  const text = isTruthy(value) ? toText(value) : matcher.matchedText();
  if (text === undefined) throw libraryError(`invalid replacement value (a ${typeName(value)})`);
  return text;
}
