// The decimal digits that Redis prints for a double, by the Grisu2 algorithm (Florian Loitsch,
// "Printing Floating-Point Numbers Quickly and Accurately with Integers", 2010).
//
// Grisu2 scales the interval of reals that round to the double by a 64-bit power of ten, narrows it
// by the possible error, and takes the shortest decimal in it. The digits always identify the
// double, but a few doubles in a thousand differ from JavaScript: 1e23 is 9.999999999999999e22.

export interface DecimalDigits {
  readonly digits: string;
  /** The power of ten of the first digit. */
  readonly exponent: number;
}

/** The number `significand * 2^binary`, which is `10^decimal` rounded to 64 bits. */
interface PowerOfTen {
  readonly decimal: number;
  readonly significand: bigint;
  readonly binary: number;
}

/** Redis scales by every eighth power of ten from this power on. */
const FIRST_POWER = -348;
const POWER_STEP = 8;
const POWER_COUNT = 87;
/** A scaled number has 64 bits, of which this many follow the binary point. */
const FRACTION_BITS = { min: 32, max: 60 } as const;
const HIDDEN_BIT = 2n ** 52n;
const HALF_OF_64_BITS = 2n ** 63n;
/** The powers of ten that a double holds exactly. */
const TENS = Array.from({ length: 23 }, (_, power) => 10n ** BigInt(power));
const EXACT_TENS = TENS.map(Number);
const SPLITTER = 2 ** 27 + 1;

const powers: PowerOfTen[] = [];
const bits = new DataView(new ArrayBuffer(8));

/** `value` must be positive and finite. */
export function decimalDigitsOf(value: number): DecimalDigits {
  const text = value.toExponential();
  const end = text.indexOf('e');
  const digits = text[0] + text.slice(2, end);
  const exponent = Number(text.slice(end + 1));
  const isSame = isClearlyClosest(value, digits.length - 1 - exponent);
  return isSame ? { digits, exponent } : runGrisu2(value);
}

/**
 * Whether `value`, rounded to this many decimal places, is far from both a tie and the ends of its
 * interval. Then Grisu2, which takes five times as long, finds the same digits as JavaScript.
 */
function isClearlyClosest(value: number, places: number): boolean {
  const factor = EXACT_TENS[places];
  if (factor === undefined) return false;
  const product = value * factor;
  const fraction = (product % 1) + roundingErrorOfProduct(value, factor);
  const distance = Math.abs(fraction - Math.round(fraction));
  // The inner difference is rounded to the preceding double.
  const gap = value - (value - value * 2 ** -53);
  return distance < 0.45 && distance < 0.49 * gap * factor;
}

/** Returns the exact product minus `a * b`, by splitting both into halves (Dekker, 1971). */
function roundingErrorOfProduct(a: number, b: number): number {
  const highHalf = (number: number) => SPLITTER * number - (SPLITTER * number - number);
  const aHigh = highHalf(a);
  const bHigh = highHalf(b);
  const aLow = a - aHigh;
  const bLow = b - bHigh;
  return aHigh * bHigh - a * b + aHigh * bLow + aLow * bHigh + aLow * bLow;
}

function runGrisu2(value: number): DecimalDigits {
  bits.setFloat64(0, value);
  const biased = bits.getUint16(0) >>> 4;
  const stored = bits.getBigUint64(0) & (HIDDEN_BIT - 1n);
  const significand = biased === 0 ? stored : stored | HIDDEN_BIT;
  const shift = biased === 0 ? 64 - stored.toString(2).length : 11;
  const binary = Math.max(biased, 1) - 1_075 - shift;
  const power = choosePower(binary);
  const scale = (number: bigint) => (number * power.significand + HALF_OF_64_BITS) >> 64n;
  const normalized = significand << BigInt(shift);
  const halfGap = 1n << BigInt(shift - 1);
  // The double before a power of two is half as far away as the double after it.
  const halfGapBelow = significand === HIDDEN_BIT ? halfGap >> 1n : halfGap;
  const upper = scale(normalized + halfGap) - 1n;
  const width = upper - scale(normalized - halfGapBelow) - 1n;
  const fractionBits = -(binary + power.binary + 64);

  // With this many decimal places the interval certainly contains a number. A binary search then
  // removes as many places as possible.
  const places = Math.max(0, Math.ceil(fractionBits * Math.log10(2) - Math.log10(Number(width))));
  const factor = TENS[places] as bigint;
  const top = upper * factor;
  const room = width * factor;
  let unit = 1n << BigInt(fractionBits);
  let last = -places;
  // The lower end belongs to the interval only for a number without decimal places.
  const restMax = upper % unit <= width ? room : room - 1n;
  for (const step of [16, 8, 4, 2, 1]) {
    const larger = unit * (TENS[step] as bigint);
    if (top % larger > restMax) continue;
    unit = larger;
    last += step;
  }
  // Of the multiples of `unit` in the interval, take the multiple that is closest to the value.
  const distance = (upper - scale(normalized)) * factor;
  let count = top / unit;
  for (let rest = top % unit; rest + unit <= room && 2n * (distance - rest) > unit; rest += unit) {
    count--;
  }
  const digits = String(count);
  return { digits, exponent: last + digits.length - 1 - power.decimal };
}

/** Chooses the power of ten for a number with this binary exponent. Often two powers would fit. */
function choosePower(binary: number): PowerOfTen {
  const estimate = Math.trunc(-(binary + POWER_COUNT) * Math.log10(2));
  for (let index = Math.trunc((estimate - FIRST_POWER) / POWER_STEP); ;) {
    const power = powers[index] ?? computePower(FIRST_POWER + index * POWER_STEP);
    powers[index] = power;
    const fractionBits = -(binary + power.binary + 64);
    if (fractionBits > FRACTION_BITS.max) index++;
    else if (fractionBits < FRACTION_BITS.min) index--;
    else return power;
  }
}

function computePower(decimal: number): PowerOfTen {
  const binary = Math.floor(decimal * Math.log2(10)) - 63;
  const product = (tens: number, twos: number) => {
    return (10n ** BigInt(Math.max(tens, 0))) << BigInt(Math.max(twos, 0));
  };
  const numerator = product(decimal, -binary);
  const denominator = product(-decimal, binary);
  return { decimal, significand: (2n * numerator + denominator) / (2n * denominator), binary };
}
