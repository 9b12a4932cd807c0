import { deepEqual, equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { type DataChange, forecastRoom, type NodeDisk } from './disk-room.ts';

const MB = 1024 * 1024;
const UNCHANGED = { gainedBytes: 0, releasedBytes: 0, pendingBytes: 0 };

/** A node with a disk of 1,000 MB of its own, on which moves keep 100 MB free. */
function nodeWith(
  node: string,
  usedMb: number,
  change: Partial<DataChange>,
  disk: Partial<NodeDisk> = {},
): DataChange {
  const space = { id: node, totalBytes: 1_000 * MB, freeBytes: (1_000 - usedMb) * MB };
  const data = { reservedBytes: 50 * MB, liveBytes: usedMb * MB, deadBytes: 0 };
  return { node, ...UNCHANGED, disk: { ...space, ...data, ...disk }, ...change };
}

function listMissingMb(...changes: DataChange[]) {
  return forecastRoom(changes).disks.map(({ missingBytes }) => missingBytes && missingBytes / MB);
}

test('a disk needs room for its gain, a twentieth more, and the reserve', () => {
  const gain = { gainedBytes: 200 * MB };
  deepEqual(listMissingMb(nodeWith('n1', 690, gain), nodeWith('n2', 700, gain)), [0, 10]);
  const { disks, shortages } = forecastRoom([nodeWith('n2', 700, gain)]);
  deepEqual([disks[0]?.usedBytes, disks[0]?.usedBytesAfter], [700 * MB, 900 * MB]);
  deepEqual(shortages, [
    'the disk of n2 lacks 10 MB (the move needs 210 MB and a reserve of 100 MB, but finds 300 MB)',
  ]);
});

test('little data needs little more than the reserve, on a disk that other files fill', () => {
  const gain = { gainedBytes: 4 * MB };
  const small = { liveBytes: 4 * MB };
  equal(listMissingMb(nodeWith('n1', 940, gain, small))[0], 0);
  match(forecastRoom([nodeWith('n1', 945, gain, small)]).shortages.join(), /a reserve of 52 MB/);
  const halfReserved = { ...small, reservedBytes: 500 * MB };
  equal(listMissingMb(nodeWith('n1', 4, gain, halfReserved))[0], 0);
});

test('dead bytes count as free, and what a running migration brings as used', () => {
  const gain = { gainedBytes: 200 * MB };
  const withDead = nodeWith('n1', 800, gain, { deadBytes: 110 * MB });
  const receiving = nodeWith('n2', 600, { ...gain, pendingBytes: 100 * MB });
  deepEqual(listMissingMb(withDead, receiving), [0, 10]);
});

test('a full disk has room for a plan that relieves it, or that leaves it alone', () => {
  const relieved = nodeWith('n1', 1_000, { gainedBytes: 90 * MB, releasedBytes: 100 * MB });
  const overbooked = nodeWith('n3', 900, { pendingBytes: 300 * MB });
  deepEqual(listMissingMb(relieved, nodeWith('n2', 1_000, {}), overbooked), [0, 0, 0]);
});

test('nodes on one file system share its free space, and what they release', () => {
  const shared = { id: 'shared', liveBytes: 100 * MB };
  const gaining = ['n1', 'n1~2', 'n2'].map((name) => {
    return nodeWith(name, 700, { gainedBytes: 80 * MB }, shared);
  });
  const { disks, shortages } = forecastRoom(gaining);
  deepEqual(
    disks.map(({ changeBytes, liveBytes, node }) => [node, liveBytes, changeBytes]),
    [
      ['n1', 200 * MB, 160 * MB],
      ['n2', 100 * MB, 80 * MB],
    ],
  );
  equal(shortages.length, 1);
  match(shortages[0] as string, /^the disk of n1, n2 lacks 52 MB/);

  const leaving = (usedMb: number) => nodeWith('n3', usedMb, { releasedBytes: 240 * MB }, shared);
  deepEqual(listMissingMb(...gaining, leaving(700)), [0, 0, 0]);
  deepEqual(listMissingMb(...gaining, leaving(900)), [31.5, 31.5, 31.5], 'slots in transit');
});

test('only the change is known of a node that is down', () => {
  const down = { node: 'n1', disk: undefined, ...UNCHANGED, gainedBytes: MB };
  deepEqual(forecastRoom([down]), { disks: [{ node: 'n1', changeBytes: MB }], shortages: [] });
});
