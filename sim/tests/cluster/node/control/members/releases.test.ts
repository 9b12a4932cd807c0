// Tests how a cluster records its release, and that it refuses nodes of older releases.

import { deepEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { test } from 'node:test';
import {
  OLDEST_RELEASE,
  OWN_RELEASE,
  UNNUMBERED_RELEASE,
} from '../../../../../../src/base/release.ts';
import { formatCondition } from '../../../../../../src/cluster/node/conditions/condition.ts';
import { withChangedMember, withNextEpoch } from '../../../../../../src/cluster/topology/steps.ts';
import { SimCluster } from '../../../../../cluster/cluster.ts';
import { FakePeer } from '../../../../../cluster/fake-peer.ts';
import { SimWorld } from '../../../../../world/sim-host.ts';

async function startCluster(size: number, release: number) {
  const world = new SimWorld(1);
  const cluster = new SimCluster(world, size, { release });
  const start = async (...names: string[]) => {
    await world.settle(Promise.all(names.map((name) => cluster.start(name))));
    await world.runFor(3_000);
  };
  const upgrade = async (...names: string[]) => {
    cluster.release = OWN_RELEASE;
    for (const name of names) cluster.crash(name);
    await start(...names);
  };
  const decide = async () => {
    equal((await world.settle(cluster.change(withNextEpoch))).kind, 'decided');
  };
  const expectRelease = (expected: number) => {
    const releases = cluster.running().map(({ members }) => members.report().release);
    deepEqual(new Set(releases), new Set([expected]));
  };
  await start(...cluster.names);
  return { world, cluster, start, upgrade, decide, expectRelease };
}

test('the release rises with the last member, and survives restarts without it', async () => {
  const s = await startCluster(3, OLDEST_RELEASE);
  await s.decide();
  await s.upgrade('n1', 'n2');
  await s.decide();
  s.expectRelease(OLDEST_RELEASE);
  const { epoch } = s.cluster.topology;
  await s.upgrade('n3');
  s.expectRelease(OWN_RELEASE);
  equal(s.cluster.topology.epoch, epoch + 1);
  for (const name of s.cluster.names) s.cluster.crash(name);
  await s.start('n1', 'n2');
  s.expectRelease(OWN_RELEASE);
  await s.decide();
  s.expectRelease(OWN_RELEASE);
});

test('a member that is down holds the release back until it is declared lost', async () => {
  const s = await startCluster(3, OLDEST_RELEASE);
  await s.decide();
  s.cluster.crash('n3');
  await s.upgrade('n1', 'n2');
  await s.decide();
  s.expectRelease(OLDEST_RELEASE);
  const id = s.cluster.idOf('n3');
  const change = s.cluster.change((latest) =>
    withChangedMember(latest, id, { membership: 'lost' }),
  );
  await s.world.settle(change);
  s.expectRelease(OWN_RELEASE);
});

test('a held upgrade lets nodes go back, until an operator finishes it', async () => {
  const s = await startCluster(3, OLDEST_RELEASE);
  const finish = () => s.world.settle(s.cluster.node('n2')!.members.finishUpgrade());
  const findNote = () => {
    const conditions = s.cluster.node('n2')!.conditions();
    return conditions.filter(({ kind }) => kind === 'upgrade').map(formatCondition);
  };
  await s.decide();
  await s.upgrade('n1', 'n2');
  match(
    findNote().join(),
    /0\.8\.0 is under way, and these features wait \(.+\): upgrade n3, after which/,
  );
  await rejects(finish(), { code: 'NOT_UPGRADED', message: /not upgraded: n3$/ });
  s.cluster.holdsUpgrade = true;
  await s.upgrade('n3');
  await s.decide();
  s.expectRelease(OLDEST_RELEASE);
  match(
    findNote().join(),
    /held open by n3, and these features wait \(.+\): run kvorum upgrade finish/,
  );

  s.cluster.crash('n1');
  await s.world.runFor(10_000);
  await rejects(finish(), { code: 'NOT_UPGRADED', message: /down: n1$/ });
  s.cluster.release = OLDEST_RELEASE;
  await s.start('n1');
  await rejects(finish(), { code: 'NOT_UPGRADED', message: /not upgraded: n1$/ });
  await s.upgrade('n1', 'n2');
  s.expectRelease(OLDEST_RELEASE);

  for (const attempt of ['first', 'repeated']) equal((await finish()).kind, 'decided', attempt);
  await s.upgrade(...s.cluster.names);
  await s.decide();
  s.expectRelease(OWN_RELEASE);
  deepEqual(findNote(), []);
});

test('a single node that holds the upgrade open keeps the previous release', async () => {
  const s = await startCluster(1, UNNUMBERED_RELEASE);
  s.cluster.holdsUpgrade = true;
  await s.upgrade('n1');
  await s.upgrade('n1');
  s.expectRelease(OLDEST_RELEASE);
  equal((await s.world.settle(s.cluster.node('n1')!.members.finishUpgrade())).kind, 'decided');
  await s.upgrade('n1');
  s.expectRelease(OWN_RELEASE);
});

for (const recorded of [UNNUMBERED_RELEASE, OLDEST_RELEASE - 1]) {
  test(`a cluster that has recorded release ${recorded} refuses it, and admits 0.7.0`, async () => {
    const s = await startCluster(3, recorded);
    const countAlive = () =>
      s.cluster
        .node('n1')!
        .cluster.status()
        .members.filter((each) => each.isAlive).length;
    await s.upgrade('n1', 'n2');
    equal(countAlive(), 2);
    match(JSON.stringify(s.world.logLines()), /or upgrade the older nodes to 0.7.0 first/);
    s.expectRelease(recorded);
    s.cluster.release = OLDEST_RELEASE;
    s.cluster.crash('n3');
    await s.start('n3');
    equal(countAlive(), 3);
    await s.decide();
    s.expectRelease(OLDEST_RELEASE);
  });
}

test('a single node has its release without a decision, and keeps it when it grows', async () => {
  const s = await startCluster(1, OLDEST_RELEASE);
  await s.upgrade('n1');
  s.expectRelease(OWN_RELEASE);
  equal(s.cluster.topology.epoch, 1);
  ok(await s.world.settle(s.cluster.join('n2')));
  s.expectRelease(OWN_RELEASE);
});

test('a node of the previous release may join only until the upgrade is finished', async () => {
  const s = await startCluster(2, OLDEST_RELEASE);
  await s.decide();
  const { members, copies: keyspaces } = s.cluster.topology;
  const member = members.find(({ name }) => name === 'n2')!;
  const join = (release: number) => {
    return s.world.settle(s.cluster.node('n1')!.members.join({ ...member, keyspaces, release }));
  };
  await s.upgrade('n1');
  equal((await join(OLDEST_RELEASE)).kind, 'decided');
  await rejects(join(OLDEST_RELEASE - 1), { fix: /Start it with release 0.7.0/ });
  await s.upgrade('n2');
  await rejects(join(OLDEST_RELEASE), { code: 'BAD_OPTION', fix: /Start it with release 0.8.0/ });
});

test('a peer gets no reply while its release is too old', async () => {
  const { world, cluster } = await startCluster(3, OWN_RELEASE);
  cluster.crash('n3');
  const peer = new FakePeer(world, cluster, 'n3');
  await world.runFor(1_000);
  const replyCounts: number[] = [];
  for (const [requestId, release] of [OWN_RELEASE, OLDEST_RELEASE, OWN_RELEASE + 1].entries()) {
    const message = { kind: 'request', requestId, request: { kind: 'read-clock' } } as const;
    await world.settle(peer.send('n1', message, release));
    await world.runFor(500);
    replyCounts.push(peer.replies.splice(0).length);
  }
  deepEqual(replyCounts, [1, 0, 1]);
  const [condition] = cluster.node('n1')!.conditions();
  match(condition?.problem ?? '', /cannot reach n3 .* release that is too old/);
  match(JSON.stringify(world.logLines()), /Start it with release 0.8.0/);
});
