// The disk space that a migration leaves free for the writes of clients. A plan must keep it on
// each node that gains data, and a receiver pauses before it would use it (transfer-room.ts).
//
// It consists of the engine's reserve, below which a node refuses writes, and of room for the data
// to grow. That room depends on the data, so that a small cluster can move beside large files.

/** The data may grow by this share, but by no more than the engine's reserve. */
const GROWTH_SHARE = 1 / 4;
/** The part of the room for growth that an urgent transfer leaves free. */
const URGENT_SHARE = 1 / 4;

export function moveReserveBytes(diskReservedBytes: number, dataBytes: number): number {
  return diskReservedBytes + computeGrowthBytes(diskReservedBytes, dataBytes);
}

/**
 * The smaller reserve of a rebuild, which restores copies that reads depend on, and of a node that
 * gives up more slots than it gains, whose disk is better off when the migration ends.
 */
export function urgentReserveBytes(diskReservedBytes: number, dataBytes: number): number {
  return diskReservedBytes + URGENT_SHARE * computeGrowthBytes(diskReservedBytes, dataBytes);
}

function computeGrowthBytes(diskReservedBytes: number, dataBytes: number): number {
  return Math.min(diskReservedBytes, GROWTH_SHARE * dataBytes);
}
