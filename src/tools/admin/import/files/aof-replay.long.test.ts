// Sends random commands to real servers, replays their append-only files, and compares the result
// with what the servers hold.

import assert from 'node:assert/strict';
import { copyFile, mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it, type TestContext } from 'node:test';
import * as fc from 'fast-check';
import { mutants, readOrExpectedError } from '../../../../../test/support/inputs/test-fuzz.ts';
import { casesOf, longTest, seedsFrom } from '../../../../../test/support/inputs/test-repeats.ts';
import { requires } from '../../../../../test/support/tools.ts';
import { piecesOf, readRedisPieces } from '../../../../../test/support/transfer/test-found.ts';
import {
  fillWithEveryType,
  type Listing,
  listStaged,
  SOURCE_TOOLS,
  TestSource,
} from '../../../../../test/support/transfer/test-source-server.ts';
import { encodeCommand } from '../../../client/resp-connection.ts';
import { SourceContent } from '../../entries/source-content.ts';
import { parseManifest } from './aof-manifest.ts';
import { readFileSource } from './file-source.ts';

/**
 * Command templates. K is a key, V a value, N a number, D a database, T a time to live, U a key for
 * what Kvorum does not support, and DUMP the most recent dump. Commands that a server does not
 * support have no effect.
 */
const TEMPLATES = `
  SET K V|SET K V NX|SET K V XX GET|SET K V KEEPTTL|SET K V EX T|SET K V PX T NX|SET K V PXAT 1
  SET K V IFEQ V|SET K V IFNE V|SETNX K V|SETEX K T V|PSETEX K T V|GETSET K V|MSET K V K V
  MSETNX K V K V|MSETEX 2 K V K V EX T|MSETEX 1 K V XX KEEPTTL|MSETEX 2 K V K V NX PXAT 1
  INCR K|DECR K|INCRBY K N|DECRBY K N|INCRBYFLOAT K 0.1|INCREX K BYINT N EX T|APPEND K V
  SETRANGE K N V|SETRANGE K 5000 V|SETBIT K N 1|SETBIT K N 0|SETBIT K 70000 1
  BITFIELD K SET u5 N N GET u8 0 OVERFLOW SAT INCRBY i7 #3 N
  BITFIELD K INCRBY u8 N 1 OVERFLOW FAIL INCRBY u2 0 N
  BITFIELD K SET i64 N -5|BITOP AND K K K|BITOP OR K K K|BITOP XOR K K K K|BITOP NOT K K
  BITOP DIFF K K K K|BITOP DIFF1 K K K|BITOP ANDOR K K K K|BITOP ONE K K K K
  DEL K K|UNLINK K|GETDEL K|DELEX K IFEQ V|DELIFEQ K V|EXPIRE K T|PEXPIRE K T GT|EXPIRE K T NX
  EXPIREAT K 4102444800 LT|EXPIRE K -1|PERSIST K|GETEX K EX T|GETEX K PERSIST|GETEX K PXAT 1
  RENAME K K|RENAMENX K K|COPY K K|COPY K K DB D REPLACE|MOVE K D|SELECT D|SWAPDB D D
  DUMP K|RESTORE K 0 DUMP|RESTORE K T DUMP REPLACE
  RPUSH K V|LPUSH K V V|RPUSHX K V|LPOP K|RPOP K 2|LREM K 0 V|LTRIM K 1 -1|LMOVE K K LEFT RIGHT
  RPOPLPUSH K K|LMPOP 2 K K LEFT COUNT 2|LINSERT K BEFORE V V|SORT K BY store ALPHA STORE K
  SADD K V|SADD K V V|SREM K V V|SPOP K|SPOP K 2|SMOVE K K V|SINTERSTORE K K K|SUNIONSTORE K K K
  HSET K V V|HDEL K V|HINCRBY K V N|HSETEX K EX T FIELDS 1 V V
  HSETEX K FIELDS 1 V V|HGETDEL K FIELDS 1 V
  HEXPIRE K 0 FIELDS 1 V|HGETEX K EX T FIELDS 1 V|ZADD K N V|ZREM K V|ZPOPMIN K|ZMPOP 1 K MAX
  ZREMRANGEBYRANK K 0 0|ZUNIONSTORE K 2 K K|ZRANGESTORE K K 0 -1|GEOADD K 1 2 V
  GEORADIUS K 1 2 9 km COUNT 1 STORE K|XADD K * V V|XTRIM K MAXLEN 0|XGROUP CREATE K V $ MKSTREAM
  XREADGROUP GROUP 1 V COUNT 1 STREAMS K >|XADD K MAXLEN ~ 1 * V V|XGROUP CREATE K 1 0 MKSTREAM
  XAUTOCLAIM K 1 V 0 0|HINCRBYFLOAT K V 0.1|ZINCRBY K 0.1 V|LSET K 0 V
  PFADD K V V|PFMERGE K K|PFCOUNT K
  ARSET U N V|ARDEL U N|VADD U VALUES 1 1 V|VREM U V|PUBLISH V V
`
  .split(/[|\n]/)
  .map((template) => template.trim().split(' '))
  .filter(([name]) => name !== '');

const CHOICES: Readonly<Record<string, readonly string[]>> = {
  K: ['a', 'b', 'c', 'd', 'e', 'f'],
  U: ['u', 'v'],
  V: ['1', '42', 'x', '\r\n'],
  N: ['0', '1', '3', '13', '200'],
  D: ['0', '0', '1', '15'],
  T: ['1000000', '2000000'],
};

const command = fc
  .oneof(
    { weight: 200, arbitrary: fc.constantFrom(...TEMPLATES) },
    { weight: 1, arbitrary: fc.constantFrom(['FLUSHDB'], ['FLUSHALL'], ['MULTI'], ['EXEC']) },
  )
  .chain((template) =>
    fc.tuple(...template.map((word) => fc.constantFrom(...(CHOICES[word] ?? [word])))),
  );

async function sendRandomCommands(source: TestSource, seed: number): Promise<void> {
  let dump: Buffer = Buffer.alloc(0);
  for (const words of await fc.sample<string[]>(command, {
    seed,
    numRuns: 100,
    plugins: [fc.unbiased()],
  })) {
    const sent = words.map((word, at) => (word === 'DUMP' && at > 0 ? dump : word));
    const reply = source.connection.send(...sent);
    if (words[0] !== 'DUMP') continue;
    const payload = await reply;
    if (Buffer.isBuffer(payload)) dump = payload;
  }
  await source.connection.send('EXEC');
}

/**
 * Replays the files and lists their keys. The content of an unsupported key is unknown, so an array
 * or a vector set is listed as the server has it.
 */
async function replay(path: string, actual: Listing) {
  const content = new SourceContent();
  try {
    await readFileSource(path, content);
    const listing = listStaged(content.keys);
    for (const [name, found] of Object.entries(listing)) {
      if (found.endsWith('@1')) delete listing[name];
      if (/@\d+$/.test(found) || !/:(u|v)$/.test(name)) continue;
      delete listing[name];
      if (name in actual) listing[name] = actual[name] as string;
    }
    return { content, listing };
  } finally {
    content.keys.close();
  }
}

const LOGGING = ['--appendonly', 'yes', '--appendfsync', 'no', '--aof-timestamp-enabled', 'yes'];

for (const tool of SOURCE_TOOLS) {
  it(`the append-only directory of ${tool} replays to its state`, requires(tool), async (t) => {
    const source = await TestSource.start(tool, ...LOGGING);
    t.after(() => source.stop());
    const directory = join(source.directory, 'appendonlydir');
    const compare = async (what: string) => {
      const actual = await source.list();
      const { content, listing } = await replay(directory, actual);
      assert.deepEqual(listing, actual, what);
      return content;
    };
    for (const seed of seedsFrom(1, 10)) {
      await sendRandomCommands(source, seed);
      await compare(`seed ${seed}`);
      // Rewrites the log occasionally, so that a replay stays short and has a base file.
      if (seed % 7 === 0) await source.rewriteLog();
    }
    await source.run('FLUSHALL');
    await fillWithEveryType(source, tool);
    // Vector sets cannot be rewritten as commands.
    await source.run('DEL', 'vectors');
    for (const hasPreamble of ['no', 'yes']) {
      await source.run('CONFIG', 'SET', 'aof-use-rdb-preamble', hasPreamble);
      await source.rewriteLog();
      await source.runAll(['APPEND expiring !', 'RENAME list compressed', 'SET set string']);
      const { libraries } = await compare(`RDB preamble: ${hasPreamble}`);
      assert.deepEqual([...libraries.keys()], ['greetings']);
      await source.run('RENAME', 'compressed', 'list');
    }
    const dump = (await source.run('FUNCTION', 'DUMP')) as Buffer;
    await source.run('FUNCTION', 'DELETE', 'greetings');
    assert.equal((await compare('no function')).libraries.size, 0);
    await source.run('FUNCTION', 'RESTORE', dump);
    assert.equal((await compare('a restored function')).libraries.size, 1);

    const actual = await source.list();
    for (const name of await readdir(directory)) {
      const { listing } = await replay(join(directory, name), actual);
      assert.deepEqual(listing, actual, `${name} stands for the whole directory`);
      if (!name.includes('base')) continue;
      await copyFile(join(directory, name), join(source.directory, 'copy'));
      const { content } = await replay(join(source.directory, 'copy'), actual);
      assert.match(content.omissions.lines().join(), /other files of the append-only directory/);
    }
  });
}

function logOf(...lines: readonly string[]): Buffer {
  return Buffer.concat(lines.map((line) => encodeCommand(line.split(' '))));
}

const listLog = (...lines: readonly string[]) => readRedisPieces([logOf(...lines)]).listing;

describe('a log', () => {
  it('that is truncated anywhere yields its complete commands and transactions', () => {
    const parts = [logOf('SET a 1'), logOf('MULTI', 'INCR a', 'SET b 1', 'EXEC'), logOf('DEL a')];
    const states = [{}, { '0:a': '1@0' }, { '0:a': '2@0', '0:b': '1@0' }, { '0:b': '1@0' }];
    const log = Buffer.concat(parts);
    const ends = states.map((_, count) => Buffer.concat(parts.slice(0, count)).length);
    for (let length = 0; length <= log.length; length++) {
      const count = ends.findLastIndex((end) => end <= length);
      const { listing, truncatedBytes } = readRedisPieces(piecesOf(log.subarray(0, length), 3));
      assert.deepEqual(listing, states[count]);
      assert.equal(truncatedBytes, length - (ends[count] as number));
    }
  });

  it('may follow an RDB preamble in the same file', () => {
    const preamble = Buffer.from(`REDIS0009\x00\x01a\x01x\xff${'\0'.repeat(8)}`, 'latin1');
    const { listing } = readRedisPieces([preamble, logOf('APPEND a y')]);
    assert.deepEqual(listing, { '0:a': 'xy@0' });
  });

  it('has no collection that it has emptied', () => {
    assert.deepEqual(listLog('RPUSH q a b', 'LPOP q', 'RPOP q', 'SADD s a', 'SREM s a'), {});
  });

  it('keeps a field whose expiry was extended before it passed', () => {
    const first = ['HSETEX h PXAT 9 FIELDS 2 a 1 b 2', 'HSET h c 3', 'HPEXPIREAT h 9 FIELDS 1 c'];
    const later = ['HPERSIST h FIELDS 1 a', 'HPEXPIREAT h 4102444800000 FIELDS 1 c'];
    const fields = ['a 1', 'b 2 9', 'c 3 4102444800000'];
    assert.deepEqual(listLog(...first, ...later), { '0:h': `hash ${JSON.stringify(fields)}@0` });
  });

  it('keeps a string whose expiry was extended before it passed', () => {
    const commands = ['SET a 1 PXAT 5', 'INCR a', 'PEXPIREAT a 7', 'GETEX a PXAT 8', 'APPEND a x'];
    assert.deepEqual(listLog(...commands, 'PEXPIREAT a 9 GT'), { '0:a': '2x@9' });
  });

  it('replaces values of unknown content under the conditions that the server has checked', () => {
    const unknown = ['ARDEL a 0', 'ARDEL b 0', 'ARDEL c 0', 'SETRANGE d 400000000 x'];
    const writes = ['MSETNX a 1 e 1', 'MSETEX 2 b 2 e 2 XX', 'INCR c', 'SET d 4 IFNE x'];
    const values = { '0:a': '1@0', '0:b': '2@0', '0:c': '1@0', '0:d': '4@0', '0:e': '2@0' };
    assert.deepEqual(listLog(...unknown, ...writes), values);
  });

  it('names the keys that it cannot compute, and what is derived from them', () => {
    assert.deepEqual(
      listLog(
        ...['ARSET h 0 1', 'RPUSH l h', 'SORT l BY *->a STORE sorted'],
        ...['DEL l', 'SETRANGE big 400000000 x', 'BITOP NOT not big'],
      ),
      {
        '0:h': 'array',
        '0:sorted': 'array',
        '0:big': 'value of more than 20 MiB',
        '0:not': 'value of more than 20 MiB',
      },
    );
  });

  it('has the deletions and releases of Redis 8 in its streams', () => {
    const first = ['XADD s 1-0 a b', 'XADD s 2-0 a b', 'XADD s 3-0 a b', 'XGROUP CREATE s g 0'];
    const claim = 'XCLAIM s g c 0 1-0 2-0 TIME 1 RETRYCOUNT 1 FORCE JUSTID LASTID 2-0';
    const newer = ['XNACK s g FAIL IDS 1 1-0', 'XACKDEL s g IDS 1 1-0', 'XDELEX s IDS 1 3-0'];
    assert.deepEqual(
      listLog(...first, claim, ...newer),
      listLog(...first, claim, 'XACK s g 1-0', 'XDEL s 1-0 3-0'),
    );
  });

  it('drops the slots that a cluster node has migrated away', () => {
    // The slots of a, b and c are 15495, 3300 and 7365.
    const commands = ['MSET a 1 b 1 c 1', 'CLUSTER FLUSHSLOT 3300', 'TRIMSLOTS RANGES 1 7000 8000'];
    assert.deepEqual(listLog(...commands), { '0:a': '1@0' });
  });

  longTest('keeps large strings right when they do not all fit into the cache', async () => {
    const keys = Array.from({ length: 15 }, (_, n) => `k${n}`);
    const grow = keys.map((key) => `SETRANGE ${key} 19999999 x`);
    const { listing } = readRedisPieces([
      logOf(...grow, 'SETBIT k0 1 1', `DEL ${keys.slice(1).join(' ')}`),
    ]);
    const expected = Buffer.concat([Buffer.of(0x40), Buffer.alloc(19_999_998), Buffer.from('x')]);
    assert.ok(listing['0:k0'] === `${expected.toString('latin1')}@0`);
  });

  it('is refused for a command whose effect is unknown', () => {
    assert.throws(
      () => listLog('EVAL script 0'),
      /the command EVAL, whose effect on keys is unknown/,
    );
    assert.throws(() => listLog('SET a 1 SOON'), /corrupt before byte \d+: .*SET has invalid/);
  });

  it('is either read or rejected when it is corrupt', async () => {
    const lines = await fc.sample<string[]>(command, {
      seed: 1,
      numRuns: 600,
      plugins: [fc.unbiased()],
    });
    const property = fc.property(mutants(lines.map(encodeCommand)), (bytes) => {
      readOrExpectedError(
        () => readRedisPieces([logOf('SET a 1', 'SADD b x'), bytes]),
        ['BAD_OPTION'],
      );
    });
    await fc.assert(property, casesOf(500));
  });
});

describe('a manifest', () => {
  const MANIFEST =
    'file "a b.1.base.aof" seq 1 type b\nfile old seq 1 type h\n' +
    'file x.1.incr.aof seq 1 type i startoffset 0\nfile x.2.incr.aof seq 2 type i\n';

  async function readDirectory(t: TestContext, files: Record<string, Buffer>) {
    const parent = await mkdtemp(join(tmpdir(), 'kvorum-aof-'));
    t.after(() => rm(parent, { recursive: true }));
    await mkdir(join(parent, 'd'));
    await writeFile(join(parent, 'd', 'x.manifest'), MANIFEST);
    for (const [name, log] of Object.entries(files)) await writeFile(join(parent, 'd', name), log);
    return replay(join(parent, 'd'), {});
  }

  it('orders the files, of which only the last may be truncated, and none missing', async (t) => {
    const cut = (line: string) => logOf(line, 'DEL a').subarray(0, -1);
    const first = {
      'a b.1.base.aof': logOf('SET a 1', 'SELECT 3'),
      'x.1.incr.aof': logOf('APPEND a 2'),
    };
    const whole = { ...first, 'x.2.incr.aof': cut('APPEND a 3') };
    const { listing, content } = await readDirectory(t, whole);
    assert.deepEqual(listing, { '0:a': '123@0' });
    assert.match(content.truncatedTail ?? '', /the last 19 bytes of .*x\.2\.incr\.aof/);
    await assert.rejects(readDirectory(t, first), /cannot open .*x\.2\.incr\.aof/);
    const holed = { ...whole, 'x.1.incr.aof': cut('APPEND a 2') };
    await assert.rejects(readDirectory(t, holed), /x\.1\.incr\.aof is truncated/);
  });

  it('never names a file outside its directory, even when corrupt', async () => {
    assert.throws(() => parseManifest('file ../secret seq 1 type b\n', 'm'), /m:1: /);
    const property = fc.property(mutants([Buffer.from(MANIFEST)]), (bytes) => {
      const names = readOrExpectedError(
        () => parseManifest(bytes.toString('latin1'), 'm'),
        ['BAD_OPTION'],
      );
      assert.ok((names ?? []).every((name) => !name.includes('/')));
    });
    await fc.assert(property, casesOf(300));
  });
});
