// Events that concern the disks.

import { tableNumberOf } from '../../../src/parts/storage/table-entry.ts';
import type { EventContext } from './event.ts';

const DISK_BYTES = 1024 ** 3;
/** Several checks of the free space, and a flush. */
const FILLED_MS = 3_000;

export async function rebuildNode({ cluster, operator, random }: EventContext) {
  const name = random.pick(cluster.names);
  await operator.stopWhenSafe(name);
  cluster.machineOf(name).wipeDisk();
  await operator.start(name);
}

/** Damages the newest table of a node, which has keys that are about to expire. */
export async function damageTable({ cluster, operator, random }: EventContext) {
  const name = random.pick(cluster.names);
  const { directory } = cluster.machineOf(name);
  const listTables = () => {
    return directory.durableFiles().flatMap(([file]) => (tableNumberOf(file) ? file : []));
  };
  const countFound = () => cluster.node(name)?.metrics().engine.scrub.damageFound as number;
  const foundBefore = countFound();
  // A compaction may replace a damaged table without reading the damaged block.
  while (countFound() === foundBefore) {
    const old = listTables();
    const findNewTable = () => listTables().findLast((file) => !old.includes(file));
    await operator.waitUntil(`${name} has a new table`, () => findNewTable() !== undefined);
    const table = findNewTable() as string;
    directory.flipBit(table, random.between(0, directory.sizeOf(table) >> 1));
    await operator.waitUntil(`${table} is replaced`, () => !directory.names().includes(table));
  }
}

/** The disks stay this full for the rest of the run. */
export async function fillDisks({ cluster, world }: EventContext) {
  for (const name of cluster.names) {
    const { directory } = cluster.machineOf(name);
    directory.setCapacity(DISK_BYTES);
    directory.foreignBytes = 0.75 * DISK_BYTES - directory.usedBytes();
  }
  await world.sleep(FILLED_MS);
}
