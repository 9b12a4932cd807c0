import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { TestConnection } from '../../../../test/support/server/test-connection.ts';
import { NodeStore } from '../../../../test/support/server/test-node-store.ts';
import { fitCommandsToMemory } from '../../../parts/datatypes/command-memory.ts';

const MIB = 1024 * 1024;

test('XREADGROUP without COUNT reads a backlog of large entries in parts', async (context) => {
  // With so little memory, a part of a reply has 8 MiB.
  fitCommandsToMemory(0);
  context.after(() => fitCommandsToMemory(Number.POSITIVE_INFINITY));
  const client = new TestConnection(new NodeStore());
  for (const [index, bytes] of [9 * MIB, 1, 5 * MIB, 4 * MIB, 1].entries()) {
    const words = ['XADD', 's', `${index + 1}-0`, 'f'].map((word) => Buffer.from(word));
    await client.runWords([...words, Buffer.alloc(bytes)]);
  }
  await client.run('XGROUP CREATE s g 0');
  const idsAfter = async (id: string) => {
    const reply = await client.run(`XREADGROUP GROUP g c STREAMS s ${id}`);
    const [[, entries]] = reply as [[Buffer, [string, Buffer[]][]]];
    return entries.map(([each]) => String(each)).join();
  };
  const parts = ['1-0', '2-0,3-0', '4-0,5-0'];
  deepEqual([await idsAfter('>'), await idsAfter('>')], parts.slice(0, 2));
  equal(((await client.run('XPENDING s g')) as [number])[0], 3);
  equal(await idsAfter('>'), parts[2]);
  deepEqual([await idsAfter('0'), await idsAfter('1-0'), await idsAfter('3-0')], parts);
});

test('XREADGROUP claims a pending id that is added again after XSETID', async () => {
  const client = new TestConnection(new NodeStore());
  const run = async (...lines: string[]) => {
    for (const line of lines) await client.run(line);
  };
  const claim = async () => {
    const reply = await client.run('XREADGROUP GROUP g b CLAIM 0 STREAMS s >');
    const entries = Array.isArray(reply) ? (reply as [[Buffer, [string, Buffer[]][]]])[0][1] : [];
    return entries.map(([id, [, value]]) => `${id} ${value}`).sort();
  };
  await run('XADD s 5 f old', 'XADD s 7 f old', 'XGROUP CREATE s g 0');
  await run('XREADGROUP GROUP g a STREAMS s >', 'XTRIM s MAXLEN 0');
  deepEqual(await claim(), []);
  await run('XSETID s 1');
  deepEqual(await claim(), []);
  await run('XADD s 5 f new');
  deepEqual(await claim(), ['5-0 new']);
  await run('XADD s 7 f new');
  deepEqual(await claim(), ['5-0 new', '7-0 new']);
});
