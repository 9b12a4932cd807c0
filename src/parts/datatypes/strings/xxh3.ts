// XXH3 with 64 bits, the seed 0 and the default secret: the hash that DIGEST returns, and that
// clients compute themselves for IFDEQ and IFDNE. The specification of xxHash defines one formula
// for each of the lengths 0, up to 3, 8, 16, 128 and 240 bytes, and a loop for longer inputs.

import { viewOf } from '../../../base/bytes.ts';

const SECRET = Buffer.from(
  'b8fe6c3923a44bbe7c01812cf721ad1cded46de9839097db7240a4a4b7b3671f' +
    'cb79e64eccc0e578825ad07dccff7221b8084674f743248ee03590e6813a264c' +
    '3c2852bb91c300cb88d0658b1b532ea371644897a20df94e3819ef46a9deacd8' +
    'a8fa763fe39c343ff9dcbbc7c70b4f1d8a51e04bcdb45931c89f7ec9d9787364' +
    'eac5ac8334d3ebc3c581a0fffa1363eb170ddd51b7f0da49d316552629d4689e' +
    '2b16be587d47a1fc8ff8b8d17ad031ce45cb3a8f95160428afd7fbcabb4b407e',
  'hex',
);
const SECRET_VIEW = viewOf(SECRET);
const PRIME32_1 = 0x9e3779b1n;
const PRIME32_2 = 0x85ebca77n;
const PRIME32_3 = 0xc2b2ae3dn;
const PRIME64_1 = 0x9e3779b185ebca87n;
const PRIME64_2 = 0xc2b2ae3d27d4eb4fn;
const PRIME64_3 = 0x165667b19e3779f9n;
const PRIME64_4 = 0x85ebca77c2b2ae63n;
const PRIME64_5 = 0x27d4eb2f165667c5n;
const PRIME_MX1 = 0x165667919e3779f9n;
const PRIME_MX2 = 0x9fb21c651e98df25n;
const STRIPE_BYTES = 64;
const STRIPES_PER_BLOCK = 16;
const LANES = 8;

export function xxh3(input: Buffer): bigint {
  const { length } = input;
  if (length === 0) return avalanche64(secretAt(56) ^ secretAt(64));
  if (length <= 3) return hashUpTo3(input);
  if (length <= 8) return hashUpTo8(input);
  if (length <= 16) return hashUpTo16(input);
  const start = BigInt(length) * PRIME64_1;
  if (length <= 128) return avalanche(start + sumUpTo128(input));
  return avalanche(length <= 240 ? sumUpTo240(input, start) : start + sumOfStripes(input));
}

function hashUpTo3(input: Buffer): bigint {
  const { length } = input;
  const word = input[length - 1]! | (length << 8) | (input[0]! << 16) | (input[length >> 1]! << 24);
  return avalanche64(BigInt((word ^ SECRET.readInt32LE(0) ^ SECRET.readInt32LE(4)) >>> 0));
}

function hashUpTo8(input: Buffer): bigint {
  const { length } = input;
  const word = (BigInt(input.readUInt32LE(0)) << 32n) | BigInt(input.readUInt32LE(length - 4));
  let hash = word ^ secretAt(8) ^ secretAt(16);
  hash = wrap((hash ^ rotateLeft(hash, 49n) ^ rotateLeft(hash, 24n)) * PRIME_MX2);
  hash = wrap((hash ^ ((hash >> 35n) + BigInt(length))) * PRIME_MX2);
  return hash ^ (hash >> 28n);
}

function hashUpTo16(input: Buffer): bigint {
  const low = input.readBigUInt64LE(0) ^ secretAt(24) ^ secretAt(32);
  const high = input.readBigUInt64LE(input.length - 8) ^ secretAt(40) ^ secretAt(48);
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(low);
  return avalanche(BigInt(input.length) + bytes.readBigUInt64LE() + high + fold(low, high));
}

function sumUpTo128(input: Buffer): bigint {
  let sum = 0n;
  for (let at = 0; 2 * at < input.length; at += 16) {
    sum += mix(input, at, 2 * at) + mix(input, input.length - 16 - at, 2 * at + 16);
  }
  return sum;
}

function sumUpTo240(input: Buffer, start: bigint): bigint {
  let sum = start;
  for (let at = 0; at < 128; at += 16) sum += mix(input, at, at);
  sum = avalanche(sum);
  for (let at = 128; at + 16 <= input.length; at += 16) sum += mix(input, at, at - 125);
  return sum + mix(input, input.length - 16, 119);
}

function sumOfStripes(input: Buffer): bigint {
  const view = viewOf(input);
  const lanes = BigUint64Array.of(
    PRIME32_3,
    PRIME64_1,
    PRIME64_2,
    PRIME64_3,
    PRIME64_4,
    PRIME32_2,
    PRIME64_5,
    PRIME32_1,
  );
  // The last stripe ends with the input, and so may overlap the stripe before it.
  for (let stripe = 0; (stripe + 1) * STRIPE_BYTES < input.length; stripe++) {
    const inBlock = stripe % STRIPES_PER_BLOCK;
    accumulate(lanes, view, stripe * STRIPE_BYTES, 8 * inBlock);
    if (inBlock === STRIPES_PER_BLOCK - 1) scramble(lanes);
  }
  accumulate(lanes, view, input.length - STRIPE_BYTES, SECRET.length - STRIPE_BYTES - 7);
  let sum = 0n;
  for (let lane = 0; lane < LANES; lane += 2) {
    sum += fold(lanes[lane]! ^ secretAt(11 + 8 * lane), lanes[lane + 1]! ^ secretAt(19 + 8 * lane));
  }
  return sum;
}

/** No intermediate result here exceeds 64 bits, so that V8 can keep them all in registers. */
function accumulate(lanes: BigUint64Array, input: DataView, at: number, secretFrom: number): void {
  for (let lane = 0; lane < LANES; lane++) {
    const word = input.getBigUint64(at + 8 * lane, true);
    const keyed = BigInt.asUintN(64, word ^ SECRET_VIEW.getBigUint64(secretFrom + 8 * lane, true));
    const product = BigInt.asUintN(64, BigInt.asUintN(32, keyed) * (keyed >> 32n));
    lanes[lane ^ 1] = BigInt.asUintN(64, lanes[lane ^ 1]! + word);
    lanes[lane] = BigInt.asUintN(64, lanes[lane]! + product);
  }
}

function scramble(lanes: BigUint64Array): void {
  for (let lane = 0; lane < LANES; lane++) {
    const secret = SECRET_VIEW.getBigUint64(SECRET.length - STRIPE_BYTES + 8 * lane, true);
    lanes[lane] = BigInt.asUintN(64, (lanes[lane]! ^ (lanes[lane]! >> 47n) ^ secret) * PRIME32_1);
  }
}

/** Combines 16 bytes of the input with 16 bytes of the secret. */
function mix(input: Buffer, at: number, secretFrom: number): bigint {
  const low = input.readBigUInt64LE(at) ^ secretAt(secretFrom);
  return fold(low, input.readBigUInt64LE(at + 8) ^ secretAt(secretFrom + 8));
}

/** Returns the XOR of the two halves of a product. */
function fold(a: bigint, b: bigint): bigint {
  const product = a * b;
  return wrap(product) ^ (product >> 64n);
}

function avalanche(sum: bigint): bigint {
  const hash = wrap((wrap(sum) ^ (wrap(sum) >> 37n)) * PRIME_MX1);
  return hash ^ (hash >> 32n);
}

/** The final step of XXH64, which XXH3 uses for the shortest inputs. */
function avalanche64(word: bigint): bigint {
  let hash = wrap((word ^ (word >> 33n)) * PRIME64_2);
  hash = wrap((hash ^ (hash >> 29n)) * PRIME64_3);
  return hash ^ (hash >> 32n);
}

function rotateLeft(word: bigint, bits: bigint): bigint {
  return wrap(word << bits) | (word >> (64n - bits));
}

function wrap(number: bigint): bigint {
  return BigInt.asUintN(64, number);
}

function secretAt(at: number): bigint {
  return SECRET_VIEW.getBigUint64(at, true);
}
