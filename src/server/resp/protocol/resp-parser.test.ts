import { strict as assert } from 'node:assert';
import { describe, test } from 'node:test';
import * as fc from 'fast-check';
import { mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { ByteSpan } from '../../../base/bytes.ts';
import { splitInlineWords } from '../../../base/inline-words.ts';
import { CommandNameCache, RespParser } from './resp-parser.ts';

const LIMITS = {
  argumentsMax: 8,
  bulkBytesMax: 100,
  inlineBytesMax: 64,
  commandBytesMax: 150,
};

interface Transcript {
  readonly commands: readonly (readonly string[])[];
  readonly error?: string;
}

const HTTP = 'this is HTTP, and this port speaks the Redis protocol';
const TOO_MANY_WORDS =
  'ERR the command has 9 words, but the maximum is 8; send it in parts [VALUE_TOO_LARGE]';
const TOO_MANY_BYTES =
  'ERR the command is larger than 150 bytes; send it in parts [VALUE_TOO_LARGE]';
const NO_COMMANDS: Transcript['commands'] = [];

const TRANSCRIPTS: readonly (readonly [string, string, Transcript])[] = [
  ['one command', '*2\r\n$3\r\nGET\r\n$1\r\na\r\n', { commands: [['GET', 'a']] }],
  [
    'a pipeline with empty and binary words',
    '*1\r\n$4\r\nPING\r\n*3\r\n$3\r\nSET\r\n$0\r\n\r\n$4\r\n\r\n\0\xff\r\n',
    { commands: [['PING'], ['SET', '', '\r\n\0\xff']] },
  ],
  ['empty arrays are skipped', '*0\r\n*-1\r\n*-10\r\n*1\r\n$1\r\nx\r\n', { commands: [['x']] }],
  [
    'inline commands with quotes, both line endings, and empty lines',
    '\r\n\nPING\r\n  set k "a\\x41\\n\\q\\"" \'it\\\'s\\n\'\n',
    { commands: [['PING'], ['set', 'k', 'aA\nq"', "it's\\n"]] },
  ],
  [
    'an array after an inline command',
    'PING\r\n*1\r\n$4\r\nPING\r\n',
    { commands: [['PING'], ['PING']] },
  ],
  ['half a command', '*2\r\n$3\r\nGET\r\n$5\r\nhel', { commands: NO_COMMANDS }],
  ['half an inline command', 'PIN', { commands: NO_COMMANDS }],
  ...failing([
    ['*x\r\n', 'invalid multibulk length'],
    ['*\r\n', 'invalid multibulk length'],
    ['*01\r\n', 'invalid multibulk length'],
    ['*+1\r\n', 'invalid multibulk length'],
    ['*1\rx', 'invalid multibulk length'],
    ['*99999999999999999999\r\n', 'invalid multibulk length'],
    ['*1\r\n$-1\r\n', 'invalid bulk length'],
    ['*1\r\n$-0\r\n', 'invalid bulk length'],
    ['*1\r\n$blabla\r\n', 'invalid bulk length'],
    ['*1\r\n$3\r\nfoobar', 'invalid bulk length'],
    ['*1\r\n$536870913\r\n', 'invalid bulk length'],
    ['*1\r\n$2147483648\r\n', 'invalid bulk length'],
    [`*1\r\n$101\r\n${'v'.repeat(101)}xx`, 'invalid bulk length'],
    ['*9\r\n$1\r\na\r\n?1\r\n', "expected '$', got '?'"],
    ['*1\r\nfoo\r\n', "expected '$', got 'f'"],
    ['*1\r\n\x01\r\n', "expected '$', got '\\x01'"],
    [`*${'1'.repeat(65)}`, 'too big mbulk count string'],
    [`*1\r\n$${'1'.repeat(65)}`, 'too big bulk count string'],
    ['x'.repeat(65), 'too big inline request'],
    [`${'x'.repeat(65)}\r\n`, 'too big inline request'],
    ['1 2 3 4 5 6 7 8 9\r\n', 'too big inline request (at most 8 words)'],
    ['SET "x\r\n', 'unbalanced quotes in request'],
    ['SET """x""" y\r\n', 'unbalanced quotes in request'],
    ["SET 'x'y\r\n", 'unbalanced quotes in request'],
    ['POST / HTTP/1.1\r\n\r\nSET a b\r\n', HTTP],
    ['host: a\r\n\r\nSET a b\r\n', HTTP],
  ]),
  [
    'a command with too many words is rejected, and the next is parsed',
    `*9\r\n${'$1\r\na\r\n'.repeat(9)}*1\r\n$4\r\nPING\r\n`,
    { commands: [[TOO_MANY_WORDS], ['PING']] },
  ],
  [
    'a command with an oversized word is rejected, and the next is parsed',
    `*3\r\n$3\r\nSET\r\n$101\r\n${'*1\r\n'.repeat(25)}v\r\n$1\r\nx\r\n*1\r\n$4\r\nPING\r\n`,
    { commands: [[tooLongWord(101)], ['PING']] },
  ],
  [
    'a command with too many bytes is rejected, and the next is parsed',
    `*3\r\n$1\r\na\r\n$100\r\n${'b'.repeat(100)}\r\n$50\r\n${'c'.repeat(50)}\r\nPING\r\n`,
    { commands: [[TOO_MANY_BYTES], ['PING']] },
  ],
  [
    'an HTTP GET from a browser, up to its Host line',
    'GET / HTTP/1.1\r\nHost: a\r\n\r\nSET a b\r\n',
    { commands: [['GET', '/', 'HTTP/1.1']], error: `ERR Protocol error: ${HTTP}` },
  ],
  [
    'nothing is parsed after an error',
    'PING\r\n*1\r\nfoo\r\nPING\r\n',
    { commands: [['PING']], error: "ERR Protocol error: expected '$', got 'f'" },
  ],
];

function tooLongWord(bytes: number): string {
  const hint = `it has ${bytes} bytes; compress it, or split it over several keys`;
  return `ERR value is larger than 100 bytes (${hint}) [VALUE_TOO_LARGE]`;
}

function failing(rows: readonly (readonly [string, string])[]) {
  return rows.map(
    ([bytes, why]) =>
      [
        `${JSON.stringify(bytes)} fails`,
        bytes,
        { commands: NO_COMMANDS, error: `ERR Protocol error: ${why}` },
      ] as const,
  );
}

function parse(chunks: readonly Buffer[]): Transcript {
  const parser = new RespParser(LIMITS);
  const commands: Buffer[][] = [];
  for (const chunk of chunks) {
    parser.push(chunk);
    for (let words = parser.next(); words !== undefined; words = parser.next()) {
      commands.push(words.length > 0 ? words : [Buffer.from(parser.takeRefusal())]);
    }
  }
  // The words are read only at the end, to check that views stay valid while later chunks arrive.
  return {
    commands: commands.map((words) => words.map((word) => word.toString('latin1'))),
    ...(parser.error === undefined ? {} : { error: parser.error }),
  };
}

function everyByteAlone(bytes: Buffer): Buffer[] {
  return Array.from(bytes, (byte) => Buffer.from([byte]));
}

describe('RespParser', () => {
  for (const [name, text, expected] of TRANSCRIPTS) {
    test(`${name}, in any chunking`, () => {
      const bytes = Buffer.from(text, 'latin1');
      assert.deepEqual(parse([bytes]), expected, 'whole');
      assert.deepEqual(parse(everyByteAlone(bytes)), expected, 'byte by byte');
      for (let cut = 1; cut < bytes.length; cut++) {
        const chunks = [bytes.subarray(0, cut), bytes.subarray(cut)];
        assert.deepEqual(parse(chunks), expected, `cut at ${cut}`);
      }
    });
  }

  test('the words of an unsplit command are views of the chunk', () => {
    const parser = new RespParser(LIMITS);
    const chunk = Buffer.from('*2\r\n$3\r\nGET\r\n$1\r\na\r\n');
    parser.push(chunk);
    const words = parser.next();
    assert.equal(words?.[1]?.buffer, chunk.buffer);
    assert.equal(words?.[1]?.byteOffset, chunk.byteOffset + 17);
  });

  test('hasPartialCommand is true only while a command is incomplete', () => {
    const parser = new RespParser(LIMITS);
    const states = ['', '*1\r\n', '$1', '\r\n', 'x', '\r\n', 'PIN', 'G\r\n'].map((text) => {
      parser.push(Buffer.from(text));
      while (parser.next() !== undefined);
      return parser.hasPartialCommand;
    });
    assert.deepEqual(states, [false, true, true, true, true, false, true, false]);
  });

  test('a declared length allocates nothing', () => {
    const limits = { ...LIMITS, bulkBytesMax: 2 ** 29, commandBytesMax: 2 ** 29 };
    const before = process.memoryUsage().arrayBuffers;
    const parsers = Array.from({ length: 100 }, () => new RespParser(limits));
    for (const parser of parsers) {
      for (const part of ['*2\r\n$3\r\nGET\r\n$500000000\r\n', 'abc', 'def']) {
        parser.push(Buffer.from(part));
        parser.next();
      }
    }
    assert.ok(process.memoryUsage().arrayBuffers - before < 1_000_000);
  });

  test('a large value in small chunks is copied a constant number of times', (t) => {
    const limits = { ...LIMITS, bulkBytesMax: 2 ** 26, commandBytesMax: 2 ** 26 };
    const value = Buffer.alloc(8 * 1024 * 1024, 'v');
    const parser = new RespParser(limits);
    parser.push(Buffer.from(`*2\r\n$3\r\nSET\r\n$${value.length}\r\n`));
    const copies = t.mock.method(Buffer.prototype, 'copy');
    for (let at = 0; at < value.length; at += 16_384) {
      assert.equal(parser.next(), undefined);
      parser.push(value.subarray(at, at + 16_384));
    }
    parser.push(Buffer.from('\r\n'));
    assert.ok(parser.next()?.[1]?.equals(value));
    let bytesCopied = 0;
    for (const { result = 0 } of copies.mock.calls) bytesCopied += result;
    // Each byte is copied once and again at every doubling. Copying everything for each chunk would
    // be 2 GB.
    assert.ok(bytesCopied >= value.length && bytesCopied < 4 * value.length, `${bytesCopied}`);
  });

  test('a long line that arrives byte by byte is searched only once', (t) => {
    const parser = new RespParser({ ...LIMITS, inlineBytesMax: 1 << 20 });
    const searches = t.mock.method(Buffer.prototype, 'indexOf');
    for (let i = 0; i < 10_000; i++) {
      parser.push(Buffer.from('x'));
      parser.next();
    }
    let bytesSearched = 0;
    for (const {
      this: bytes,
      arguments: [, from],
    } of searches.mock.calls) {
      bytesSearched += (bytes as Buffer).length - Number(from ?? 0);
    }
    assert.equal(bytesSearched, 10_000);
  });
});

/** A simple model of the parser, which reads the whole input at once. */
function parseNaively(text: string): Transcript {
  const commands: string[][] = [];
  let rest = text;
  const broken = (why: string) => ({ commands, error: `ERR Protocol error: ${why}` });
  while (rest !== '') {
    if (!rest.startsWith('*')) {
      const end = rest.indexOf('\n');
      if ((end < 0 ? rest.length : end) > LIMITS.inlineBytesMax) {
        return broken('too big inline request');
      }
      if (end < 0) break;
      const line = Buffer.from(rest.slice(0, end).replace(/\r$/, ''), 'latin1');
      const words = splitInlineWords(line);
      if (words === undefined) return broken('unbalanced quotes in request');
      if (words.length > LIMITS.argumentsMax) {
        return broken(`too big inline request (at most ${LIMITS.argumentsMax} words)`);
      }
      if (words.length > 0) commands.push(words.map((word) => word.toString('latin1')));
      rest = rest.slice(end + 1);
      continue;
    }
    const count = naiveLength(rest);
    if (count === 'incomplete') break;
    if (count === 'too-long') return broken('too big mbulk count string');
    if (count === 'invalid') return broken('invalid multibulk length');
    if (count.value >= 2 ** 30 - 1) return broken('invalid multibulk length');
    let refusal: string | undefined;
    if (count.value > LIMITS.argumentsMax) {
      refusal = TOO_MANY_WORDS.replace('9', String(count.value));
    }
    rest = count.rest;
    const words: string[] = [];
    let bytes = 0;
    while (words.length < count.value) {
      const length = naiveLength(rest);
      if (length === 'incomplete') return { commands };
      if (length === 'too-long') return broken('too big bulk count string');
      if (rest[0] !== '$') {
        const code = rest.charCodeAt(0);
        const hex = `\\x${code.toString(16).padStart(2, '0')}`;
        return broken(`expected '$', got '${/[ -~]/.test(rest[0] as string) ? rest[0] : hex}'`);
      }
      if (length === 'invalid' || length.value < 0) return broken('invalid bulk length');
      if (length.value > 512 * 1024 ** 2) return broken('invalid bulk length');
      bytes += length.value;
      if (length.value > LIMITS.bulkBytesMax) refusal ??= tooLongWord(length.value);
      if (bytes > LIMITS.commandBytesMax) refusal ??= TOO_MANY_BYTES;
      const body = length.rest.slice(0, length.value);
      const end = length.rest.slice(length.value, length.value + 2);
      if (end.length < 2) return { commands };
      if (end !== '\r\n') return broken('invalid bulk length');
      words.push(body);
      rest = length.rest.slice(length.value + 2);
    }
    if (refusal !== undefined) commands.push([refusal]);
    else if (words.length > 0) commands.push(words);
  }
  return { commands };
}

type NaiveLength = 'incomplete' | 'too-long' | 'invalid' | { value: number; rest: string };

function naiveLength(text: string): NaiveLength {
  const end = text.indexOf('\r');
  if ((end < 0 ? text.length : end) > LIMITS.inlineBytesMax) return 'too-long';
  if (end < 0 || end + 1 === text.length) return 'incomplete';
  const digits = text.slice(1, end);
  if (text[end + 1] !== '\n' || !/^(0|-?[1-9]\d*)$/.test(digits)) return 'invalid';
  return { value: Number(digits), rest: text.slice(end + 2) };
}

const token = fc.oneof(
  fc.constantFrom('*', '$', '\r\n', '\r', '\n', ' ', '"', "'", '\\x4', '-', '0', '1', '3', '12'),
  fc.constantFrom('*1\r\n', '*2\r\n', '$3\r\nGET\r\n', '$1\r\na\r\n', '$0\r\n\r\n', 'PING\r\n'),
  fc.constantFrom('*9\r\n', `$101\r\n${'w'.repeat(101)}\r\n`, '$1\r\na\r\n'.repeat(8)),
  fc.constantFrom('*0\r\n', `$90\r\n${'v'.repeat(90)}\r\n`, 'x'.repeat(40)),
  fc.string({ unit: 'binary-ascii', maxLength: 5 }),
  fc.uint8Array({ maxLength: 5 }).map((bytes) => Buffer.from(bytes).toString('latin1')),
);

describe('RespParser against a naive model', () => {
  test('agrees for any bytes in any chunking', async () => {
    const input = fc.array(token, { maxLength: 30 }).map((parts) => parts.join(''));
    const cuts = fc.array(fc.nat(200), { maxLength: 8 });
    const property = fc.property(input, cuts, (text, at) => {
      const bytes = Buffer.from(text, 'latin1');
      const edges = [0, ...at.filter((cut) => cut < bytes.length), bytes.length];
      edges.sort((a, b) => a - b);
      const chunks = edges.slice(1).map((edge, i) => bytes.subarray(edges[i], edge));
      const { commands, error } = parseNaively(text);
      const expected = { commands, ...(error === undefined ? {} : { error }) };
      assert.deepEqual(parse(chunks.filter((chunk) => chunk.length > 0)), expected);
    });
    await fc.assert(property, { numRuns: 20_000 });
  });
});

const ROWS: readonly (readonly [string, readonly string[] | undefined])[] = [
  ['', []],
  [' \t ', []],
  ['PING', ['PING']],
  [' set  a\tb ', ['set', 'a', 'b']],
  ['a\vb', ['a\vb']],
  ['"a b" c', ['a b', 'c']],
  ['""', ['']],
  ['pre"fixed"', ['prefixed']],
  ['"\\x41\\xff\\n\\r\\t\\b\\a"', ['A\xff\n\r\t\b\x07']],
  ['"\\xZZ\\q\\""', ['xZZq"']],
  ['"\\x4"', ['x4']],
  ["'a\\'b\\n'", ["a'b\\n"]],
  ['"open', undefined],
  ["'open", undefined],
  ['"open\\', undefined],
  ['"a"b', undefined],
  ["'a'b", undefined],
];

for (const [line, expected] of ROWS) {
  test(`words of ${JSON.stringify(line)}`, () => {
    const words = splitInlineWords(Buffer.from(line, 'latin1'));
    assert.deepEqual(
      words?.map((word) => word.toString('latin1')),
      expected,
    );
  });
}

describe('findPlain', () => {
  const limitsOf = (bytes: number) => ({ keyBytesMax: bytes, valueBytesMax: bytes });

  test('looks ahead at the keys of complete requests, and consumes nothing', () => {
    const set = (name: string) => `*3\r\n$3\r\nSET\r\n$1\r\n${name}\r\n$1\r\nv\r\n`;
    for (const end of ['', set('d').slice(0, -3), `PING\r\n${set('d')}`]) {
      const parser = parserOf(set('a') + set('b') + set('c') + end);
      for (const [countMax, expected] of [
        [1, 'b'],
        [9, 'bc'],
      ] as const) {
        assert.equal(parser.findPlain(key, value, limitsOf(10)), 'set');
        let seen = '';
        const count = parser.lookAhead(limitsOf(10), countMax, (next) => (seen += next.view()));
        assert.deepEqual(
          [seen, count, parser.hasPartialCommand],
          [expected, expected.length, false],
        );
      }
      assert.equal(String(parser.next()), 'SET,a,v');
    }
  });
  const key = new ByteSpan();
  const value = new ByteSpan();

  function parserOf(...chunks: readonly string[]): RespParser {
    const parser = new RespParser(LIMITS);
    for (const chunk of chunks) parser.push(Buffer.from(chunk, 'latin1'));
    return parser;
  }

  test('finds GET and SET without options, in any case, and leaves them to next()', () => {
    const parser = parserOf(
      '*2\r\n$3\r\nGeT\r\n$1\r\na\r\n*3\r\n$3\r\nset\r\n$0\r\n\r\n$2\r\n\r\n\r\n',
    );
    assert.equal(parser.findPlain(key, value, limitsOf(10)), 'get');
    assert.equal(key.view().toString(), 'a');
    assert.deepEqual(parser.next()?.map(String), ['GeT', 'a']);
    assert.equal(parser.findPlain(key, value, limitsOf(10)), 'set');
    assert.deepEqual([key.view().toString(), value.view().toString()], ['', '\r\n']);
    parser.skipPlain();
    assert.equal(parser.findPlain(key, value, limitsOf(10)), 'incomplete');
    assert.equal(parser.hasPartialCommand, false);
  });

  const others = [
    ...[
      'PING\r\n',
      '*1\r\n$4\r\nPING\r\n',
      '*3\r\n$3\r\nDEL\r\n$1\r\na\r\n',
      '*2\r\n$3\r\nSET\r\n',
    ],
    ...[
      '*3\r\n$3\r\nGET\r\n',
      '*2\r\n$3\r\nGET\r\n$11\r\n',
      '*2\r\n$3\r\nGET\r\n$01',
      '*2\r\n$3\r\nGET\r\n$-1\r\n',
    ],
    ...[
      '*2\r\n$3\r\nGET\r\n$\r\n',
      '*2\r\n$3\r\nGET\r\n$1\r\naxx',
      '*2\r\n$3\r\nGET\r\nx',
      '\n2\r\n$3\r\nGET\r\n',
    ],
  ];
  for (const text of others) {
    test(`does not find ${JSON.stringify(text)}`, () => {
      assert.equal(parserOf(text).findPlain(key, value, limitsOf(10)), 'other');
    });
  }

  test('returns the same as next(), wherever the input is split', async () => {
    const sample = Buffer.from(
      '*3\r\n$3\r\nSET\r\n$2\r\nab\r\n$3\r\nxyz\r\n*2\r\n$3\r\nget\r\n$1\r\nc\r\n' +
        '*4\r\n$5\r\nSETEX\r\n$1\r\na\r\n$2\r\n15\r\n$1\r\nb\r\n' +
        '*2\r\n$3\r\nDEL\r\n$1\r\na\r\n*2\r\n$6\r\nunlink\r\n$1\r\na\r\n',
    );
    const cuts = fc.array(fc.nat(100), { maxLength: 4 });
    await fc.assert(
      fc.property(mutants([sample]), cuts, (bytes, offsets) => {
        const chunks: Buffer[] = [];
        let from = 0;
        for (const offset of [...offsets, bytes.length].sort((a, b) => a - b)) {
          if (offset > from && offset <= bytes.length) chunks.push(bytes.subarray(from, offset));
          from = Math.max(from, Math.min(offset, bytes.length));
        }
        const { commands, ...expected } = parse([bytes]);
        // A rejection appears in place of the command name, so it is lower-cased on both sides too.
        const lowered = commands.map(([name, ...words]) => [name?.toLowerCase(), ...words]);
        assert.deepEqual(parsePlain(chunks), { commands: lowered, ...expected });
      }),
      casesOf(2_000),
    );
  });

  /** Like parse(), but uses findPlain() for the requests that it recognizes. */
  function parsePlain(chunks: readonly Buffer[]): Transcript {
    const parser = new RespParser(LIMITS);
    const commands: string[][] = [];
    for (const chunk of chunks) {
      parser.push(chunk);
      while (parser.error === undefined) {
        const found = parser.findPlain(key, value, limitsOf(50));
        if (found === 'incomplete') break;
        if (found === 'other') {
          const words = parser.next();
          if (words === undefined) break;
          const shown = words.length > 0 ? words : [Buffer.from(parser.takeRefusal())];
          const [first, ...others] = shown.map((word) => word.toString('latin1'));
          commands.push([(first as string).toLowerCase(), ...others]);
          continue;
        }
        const words = (found.startsWith('set') ? [key, value] : [key]).map((word) => {
          return word.view().toString('latin1');
        });
        if (found === 'setex') words.splice(1, 0, String(parser.plainTtlMs / 1000));
        commands.push([found, ...words]);
        parser.skipPlain();
      }
    }
    return { commands, ...(parser.error === undefined ? {} : { error: parser.error }) };
  }
});

test('the name cache returns the same Buffer for a spelling, never a view of the input', () => {
  const names = new CommandNameCache();
  const bytes = Buffer.from('GETGETget');
  const first = names.name(bytes, 0, 3);
  assert.equal(names.name(bytes, 3, 6), first);
  assert.equal(names.name(bytes, 6, 9).toString(), 'get');
  bytes.fill('x');
  assert.equal(first.toString(), 'GET');
});

test('the name cache returns the right name despite collisions', () => {
  const names = new CommandNameCache();
  for (let i = 0; i < 10_000; i++) {
    const text = 'n'.repeat(i % 20) + (i * i).toString(36);
    assert.equal(names.name(Buffer.from(`<${text}>`), 1, 1 + text.length).toString(), text);
  }
});
