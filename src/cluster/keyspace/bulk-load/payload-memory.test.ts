import { deepEqual, equal, notEqual, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { SimWorld } from '../../../../sim/world/sim-host.ts';
import { PayloadMemory } from './payload-memory.ts';

function createMemory() {
  const world = new SimWorld(1);
  const { clock, jobs } = world.node('n1').boot();
  return { world, memory: new PayloadMemory(clock, jobs) };
}

test('memory is reused only after its last reference is released', () => {
  const { memory } = createMemory();
  const first = memory.take(5_000);
  const part = memory.share(first.subarray(100, 200));
  equal(part.buffer, first.buffer);
  memory.release(first);
  notEqual(memory.take(5_000).buffer, first.buffer);
  memory.release(part);
  throws(() => memory.release(part), /released once/);
  equal(memory.take(6_000).buffer, first.buffer);
});

test('other bytes are copied, into the smallest buffer that suffices', () => {
  const { memory } = createMemory();
  const buffers = [100_000, 10, 20_000].map((length) => memory.take(length));
  for (const bytes of buffers) memory.release(bytes);
  const source = Buffer.alloc(10_000, 'abc');
  const copy = memory.share(source);
  equal(copy.buffer, buffers[2]?.buffer);
  deepEqual(copy, source);
});

test('a small request gets no large buffer', () => {
  const { memory } = createMemory();
  memory.release(memory.take(100_000));
  equal(memory.take(10).buffer.byteLength, 4096);
});

test('memory that no load has used for a while is given up', async () => {
  const { memory, world } = createMemory();
  const bytes = memory.take(10);
  memory.release(bytes);
  await world.runFor(6_000);
  notEqual(memory.take(10).buffer, bytes.buffer);
});
