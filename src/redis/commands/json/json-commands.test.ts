// The replies of the JSON commands. No redis-server that the tests can install has them, so the
// expected replies are written out.

import { deepEqual, equal, match, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { TestConnection } from '../../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../../test/support/server/test-node-store.ts';
import { elementPart } from '../../../parts/datatypes/collection-part.ts';
import { finish } from '../../../parts/datatypes/steps.ts';
import { dumpOfCollection, withFooter } from '../../../parts/rdb/dump.ts';
import { encodeString } from '../../../parts/rdb/rdb-string.ts';
import { isArray, isNode, type Reply } from '../replies/reply.ts';

const store = new NodeStore();
const client = new TestConnection(store);
const NO_KEY = "-ERR could not perform this operation on a key that doesn't exist";
const WRONG_TYPE = '-Existing key has wrong Redis type';

/** Shows a status, an error, a double or a big number after its first byte in RESP3. */
function show(reply: Reply): unknown {
  if (isArray(reply)) return reply.map(show);
  if (Buffer.isBuffer(reply)) return reply.toString();
  if (typeof reply === 'bigint') return Number.isSafeInteger(Number(reply)) ? Number(reply) : reply;
  if (!isNode(reply)) return reply;
  if (reply.kind === 'map') return Object.fromEntries(reply.entries.map((pair) => pair.map(show)));
  if (reply.kind === 'boolean') return reply.value;
  const marks: Record<string, string> = { simple: '+', error: '-', double: ',', 'big-number': '(' };
  return 'text' in reply ? `${marks[reply.kind]}${reply.text}` : reply;
}

async function send(...words: (string | Buffer)[]): Promise<unknown> {
  return show(await client.runWords(words.map((word) => Buffer.from(word))));
}

/** Sets the key `k`, and then runs commands whose words contain no spaces. */
async function check(document: string, ...steps: [line: string, reply: unknown][]): Promise<void> {
  await send('DEL', 'k');
  equal(await send('JSON.SET', 'k', '$', document), '+OK');
  for (const [line, expected] of steps) {
    const reply = await send(...line.split(' '));
    if (expected instanceof RegExp) match(String(reply), expected, line);
    else deepEqual(reply, expected, line);
  }
}

test('JSON.SET replaces matches, and adds a member to an existing object', () =>
  check(
    '{"a":[1],"o":{"a":2}}',
    ['JSON.SET k $..a {"b":0}', '+OK'],
    ['JSON.SET k $.o.new 1 XX', null],
    ['JSON.SET k $.o.new 1 NX', '+OK'],
    ['JSON.SET k $.o.new 2 NX', null],
    ['JSON.SET k $.x.y 1', null],
    ['JSON.SET k $ 1 NX', null],
    ['JSON.SET k $..x 1', '-Err wrong static path'],
    ['JSON.SET k $.a[0] 1', '-ERR array index out of range'],
    ['JSON.SET k $ 1 NX XX', '-ERR syntax error'],
    ['JSON.SET k $ {', '-EOF while parsing an object at line 1 column 1'],
    ['JSON.SET none $.a 1', '-ERR new objects must be created at the root'],
    ['JSON.SET none $ 1 XX', null],
    ['JSON.GET k', '{"a":{"b":0},"o":{"a":{"b":0},"new":1}}'],
  ));

test('JSON.GET and JSON.MGET return an array for a JSONPath, and a value for a legacy path', () =>
  check(
    '{ "a": null, "b": [1.0, {}] }',
    ['JSON.GET k $', '[{"a":null,"b":[1.0,{}]}]'],
    ['JSON.GET k a', 'null'],
    ['JSON.GET k $.x', '[]'],
    ['JSON.GET k .x', "-ERR Path '$.x' does not exist"],
    ['JSON.GET k a .b[0]', '{"a":null,".b[0]":1.0}'],
    ['JSON.GET k a $.x', '{"a":[null],"$.x":[]}'],
    ['JSON.GET k a x', "-ERR Path 'x' does not exist"],
    ['JSON.GET k INDENT > NEWLINE / SPACE _', '{/>"a":_null,/>"b":_[/>>1.0,/>>{}/>]/}'],
    ['JSON.GET none $', null],
    ['SET text 1', '+OK'],
    ['JSON.GET text', WRONG_TYPE],
    ['JSON.MGET k text none k $.b[0]', ['[1.0]', null, null, '[1.0]']],
    ['JSON.MGET k .x', [null]],
  ));

test('an error of JSON.MSET changes no key, and later triples see earlier triples', () =>
  check(
    '{"a":1,"b":2}',
    ['JSON.MSET k $.a 7 text $ 1', WRONG_TYPE],
    ['JSON.MSET k $.a 7 none $.a 1', '-ERR new objects must be created at the root'],
    ['JSON.MSET k $.a 7 other $ [', /^-EOF/],
    ['JSON.MSET k $.a 7 other', /wrong number of arguments/],
    ['JSON.GET k a', '1'],
    ['JSON.MSET k $.* {} other $ [] k $.a.x 1', '+OK'],
    ['JSON.MGET k other .', ['{"a":{"x":1},"b":{}}', '[]']],
  ));

test('JSON.MSET replies null if a path has no place, and sets the other paths', () =>
  check(
    '{"a":1,"o":{"x":1},"l":[1]}',
    ['JSON.MSET k $.x.y 1', null],
    ['JSON.MSET k $.a.b 1 k $.a 2', null],
    ['JSON.MSET k $.x.y 1 other $ 3', null],
    // An earlier triple removes the place of a later triple.
    ['JSON.MSET k $.o 0 k $.o.x 2', null],
    ['JSON.MSET k $.l [] k $.l[0] 2', null],
    ['JSON.MGET k other .', ['{"a":2,"o":0,"l":[]}', '3']],
  ));

test('JSON.SET with FPHA rounds the arrays of numbers to a type of float', () =>
  check(
    '{}',
    ['JSON.SET k $ {"v":[[1,3.14159],[0.1,2049]],"n":3.14159} FPHA fp16', '+OK'],
    ['JSON.GET k', '{"v":[[1.0,3.14],[0.1,2048.0]],"n":3.14159}'],
    ['JSON.SET k $.v [3.14159,257] XX FPHA BF16', '+OK'],
    ['JSON.SET k $.w [0.123456789012,1] FPHA FP32 NX', '+OK'],
    ['JSON.SET k $.n [0.123456789012,1] FPHA FP64', '+OK'],
    ['JSON.GET k', '{"v":[3.14,256.0],"n":[0.123456789012,1.0],"w":[0.12345679,1.0]}'],
    ['JSON.SET k $ [0.1,"s",0.1,1] FPHA FP16', '+OK'],
    ['JSON.SET k $ [65520] FPHA FP16', '-value out of range for F16'],
    ['JSON.SET k $ [1] FPHA FP8', '-ERR invalid FPHA type'],
    ['JSON.SET k $ [1] FPHA', /wrong number of arguments/],
    ['JSON.MERGE k $ [1] FPHA FP16', '-ERR syntax error'],
    ['JSON.GET k', '[0.0999755859375,"s",0.1,1]'],
  ));

test('a write with a filter needs the right to read, because its reply shows values', async (t) => {
  await check('{"pin":1234,"why?":1}');
  await send('ACL', 'SETUSER', 'writer', 'on', 'nopass', '+@all', '%W~*');
  await send('AUTH', 'writer', 'any');
  t.after(() => send('AUTH', 'default', 'any'));
  const filter = '$.pin[ ?(@>1000)]';
  const commands = [
    ...['JSON.DEL', 'JSON.FORGET', 'JSON.CLEAR'].map((name) => [name, 'k', filter]),
    ...['JSON.SET', 'JSON.MERGE', 'JSON.MSET'].map((name) => [name, 'k', filter, '1']),
    ['JSON.MSET', 'k', '$.a', '1', 'k', '$["a",?(@==1234)]', '1'],
  ];
  for (const words of commands) match(String(await send(...words)), /^-NOPERM/, String(words));
  equal(await send('JSON.MSET', 'k', '$["why?"]', '"[?"', 'k', '$.pin', '1'), '+OK');
  equal(await send('JSON.DEL', 'k', '$.pin'), 1);
});

test('JSON.MERGE applies a merge patch', () =>
  check(
    '{"a":{"x":1,"y":2,"z":3},"b":[1]}',
    ['JSON.MERGE k $ {"a":{"x":null,"n":{"m":null}},"b":[2]}', '+OK'],
    ['JSON.MERGE k $.c 1', '+OK'],
    ['JSON.MERGE k $.d.e 1', null],
    ['JSON.GET k', '{"a":{"y":2,"z":3,"n":{}},"b":[2],"c":1}'],
  ));

test('JSON.MERGE does not bring back a match that the patch of an outer match has deleted', () =>
  check(
    '{"b":{"b":1,"c":2}}',
    ['JSON.MERGE k $..b {"b":null}', '+OK'],
    ['JSON.GET k', '{"b":{"c":2}}'],
  ));

test('JSON.ARRPOP needs a valid index only for an array', () =>
  check(
    '{"s":"x","a":[1]}',
    ['JSON.ARRPOP k $.s last', [null]],
    ['JSON.ARRPOP k $.a last', "-Couldn't parse as integer"],
    ['JSON.GET k .a', '[1]'],
  ));

test('parsing many paths counts as work, even if they are invalid or match nothing', async (t) => {
  t.after(() => send('HELLO', '2'));
  await send('HELLO', '3');
  await send('JSON.SET', 'k', '$', '{}');
  const paths = new Array<string>(170).fill(`$.${'x'.repeat(60_000)}`);
  const commands = [
    ['JSON.GET', 'k', ...paths.map((path) => `${path}[`)],
    ['JSON.GET', 'k', 'FORMAT', 'EXPAND', ...paths],
    ['JSON.MSET', ...paths.flatMap((path) => ['k', path, '1'])],
  ];
  for (const words of commands) match(String(await send(...words)), /more than 10000000 steps/);
});

test('JSON.DEL and JSON.CLEAR count outermost matches, and an emptied root is deleted', () =>
  check(
    '{"a":{"a":1},"n":[0,1,2,3,4],"m":[5,0.5,"s",{"o":1},0]}',
    ['JSON.DEL k $..a', 1],
    ['JSON.FORGET k $.n[0,0,3]', 2],
    ['JSON.CLEAR k $.m..*', 3],
    ['JSON.GET k', '{"n":[1,2,4],"m":[0,0,"s",{},0]}'],
    ['JSON.DEL k $.x', 0],
    ['JSON.DEL k $.*', 2],
    ['EXISTS k', 0],
    ['JSON.DEL k', 0],
    ['JSON.CLEAR k', NO_KEY],
  ));

test('arithmetic keeps integers exact, and an error changes nothing', () =>
  check(
    '{"i":9007199254740992,"f":1.5,"s":"x","max":9223372036854775807}',
    ['JSON.NUMINCRBY k $["i","f","s"] 1', '[9007199254740993,2.5,null]'],
    ['JSON.NUMMULTBY k f 2', '5.0'],
    ['JSON.NUMPOWBY k f 2', '25.0'],
    ['JSON.NUMINCRBY k $.* 1', '-ERR numeric overflow'],
    ['JSON.NUMPOWBY k i 9223372036854775807', '-ERR numeric overflow'],
    ['JSON.NUMMULTBY k f 1e308', '-result is not a number'],
    ['JSON.NUMINCRBY k f true', '-bad input number'],
    ['JSON.NUMINCRBY k s 1', "-ERR Path '$.s' does not exist or does not contains a number"],
    ['JSON.NUMINCRBY none $ 1', NO_KEY],
    ['JSON.GET k i', '9007199254740993'],
  ));

test('arithmetic on unsigned integers is exact, or an error', () =>
  check(
    '{"u":10000000000000000001,"i":-1,"a":[9223372036854775807]}',
    ['JSON.NUMINCRBY k u 1', '10000000000000000002'],
    ['JSON.NUMPOWBY k u 1', '10000000000000000002'],
    ['JSON.NUMMULTBY k u 2', '-ERR numeric overflow'],
    ['JSON.NUMMULTBY k u -1', '-ERR numeric overflow'],
    ['JSON.NUMINCRBY k u -9223372036854775807', '776627963145224195'],
    ['JSON.NUMINCRBY k i 18446744073709551615', '18446744073709551614'],
    ['JSON.NUMINCRBY k i 2', '-ERR numeric overflow'],
    ['JSON.NUMINCRBY k $.a[0] 1', '[9223372036854775808]'],
    ['JSON.GET k', '{"u":776627963145224195,"i":18446744073709551614,"a":[9223372036854775808]}'],
  ));

test('large integers are compared and returned exactly', async (t) => {
  const odd = '18446744073709551613';
  await check(
    `[9007199254740992,9007199254740993,18446744073709551612,${odd}]`,
    ['JSON.ARRINDEX k . 9007199254740993', 1],
    [`JSON.ARRINDEX k . ${odd}`, 3],
    [`JSON.GET k $[?(@==${odd})]`, `[${odd}]`],
    ['JSON.GET k $[?(@>9007199254740992.0&&@<1e19)]', '[9007199254740993]'],
    ['JSON.RESP k $[1,3]', [9007199254740993n, `(${odd}`]],
  );
  await send('HELLO', '3');
  t.after(() => send('HELLO', '2'));
  await check(
    '{}',
    [`JSON.MERGE k $ {"u":${odd}}`, '+OK'],
    ['JSON.GET k FORMAT EXPAND $.u', [[`(${odd}`]]],
    ['JSON.NUMINCRBY k u 1', ['(18446744073709551614']],
  );
});

test('strings and booleans are changed in place', () =>
  check(
    '{"s":"é","t":true}',
    ['JSON.STRAPPEND k $.* "ab"', [4, null]],
    ['JSON.STRAPPEND k s 1', /^-WRONGTYPE .* expected string but found 1$/],
    ['JSON.STRAPPEND k "a"', "-ERR Path '$' does not exist or not a string"],
    ['JSON.STRLEN k $.*', [4, null]],
    ['JSON.STRLEN k t', /expected string but found boolean$/],
    ['JSON.TOGGLE k $.*', [null, 0]],
    ['JSON.TOGGLE k t', 'true'],
  ));

test('arrays are changed at indexes that may count from the end', () =>
  check(
    '{"a":[1,2],"o":{}}',
    ['JSON.ARRAPPEND k $.* [3] null', [4, null]],
    ['JSON.ARRINSERT k a -1 1.0', 5],
    ['JSON.ARRINSERT k a 6 0', '-ERR index out of bounds'],
    ['JSON.ARRAPPEND k o 1', "-ERR Path 'o' does not exist or not an array"],
    ['JSON.ARRINDEX k $.* [3]', [2, null]],
    ['JSON.ARRINDEX k a 1.0', 3],
    ['JSON.ARRINDEX k a null 0 -1', -1],
    ['JSON.ARRPOP k a', 'null'],
    ['JSON.ARRPOP k $.* -99', ['1', null]],
    ['JSON.ARRTRIM k a 1 99', 2],
    ['JSON.GET k a', '[[3],1.0]'],
    ['JSON.ARRTRIM k a 2 2', 0],
    ['JSON.ARRPOP k a', null],
    ['JSON.ARRLEN k $.*', [0, null]],
  ));

test('inspections answer a missing key or path as Redis does', () =>
  check(
    '{"2":[1,2.5,true,"s",null],"1":{}}',
    ['JSON.TYPE k $.2.*', ['integer', 'number', 'boolean', 'string', 'null']],
    ['JSON.OBJKEYS k', ['2', '1']],
    ['JSON.OBJKEYS k $.*', [null, []]],
    ['JSON.OBJLEN k', 2],
    ['JSON.RESP k', ['+{', '2', ['+[', 1, ',2.5', '+true', 's', null], '1', ['+{']]],
    ['JSON.DEBUG MEMORY k $.1', [2]],
    ['JSON.TYPE k x', null],
    ['JSON.OBJLEN k x', null],
    ['JSON.ARRLEN k x', "-ERR Path 'x' does not exist"],
    ['JSON.ARRLEN none', null],
    ['JSON.ARRLEN none $', NO_KEY],
    ['JSON.OBJLEN none $', "-ERR Path '$' does not exist or not an object"],
    ['JSON.DEBUG MEMORY none', 0],
  ));

test('RESP3 has other replies for types and numbers, and further formats', async (t) => {
  await send('HELLO', '3');
  t.after(() => send('HELLO', '2'));
  await check(
    '{"i":1,"f":0.5,"a":[{"t":true}]}',
    ['JSON.TYPE k i', ['integer']],
    ['JSON.TYPE k $.f', [['number']]],
    ['JSON.TYPE none', [null]],
    ['JSON.NUMINCRBY k $.* 1', [2, ',1.5', null]],
    ['JSON.NUMMULTBY k i 2', [4]],
    ['JSON.GET k $.i', '[4]'],
    ['JSON.GET k FORMAT EXPAND1 $.*', [[4, ',1.5', '[{"t":true}]']]],
    ['JSON.ARRPOP k FORMAT EXPAND $.a', [{ t: true }]],
  );
});

for (const length of [10, 100_000]) {
  test(`a document of ${length} characters is a key like any other`, async () => {
    const text = `{"s":"${'x'.repeat(length)}"}`;
    await send('FLUSHALL');
    await check(
      text,
      ['TYPE k', '+ReJSON-RL'],
      ['OBJECT ENCODING k', 'raw'],
      ['GET k', /^-WRONGTYPE/],
      ['LLEN k', /^-WRONGTYPE/],
      ['SORT k', /^-WRONGTYPE/],
      ['PEXPIRE k 5000', 1],
      [`JSON.SET k $ ${text}`, '+OK'],
      ['COPY k copy', 1],
      ['RENAME copy renamed', '+OK'],
      ['PTTL renamed', 5000],
      ['JSON.GET renamed', text],
      ['DEL renamed', 1],
      ['SET text 1', '+OK'],
      ['SCAN 0 TYPE ReJSON-RL COUNT 10000', ['0', ['k']]],
    );
    ok(Number(await send('MEMORY', 'USAGE', 'k')) > length);
    equal(await send('RESTORE', 'restored', '0', (await client.run('DUMP k')) as Buffer), '+OK');
    equal(await send('JSON.GET', 'restored'), text);
  });
}

test('RESTORE reads the dump of Redis, and stores only valid documents', async () => {
  // The module id is followed by the string `[1, 2]`.
  const dumpBy = (id: string) => withFooter(Buffer.from(`0781${id}05065b312c20325d00`, 'hex'));
  equal(await send('RESTORE', 'alien', '0', dumpBy('55e25238df912c03')), '-ERR Bad data format');
  equal(await send('RESTORE', 'k', '0', dumpBy('45e25238df912c03'), 'REPLACE'), '+OK');
  equal(await send('JSON.GET', 'k'), '[1,2]');
  const deep = finish(dumpOfCollection('json', [elementPart(Buffer.from('['.repeat(1e5)))]));
  equal(await send('RESTORE', 'deep', '0', deep), '-ERR Bad data format');
});

test('RESTORE reads the dump of Redis 8.8, whose document is CBOR', async () => {
  const restore = (hex: string, id = '45e25238df912c04') => {
    const value = Buffer.concat(encodeString(Buffer.from(hex, 'hex')));
    const dump = withFooter(
      Buffer.concat([Buffer.from(`0781${id}05`, 'hex'), value, Buffer.of(0)]),
    );
    return send('RESTORE', 'k', '0', dump, 'REPLACE');
  };
  equal(await restore('a26161d8484201ff6162f6'), '+OK');
  equal(await restore('a161'), '-ERR Bad data format');
  equal(await restore('81'.repeat(100_000)), '-ERR Bad data format');
  equal(await restore('f6', '45e25238df912c05'), '-ERR Bad data format', 'an unknown encoding');
  equal(await send('JSON.GET', 'k'), '{"a":[1,-1],"b":null}');
  // Each control character takes six bytes in the text.
  match(String(await restore(`7a00300000${'01'.repeat(0x30_0000)}`)), /VALUE_TOO_LARGE/);
});

test('a write that would exceed a limit changes nothing', async () => {
  const nested = '['.repeat(127) + ']'.repeat(127);
  const wide = `[${'[],'.repeat(999)}[]]`;
  const long = `"${'x'.repeat(20_000)}"`;
  await check(
    wide,
    [`JSON.SET k $[0] ${nested}`, '-ERR recursion limit exceeded'],
    [`JSON.ARRAPPEND k $.* ${long}`, /larger than 16777216 bytes.*VALUE_TOO_LARGE/],
    ['JSON.GET k', wide],
  );
});

test('transactions and scripts see their own writes', () =>
  check(
    '{"n":1}',
    ['MULTI', '+OK'],
    ['JSON.NUMINCRBY k n 1', '+QUEUED'],
    ['JSON.TOGGLE k n', '+QUEUED'],
    ['JSON.GET k', '+QUEUED'],
    ['EXEC', ['2', "-ERR Path '$.n' does not exist or not a bool", '{"n":2}']],
    ["EVAL redis.call('JSON.DEL',KEYS[1]);return(redis.call('JSON.GET',KEYS[1])) 1 k", null],
  ));
