// `string.format`: the conversions of `printf` in C, and `%q`.

import { argumentError, checkInt64, checkNumber, checkString } from '../runtime/arguments.ts';
import { libraryError } from '../runtime/errors.ts';
import { spend } from '../runtime/meter.ts';
import { type FloatFormat, formatFloat } from '../runtime/number-format.ts';
import { toUint64 } from '../runtime/number-parse.ts';
import { StringBuilder, truncateAtNul } from '../runtime/strings.ts';
import type { Values } from '../runtime/values.ts';

interface Directive {
  readonly flags: string;
  readonly width: number;
  readonly precision: number | undefined;
  readonly conversion: string;
}

const DIRECTIVE = /([-+ #0]{0,6})(\d{0,2})(?:\.(\d{0,2}))?(.?)/sy;
const FLAGS_MAX = 5;
/** Without a precision, a string of this length is copied whole, including zero bytes. */
const UNFORMATTED_LENGTH_MIN = 100;
const QUOTED = new Map([
  ['"', '\\"'],
  ['\\', '\\\\'],
  ['\n', '\\\n'],
  ['\r', '\\r'],
  ['\0', '\\000'],
]);
const NEEDS_QUOTING = /["\\\n\r\0]/g;

export function format(args: Values): string {
  const template = checkString(args, 0);
  const result = new StringBuilder();
  let from = 0;
  let argument = 0;
  for (let at = template.indexOf('%'); at >= 0; at = template.indexOf('%', from)) {
    if (at > from) result.add(template.slice(from, at));
    if (template[at + 1] === '%') {
      result.add('%');
      from = at + 2;
      continue;
    }
    if (++argument >= args.length) throw argumentError(argument, 'no value');
    DIRECTIVE.lastIndex = at + 1;
    const directive = parseDirective(DIRECTIVE.exec(template) as string[]);
    from = DIRECTIVE.lastIndex;
    spend(150);
    if (directive.conversion === 'q') addQuoted(checkString(args, argument), result);
    else result.add(convert(directive, args, argument));
  }
  result.add(template.slice(from));
  return result.finish();
}

function parseDirective(parts: readonly string[]): Directive {
  const [, flags = '', width = '', precision, conversion = ''] = parts;
  if (flags.length > FLAGS_MAX) throw libraryError('invalid format (repeated flags)');
  if (conversion >= '0' && conversion <= '9') {
    throw libraryError('invalid format (width or precision too long)');
  }
  const digits = precision === undefined ? undefined : Number(precision);
  return { flags, width: Number(width), precision: digits, conversion };
}

function convert(directive: Directive, args: Values, at: number): string {
  const { conversion, precision } = directive;
  switch (conversion) {
    case 'd':
    case 'i': {
      const value = checkInt64(args, at);
      const magnitude = Math.abs(value);
      const digits = String(Number.isSafeInteger(value) ? magnitude : BigInt(magnitude));
      return padInteger(directive, signOf(directive, value < 0), digits);
    }
    case 'o':
    case 'u':
    case 'x':
    case 'X':
      return convertUnsigned(directive, toUint64(checkNumber(args, at)));
    case 'e':
    case 'E':
    case 'f':
    case 'g':
    case 'G':
      return convertFloat(directive, checkNumber(args, at));
    case 'c': {
      const value = checkNumber(args, at);
      const code = Math.abs(value) < 2 ** 31 ? value & 0xff : 0;
      return truncateAtNul(padWithSpaces(directive, String.fromCharCode(code)));
    }
    case 's': {
      const text = checkString(args, at);
      if (precision === undefined && text.length >= UNFORMATTED_LENGTH_MIN) return text;
      return padWithSpaces(directive, truncateAtNul(text.slice(0, precision)));
    }
    default:
      throw libraryError(`invalid option '%${truncateAtNul(conversion)}' to 'format'`);
  }
}

function convertUnsigned(directive: Directive, value: bigint): string {
  const { conversion, flags, precision } = directive;
  const isAlternate = flags.includes('#');
  if (conversion === 'u') return padInteger(directive, '', String(value));
  if (conversion === 'o') {
    const digits = value.toString(8);
    if (!isAlternate) return padInteger(directive, '', digits);
    const withZero = { ...directive, precision: precision === 0 ? 1 : precision };
    return padInteger(withZero, '', value === 0n ? digits : `0${digits}`);
  }
  const text = padInteger(directive, isAlternate && value !== 0n ? '0x' : '', value.toString(16));
  return conversion === 'X' ? text.toUpperCase() : text;
}

function convertFloat(directive: Directive, value: number): string {
  const { conversion, flags, precision = 6 } = directive;
  const style = conversion.toLowerCase() as FloatFormat['style'];
  const text = formatFloat(value, { style, precision, keepsPoint: flags.includes('#') });
  const isNegative = text.startsWith('-');
  const sign = signOf(directive, isNegative);
  const digits = isNegative ? text.slice(1) : text;
  const padded = Number.isFinite(value)
    ? padNumber(directive, sign, digits)
    : padWithSpaces(directive, sign + digits);
  return style === conversion ? padded : padded.toUpperCase();
}

function signOf({ flags }: Directive, isNegative: boolean): string {
  if (isNegative) return '-';
  if (flags.includes('+')) return '+';
  return flags.includes(' ') ? ' ' : '';
}

/**
 * Pads a formatted integer. A precision is the minimum number of digits, and turns the flag `0`
 * off.
 */
function padInteger(directive: Directive, prefix: string, digits: string): string {
  const { precision } = directive;
  if (precision === undefined) return padNumber(directive, prefix, digits);
  return padWithSpaces(directive, prefix + (digits === '0' ? '' : digits).padStart(precision, '0'));
}

function padNumber(directive: Directive, prefix: string, digits: string): string {
  const { flags, width } = directive;
  if (!flags.includes('0') || flags.includes('-')) return padWithSpaces(directive, prefix + digits);
  return prefix + digits.padStart(width - prefix.length, '0');
}

function padWithSpaces({ flags, width }: Directive, text: string): string {
  return flags.includes('-') ? text.padEnd(width) : text.padStart(width);
}

function addQuoted(text: string, result: StringBuilder): void {
  result.add('"');
  result.addEscaped(text, NEEDS_QUOTING, (character) => QUOTED.get(character) as string);
  result.add('"');
}
