// Generates random string commands, with arguments that are often barely valid or barely invalid.

type PickOne = <Item>(items: readonly Item[]) => Item;

const KEYS = ['a', 'b', 'c', '{x}d', '{x}e', ''];
const INTEGERS = ['0', '1', '-1', '5', '-7', '3', '2', '8', '16', '-3', '30', '7', '12', '9', '20'];
const LIMITS = ['9223372036854775807', '-9223372036854775807', '9223372036854775808'];
const WRONG = ['abc', '', '1.5', ' 1', '01', '-0', '+1'];
const FLOATS = [
  ...['0.1', '1.5', '-3', '1e2', '3.0e-5', '1e20', '0.00000000000000001', '5.', '.5', '-0', '0x10'],
  ...['1.000000000000000005', '1e17', '99999999999999999999', '0x1p-3', '1234567890.123456789'],
  ...['abc', '', 'inf', '-inf', 'nan', '1e5000', '1e-5000', ' 1', '1 '],
];
const VALUES = [
  ...['', '1', '10', '-5', '3.5', 'foobar', 'ohmytext', 'mynewtext', 'aaaa', 'abcabcabcabc'],
  ...['\xff\x00\xf0', '\xff\xff\xff\xff', '\x00\x00', '12345678901234567890'],
];
const TYPES = ['u8', 'i8', 'i64', 'u63', 'u64', 'i16', 'u1', 'i1', 'u5', 'i5', 'i65', 'x8', 'u0'];
const OFFSETS = ['0', '1', '7', '8', '#0', '#1', '#3', '33', '-1', 'abc', '4294967296', '#', '100'];
const TIMES = ['100000', '1000000', '0', '-1', 'abc', '9223372036854775807'];
const MOMENTS = ['99999999999', '99999999998', '1'];
const CONDITIONS = ['NX', 'XX', 'GT', 'LT', 'FOO'];
const EXPIRIES = [
  ...[[], ['PERSIST'], ['EX', '100'], ['PX', '100000'], ['EX', '0'], ['EX', 'abc'], ['EX'], ['NX']],
  ...[
    ['PERSIST', 'EX', '10'],
    ['EX', '10', 'EX', '20'],
    ['EXAT', '1'],
    ['PXAT', '99999999999999'],
  ],
  ...[['KEEPTTL'], ['ex', '10', 'px', '10'], ['PERSIST', 'PERSIST'], ['PXAT', '-5']],
];

const SET_OPTIONS = [
  ...[[], [], ['GET'], ['NX'], ['XX'], ['NX', 'GET'], ['XX', 'EX', '100'], ['NX', 'XX'], ['FOO']],
  ...EXPIRIES,
];
const EXTRA = [[], [], [], [], [], [], [], [], [], ['extra']];
const UNKNOWN = ['GETT', 'INCRBYY', 'get set', ''];

/** Generates a command deterministically from `seed`. All its keys begin with `prefix`. */
export function generateCommand(seed: number, prefix = ''): readonly string[] {
  let state = seed | 1;
  const pick: PickOne = (items) => {
    // xorshift32
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    return items[(state >>> 0) % items.length] as (typeof items)[number];
  };
  for (let skipped = 0; skipped < 4; skipped++) pick(KEYS);
  const key = () => prefix + pick(KEYS);
  const sameSlotKey = (name: string) => `${prefix}{x}${name}`;
  const integer = () => pick([...INTEGERS, ...INTEGERS, ...LIMITS, ...WRONG]);
  const value = () => pick(VALUES);
  const maybe = (...words: string[]) => (pick([true, false, false]) ? words : []);
  // Redis 7.0 accepts a malformed range of bits if the key is missing, unlike the current servers.
  const bound = () => pick([...INTEGERS, ...LIMITS.slice(0, 2)]);
  const range = () => [bound(), bound(), ...maybe(pick(['BIT', 'BYTE', 'bit']))];
  const get = () => ['GET', pick(TYPES), pick(OFFSETS)];
  const write = () => [pick(['SET', 'INCRBY']), pick(TYPES), pick(OFFSETS), integer()];
  const overflow = () => ['OVERFLOW', pick(['WRAP', 'SAT', 'FAIL', 'sat', 'FOO'])];
  const fields = () => Array.from({ length: pick([1, 2, 3]) }, () => pick([get, write, overflow]));
  const generated = pick<() => readonly (string | readonly string[])[]>([
    () => [pick(['INCR', 'DECR']), key()],
    () => [pick(['INCRBY', 'DECRBY']), key(), integer()],
    () => ['INCRBYFLOAT', key(), pick(FLOATS)],
    () => ['APPEND', key(), value()],
    () => [pick(['GETRANGE', 'SUBSTR']), key(), integer(), integer()],
    () => ['SETRANGE', key(), pick([...INTEGERS, '2000', '536870912', 'abc']), value()],
    () => [pick(['SETEX', 'PSETEX']), key(), pick(TIMES), value()],
    () => [pick(['SETNX', 'GETSET', 'SET']), key(), value()],
    () => [pick(['GET', 'GETDEL', 'STRLEN', 'DEL', 'PERSIST']), key()],
    () => ['GETEX', key(), ...pick(EXPIRIES)],
    () => ['SETBIT', key(), pick([...INTEGERS, '4294967296', 'abc']), pick(['0', '1', '1', '2'])],
    () => ['GETBIT', key(), pick([...INTEGERS, '4294967295', '4294967296', 'abc'])],
    () => ['BITCOUNT', key(), ...maybe(...range())],
    () => ['BITPOS', key(), pick(['0', '1', '2', 'abc']), ...maybe(bound()), ...maybe(bound())],
    () => ['BITPOS', key(), pick(['0', '1']), ...range()],
    () => ['BITOP', pick(['AND', 'OR', 'XOR', 'NOT', 'FOO']), key(), key(), ...maybe(key(), key())],
    () => ['BITFIELD', key(), fields().flatMap((field) => field())],
    () => ['BITFIELD_RO', key(), get(), maybe(...get()), maybe(...write())],
    () => ['LCS', key(), key(), maybe('LEN'), maybe('MINMATCHLEN', integer())],
    () => ['LCS', key(), key(), maybe('IDX'), maybe('WITHMATCHLEN'), maybe('MINMATCHLEN', '2')],
    () => ['SET', key(), value(), ...pick(SET_OPTIONS), ...pick(SET_OPTIONS)],
    () => [pick(['MGET', 'EXISTS', 'TOUCH', 'UNLINK', 'DEL']), key(), maybe(key()), maybe(key())],
    () => ['MSET', key(), value(), maybe(key(), value()), maybe(key())],
    () => [
      'MSETNX',
      sameSlotKey('d'),
      value(),
      maybe(sameSlotKey('e'), value()),
      maybe(sameSlotKey('e')),
    ],
    () => [pick(['RENAME', 'RENAMENX']), key(), key()],
    () => ['COPY', key(), key(), maybe('REPLACE'), maybe(pick(['FOO', 'DB']))],
    () => [pick(['TYPE', 'GET', 'INCR']), maybe(key()), maybe(key())],
    () => [pick(UNKNOWN), key(), pick(EXTRA)],
    () => ['EXPIREAT', key(), pick(MOMENTS), maybe(pick(CONDITIONS)), maybe(pick(CONDITIONS))],
  ])();
  return generated.flat();
}
