// When all nodes stop at about the same time, none waits for the timeout of a request to another.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { findRoles, KEY, put, started, textOf } from '../../../cluster/led-slot.ts';

/** In simulated time. A request times out after 3 s. */
const STOP_MS_MAX = 500;
/** In such a series, the leader holds each commit for the next write (held-commit.ts). */
const SERIES = { writes: 40, gapMs: 20 };

for (const delayMs of [0, 10]) {
  test(`a leader that stops ${delayMs} ms after its followers does not wait for them`, async () => {
    const setting = await started();
    const { cluster, node, world } = setting;
    const { leader, next } = await findRoles(setting);
    for (let number = 1; number <= SERIES.writes; number++) {
      await world.runFor(SERIES.gapMs);
      equal((await world.settle(node(leader).write(put(KEY, String(number))))).kind, 'ok');
    }
    const beganMs = world.nowMs;
    const stops = cluster.names.filter((name) => name !== leader).map((name) => cluster.stop(name));
    await world.runFor(delayMs);
    await world.settle(Promise.all([...stops, cluster.stop(leader)]));
    ok(world.nowMs - beganMs < STOP_MS_MAX, `the stop took ${world.nowMs - beganMs} ms`);

    await world.settle(Promise.all(cluster.names.map((name) => cluster.start(name))));
    await world.runUntil(() => cluster.running().every((each) => each.served().writes === 'all'));
    equal(await world.settle(textOf(node(next))), String(SERIES.writes));
    await world.settle(cluster.closeAll());
  });
}
