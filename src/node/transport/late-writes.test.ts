import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LagMeter } from './late-writes.ts';
import { RequestDeduplicator } from './remote-peers.ts';

const SENDER = 1;

test('messages of an unknown sender never count as late', () => {
  assert.equal(new LagMeter().lateMs(SENDER, 0, 99_999), 0);
});

test('a sender whose clock is an hour off does not seem late', () => {
  for (const skewMs of [-3_600_000, 0, 3_600_000]) {
    const meter = new LagMeter();
    for (let ms = 0; ms < 60_000; ms += 500) meter.record(SENDER, ms + skewMs, ms + 2);
    assert.equal(meter.lateMs(SENDER, 60_000 + skewMs, 60_002), 0);
    assert.equal(meter.lateMs(SENDER, 60_000 + skewMs, 60_102), 100);
  }
});

test('messages that waited during our own pause are late', () => {
  const meter = new LagMeter();
  for (let ms = 0; ms <= 30_000; ms += 500) meter.record(SENDER, ms, ms + 1);
  const resumedMs = 90_000;
  for (let ms = 30_500; ms < resumedMs; ms += 500) meter.record(SENDER, ms, resumedMs);
  assert.equal(meter.lateMs(SENDER, 31_000, resumedMs), resumedMs - 31_000 - 1);
});

test("a backward step of the sender's clock is forgotten after two windows", () => {
  const meter = new LagMeter();
  meter.record(SENDER, 0, 0);
  const stepMs = 3_600_000;
  for (let ms = 500; ms <= 25_000; ms += 500) meter.record(SENDER, ms, ms + stepMs);
  assert.equal(meter.lateMs(SENDER, 25_500, 25_500 + stepMs), 0);
});

test('only the first of two equal requests counts, even after many others', () => {
  const deduplicator = new RequestDeduplicator();
  for (let id = 0; id < 100_000; id++) {
    assert.ok(deduplicator.isFirst(SENDER, id));
    if (id >= 30_000) assert.ok(!deduplicator.isFirst(SENDER, id - 30_000));
  }
  assert.ok(deduplicator.isFirst(SENDER + 1, 99_999));
});
