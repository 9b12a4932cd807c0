// Exact sums of decimal numbers. Unlike sums of floats, they do not depend on the order of their
// terms. A number is a text without an exponent and without needless zeros, as INCRBYFLOAT writes.

const DECIMAL = /^(0|-?(0\.\d*[1-9]|[1-9]\d*(\.\d*[1-9])?))$/;
const FLOAT = /^([+-]?)(\d*)(?:\.(\d*))?(?:[eE]([+-]?\d{1,4}))?$/;
/** Redis parses no longer text as a float. */
const FLOAT_LENGTH_MAX = 5 * 1024;
/** The sum of two integers with this many characters is a safe integer. */
const SHORT_LENGTH_MAX = 15;

/** The number `units` / 10^`scale`. */
interface Scaled {
  readonly units: bigint;
  readonly scale: number;
}

export function isDecimal(text: string): boolean {
  return DECIMAL.test(text);
}

/** Converts a float such as `+1.50e2`. Returns undefined for other texts, including infinities. */
export function toDecimal(text: string): string | undefined {
  if (text.length > FLOAT_LENGTH_MAX) return undefined;
  if (isDecimal(text)) return text;
  const [, sign = '', whole = '', fraction = '', exponent = '0'] = FLOAT.exec(text) ?? [];
  if (whole === '' && fraction === '') return undefined;
  const digits = { units: BigInt(sign + whole + fraction), scale: fraction.length - +exponent };
  const scale = Math.max(0, digits.scale);
  return format({ units: unitsAt(digits, scale), scale });
}

export function addDecimals(a: string, b: string): string {
  if (isShortInteger(a) && isShortInteger(b)) return String(Number(a) + Number(b));
  const first = parse(a);
  const second = parse(b);
  const scale = Math.max(first.scale, second.scale);
  return format({ units: unitsAt(first, scale) + unitsAt(second, scale), scale });
}

export function subtractDecimals(a: string, b: string): string {
  if (b === '0') return a;
  return addDecimals(a, b.startsWith('-') ? b.slice(1) : `-${b}`);
}

function isShortInteger(decimal: string): boolean {
  return decimal.length <= SHORT_LENGTH_MAX && !decimal.includes('.');
}

function parse(decimal: string): Scaled {
  const [whole = '', fraction = ''] = decimal.split('.');
  return { units: BigInt(whole + fraction), scale: fraction.length };
}

function unitsAt({ units, scale }: Scaled, wanted: number): bigint {
  return units * 10n ** BigInt(wanted - scale);
}

function format({ units, scale }: Scaled): string {
  const digits = String(units < 0n ? -units : units).padStart(scale + 1, '0');
  const point = digits.length - scale;
  let end = digits.length;
  while (end > point && digits[end - 1] === '0') end -= 1;
  const fraction = end === point ? '' : `.${digits.slice(point, end)}`;
  return `${units < 0n ? '-' : ''}${digits.slice(0, point)}${fraction}`;
}
