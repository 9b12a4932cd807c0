// The library `math` (section 5.6 of the manual). As in Redis, random numbers come from the 48-bit
// linear congruential generator that POSIX specifies for `lrand48`, so a seed gives the same
// sequence on every machine.

import { argumentError, checkInt32, checkNumber } from '../runtime/arguments.ts';
import { libraryError } from '../runtime/errors.ts';
import type { NativeBody } from '../runtime/functions.ts';
import { scaleByPowerOfTwo } from '../runtime/number-parse.ts';
import { power } from '../runtime/operations.ts';
import { state } from '../runtime/run-state.ts';
import { NO_VALUES, type Results, type Values } from '../runtime/values.ts';
import type { Members } from './library-table.ts';

const RADIANS_PER_DEGREE = Math.PI / 180;
const HALF = 2 ** 24;
/** The multiplier 0x5DEECE66D in two halves of 24 bits, so that products stay exact. */
const MULTIPLIER_HIGH = 0x5de;
const MULTIPLIER_LOW = 0xece66d;
const INCREMENT = 0xb;
const SEED_LOW_BITS = 0x330e;
const RANDOM_MAX = 2 ** 31 - 1;

function unary(apply: (x: number) => Results): NativeBody {
  return (args) => apply(checkNumber(args, 0));
}

/**
 * Wraps a math function of two arguments. If both arguments are invalid, it reports the second, as
 * redis-server does.
 */
function binary(apply: (x: number, y: number) => number): NativeBody {
  return (args) => {
    const y = checkNumber(args, 1);
    return apply(checkNumber(args, 0), y);
  };
}

const fmod = binary((x, y) => x % y);

export const MATH_FUNCTIONS: Members = {
  abs: (args) => Math.abs(checkNumber(args, 0)),
  acos: unary(Math.acos),
  asin: unary(Math.asin),
  atan: unary(Math.atan),
  atan2: binary(Math.atan2),
  ceil: (args) => Math.ceil(checkNumber(args, 0)),
  cos: unary(Math.cos),
  cosh: unary(Math.cosh),
  deg: unary((x) => x / RADIANS_PER_DEGREE),
  exp: unary(Math.exp),
  floor: (args) => Math.floor(checkNumber(args, 0)),
  fmod,
  frexp: unary(frexp),
  huge: Infinity,
  ldexp(args) {
    const exponent = checkInt32(args, 1);
    return scaleByPowerOfTwo(checkNumber(args, 0), exponent);
  },
  log: unary(Math.log),
  log10: unary(Math.log10),
  max(args) {
    let best = checkNumber(args, 0);
    for (let at = 1; at < args.length; at++) {
      const candidate = checkNumber(args, at);
      if (candidate > best) best = candidate;
    }
    return best;
  },
  min(args) {
    let best = checkNumber(args, 0);
    for (let at = 1; at < args.length; at++) {
      const candidate = checkNumber(args, at);
      if (candidate < best) best = candidate;
    }
    return best;
  },
  mod: fmod,
  modf: unary((x) => [Math.trunc(x), Math.abs(x) === Infinity ? 1 / x : x % 1]),
  pi: Math.PI,
  pow: binary(power),
  rad: unary((x) => x * RADIANS_PER_DEGREE),
  random,
  randomseed(args) {
    state.randomState = (checkInt32(args, 0) >>> 0) * 2 ** 16 + SEED_LOW_BITS;
    return NO_VALUES;
  },
  sin: unary(Math.sin),
  sinh: unary(Math.sinh),
  sqrt: unary(Math.sqrt),
  tan: unary(Math.tan),
  tanh: unary(Math.tanh),
};

function frexp(x: number): Results {
  if (x === 0 || !Number.isFinite(x)) return [x, 0];
  let exponent = Math.floor(Math.log2(Math.abs(x))) + 1;
  // The exponent needs a correction, because the logarithm may be rounded across a power of two.
  const estimate = Math.abs(scaleByPowerOfTwo(x, -exponent));
  if (estimate < 0.5) exponent--;
  else if (estimate >= 1) exponent++;
  return [scaleByPowerOfTwo(x, -exponent), exponent];
}

/** Returns the next random number in [0, 1). */
function nextFraction(): number {
  const low = state.randomState % HALF;
  const high = Math.floor(state.randomState / HALF);
  const middle = (high * MULTIPLIER_LOW + low * MULTIPLIER_HIGH) % HALF;
  state.randomState = (middle * HALF + low * MULTIPLIER_LOW + INCREMENT) % (HALF * HALF);
  return (Math.floor(state.randomState / 2 ** 17) % RANDOM_MAX) / RANDOM_MAX;
}

function random(args: Values): Results {
  const fraction = nextFraction();
  if (args.length === 0) return fraction;
  if (args.length > 2) throw libraryError('wrong number of arguments');
  const lower = args.length === 2 ? checkInt32(args, 0) : 1;
  const upper = checkInt32(args, args.length - 1);
  if (lower > upper) throw argumentError(args.length - 1, 'interval is empty');
  return Math.floor(fraction * (upper - lower + 1)) + lower;
}
