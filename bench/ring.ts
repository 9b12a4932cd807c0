// Measures the quality of the rings that src/ring plans, and the planning time. All figures except
// the times are exact and the same on every machine. For ratios `a / b`, 1 is the best value.
//
//   rows       runs of consecutive slots per node: rows of CLUSTER SLOTS
//   primary    most slots owned / share by capacity
//   replica    most slots held at N = 3 / the same in the best possible ring (candidate-ring.ts)
//   min        the same for the member that holds the fewest slots
//   worst      largest replica figure of all intermediate rings
//   takeover   largest share of one node's slots that moves to one other node when it fails
//   moved      slots that change owner / fewest possible
//   copied     replicas that must be copied / fewest possible

import { SLOT_COUNT, type Slot } from '../src/base/ids.ts';
import { idealLoads } from '../src/ring/candidate-ring.ts';
import { placeTokens } from '../src/ring/placement.ts';
import { type PreferenceTable, preferenceLists } from '../src/ring/preference-list.ts';
import { rebalance } from '../src/ring/rebalance.ts';
import { type Member, type Ring, runsOf, slotsOwned } from '../src/ring/ring.ts';

const N = 3;
const SIZES = [3, 5, 10, 30, 100, 300, 1000];

type Location = Partial<Omit<Member, 'id'>>;

const UNEVEN: readonly (readonly [
  name: string,
  locationOf: (i: number) => Location,
  size: number,
])[] = [
  ['capacity 1 2 4', (i) => ({ capacity: [1, 2, 4][i % 3] ?? 1 }), 12],
  ['capacity 1 2 4', (i) => ({ capacity: [1, 2, 4][i % 3] ?? 1 }), 60],
  ['capacity 1…4', (i) => ({ capacity: 1 + ((i * 7) % 31) / 10 }), 100],
  ['3 racks', (i) => ({ rack: `r${i % 3}` }), 9],
  ['3 racks', (i) => ({ rack: `r${i % 3}` }), 60],
  ['2 racks', (i) => ({ rack: `r${i % 2}` }), 20],
  ['racks 10 10 5', (i) => ({ rack: `r${Math.floor(i / 10)}` }), 25],
  ['5 racks, 1 2 4', (i) => ({ rack: `r${i % 5}`, capacity: [1, 2, 4][i % 3] ?? 1 }), 60],
  ['4 per host', (i) => ({ host: `h${Math.floor(i / 4)}` }), 16],
  ['4 per host', (i) => ({ host: `h${Math.floor(i / 4)}` }), 80],
];

export async function run(print: (line: string) => void): Promise<void> {
  print('A new ring of S equal nodes; then one node joins; then one node leaves');
  print(row('S', [...QUALITY, 'placement', 'table', ...CHANGE, ...CHANGE], 7));
  for (const size of SIZES) print(newRing(size));
  print('');
  print('Joined one by one from 3 nodes to S; then 100 alternating leaves and joins');
  print(row('S', [...QUALITY, 'worst', 'moved', 'copied', 'ms each'], 7));
  for (const line of series()) print(line);
  print('');
  print('Unequal nodes: new, and after 20 alternating leaves and joins');
  print(row('', ['S', ...QUALITY, 'worst', 'moved'], 24));
  for (const [name, locationOf, size] of UNEVEN) {
    const members = createMembers(size, locationOf);
    const ring = placeTokens(members, { n: N });
    print(row(`${name}, new`, [`${size}`, ...qualityCells(ring)], 24));
    const churn = applyChurn(ring, locationOf, 40);
    const worst = [churn.replica.toFixed(3), churn.moved.toFixed(3)];
    print(row(`${name}, changed`, [`${size}`, ...qualityCells(churn.ring), ...worst], 24));
  }
}

const QUALITY = ['rows', 'primary', 'replica', 'min', 'takeover'];
const CHANGE = ['moved', 'copied', 'ms'];

function newRing(size: number): string {
  const members = createMembers(size);
  const [ring, placeMs] = timed(() => placeTokens(members, { n: N }));
  const [, tableMs] = timed(() => preferenceLists(ring, N));
  const joined = measureChange(ring, [...members, createMember(size)]);
  const left = measureChange(ring, members.slice(1));
  const cells = [...qualityCells(ring), ms(placeMs), ms(tableMs), ...joined.cells, ...left.cells];
  return row(`${size}`, cells, 7);
}

function* series(): Generator<string> {
  let ring = placeTokens(createMembers(3), { n: N });
  let moved = 0;
  let copied = 0;
  let worstReplica = 0;
  let totalMs = 0;
  for (let size = 4; size <= 100; size++) {
    const change = measureChange(ring, [...ring.members, createMember(size - 1)]);
    ring = change.ring;
    worstReplica = Math.max(worstReplica, largestReplica(ring));
    moved = Math.max(moved, change.moved);
    copied = Math.max(copied, change.copied);
    totalMs += change.ms;
    if (![10, 20, 50, 100].includes(size)) continue;
    const figures = [
      worstReplica.toFixed(3),
      moved.toFixed(3),
      copied.toFixed(3),
      ms(totalMs / (size - 3)),
    ];
    yield row(`${size}`, [...qualityCells(ring), ...figures], 7);
    if (size !== 20 && size !== 100) continue;
    const churn = applyChurn(ring, () => ({}), 200);
    const after = [
      churn.replica.toFixed(3),
      churn.moved.toFixed(3),
      churn.copied.toFixed(3),
      ms(churn.ms / 200),
    ];
    yield row(`${size} ±`, [...qualityCells(churn.ring), ...after], 7);
  }
}

/** Alternately removes a member and adds a similar member. Returns the worst figures seen. */
function applyChurn(start: Ring, locationOf: (i: number) => Location, changes: number) {
  const worst = { ring: start, replica: 0, moved: 0, copied: 0, ms: 0 };
  let members = [...start.members];
  let removedIndex = 0;
  for (let i = 0; i < changes; i++) {
    if (i % 2 === 0) {
      removedIndex = (i * 37) % members.length;
      members = members.toSpliced(removedIndex, 1);
    } else {
      members = members.toSpliced(removedIndex, 0, {
        ...createMember(5_000 + i, locationOf(removedIndex)),
      });
    }
    const change = measureChange(worst.ring, members);
    worst.ring = change.ring;
    worst.replica = Math.max(worst.replica, largestReplica(change.ring));
    worst.moved = Math.max(worst.moved, change.moved);
    worst.copied = Math.max(worst.copied, change.copied);
    worst.ms += change.ms;
  }
  return worst;
}

function measureChange(before: Ring, members: readonly Member[]) {
  const [ring, elapsedMs] = timed(() => rebalance(before, members, { n: N }));
  const moved = countMoved(before, ring) / fewestMoves(before, members);
  const copied = countCopied(before, ring) / fewestCopies(before, ring);
  const cells = [moved.toFixed(3), copied.toFixed(3), ms(elapsedMs)];
  return { ring, moved, copied, ms: elapsedMs, cells };
}

function countMoved(before: Ring, after: Ring): number {
  const idBefore = before.members.map(({ id }) => id);
  const idAfter = after.members.map(({ id }) => id);
  const changes = (owner: number, slot: number) =>
    idBefore[owner] !== idAfter[after.owners[slot] as number];
  return before.owners.reduce((sum, owner, slot) => sum + Number(changes(owner, slot)), 0);
}

/**
 * Returns the minimum number of slots that must move: the share of a joining member, or the slots
 * of a leaving member.
 */
function fewestMoves(before: Ring, members: readonly Member[]): number {
  const remainingIds = new Set(members.map(({ id }) => id));
  const known = new Set(before.members.map(({ id }) => id));
  const total = members.reduce((sum, { capacity }) => sum + capacity, 0);
  const joining = members.filter(({ id }) => !known.has(id));
  const joiningShare = joining.reduce(
    (sum, { capacity }) => sum + (SLOT_COUNT * capacity) / total,
    0,
  );
  const owned = slotsOwned(before);
  const left = before.members.reduce(
    (sum, { id }, i) => sum + (remainingIds.has(id) ? 0 : (owned[i] as number)),
    0,
  );
  return Math.max(joiningShare, left);
}

function countCopied(before: Ring, after: Ring): number {
  const held = replicasByMember(before, preferenceLists(before, N));
  let copied = 0;
  for (const [id, slots] of replicasByMember(after, preferenceLists(after, N))) {
    const heldBefore = held.get(id);
    for (const [slot, holds] of slots.entries())
      copied += Number(holds > (heldBefore?.[slot] ?? 0));
  }
  return copied;
}

/**
 * Returns the minimum number of replicas that must be copied: the sum of the load that members
 * gain.
 */
function fewestCopies(before: Ring, after: Ring): number {
  const held = replicasByMember(before, preferenceLists(before, N));
  let fewest = 0;
  for (const [id, slots] of replicasByMember(after, preferenceLists(after, N))) {
    fewest += Math.max(0, countSlots(slots) - countSlots(held.get(id)));
  }
  return Math.max(1, fewest);
}

/** Returns an array for each member, with 1 at each slot that the member replicates. */
function replicasByMember(ring: Ring, table: PreferenceTable): Map<string, Uint8Array> {
  const held = ring.members.map(() => new Uint8Array(SLOT_COUNT));
  for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
    for (const member of table.primaries(slot)) (held[member] as Uint8Array)[slot] = 1;
  }
  return new Map(ring.members.map(({ id }, i) => [id, held[i] as Uint8Array]));
}

function countSlots(slots: Uint8Array | undefined): number {
  return slots?.reduce((sum, holds) => sum + holds, 0) ?? 0;
}

function qualityCells(ring: Ring): string[] {
  const { members } = ring;
  const table = preferenceLists(ring, N);
  const total = members.reduce((sum, { capacity }) => sum + capacity, 0);
  const owned = slotsOwned(ring);
  const primary = members.map(
    ({ capacity }, i) => ((owned[i] as number) * total) / (SLOT_COUNT * capacity),
  );
  const replica = replicaLoads(ring, table);
  return [
    (runsOf(ring).length / members.length).toFixed(1),
    Math.max(...primary).toFixed(3),
    Math.max(...replica).toFixed(3),
    Math.min(...replica).toFixed(3),
    largestSuccessorShare(ring, table, owned).toFixed(2),
  ];
}

/** Returns the replica load of each member divided by its ideal load. */
function replicaLoads(ring: Ring, table: PreferenceTable): number[] {
  const ideal = idealLoads(ring.members, table.n);
  const loads = new Float64Array(ring.members.length);
  for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
    for (const member of table.primaries(slot)) loads[member] = (loads[member] as number) + 1;
  }
  return Array.from(loads, (load, i) => load / (ideal[i] as number));
}

function largestReplica(ring: Ring): number {
  return Math.max(...replicaLoads(ring, preferenceLists(ring, N)));
}

function largestSuccessorShare(ring: Ring, table: PreferenceTable, owned: Uint32Array): number {
  const inherited = new Map<string, number>();
  let largest = 0;
  for (const [slot, owner] of ring.owners.entries()) {
    const pair = `${owner} ${table.primaries(slot as Slot)[1]}`;
    const count = (inherited.get(pair) ?? 0) + 1;
    inherited.set(pair, count);
    largest = Math.max(largest, count / (owned[owner] as number));
  }
  return largest;
}

function createMembers(size: number, locationOf: (i: number) => Location = () => ({})): Member[] {
  return Array.from({ length: size }, (_, i) => createMember(i, locationOf(i)));
}

function createMember(i: number, location: Location = {}): Member {
  const id = i.toString(16).padStart(40, '0') as Member['id'];
  return { id, host: `h${i}`, rack: 'r', dataCenter: 'dc', capacity: 1, ...location };
}

function timed<T>(work: () => T): [result: T, ms: number] {
  const start = performance.now();
  const result = work();
  return [result, performance.now() - start];
}

function ms(duration: number): string {
  return `${duration.toFixed(1)} ms`;
}

function row(name: string, cells: readonly string[], width: number): string {
  return name.padEnd(width) + cells.map((cell) => cell.padStart(10)).join('');
}

if (import.meta.main) await run(console.log);
