// The disk space that a migration leaves free for the writes of clients. A plan must keep it on
// each node that gains data, and a receiver pauses before it would use it (transfer-room.ts).

/** Half of the result lies above the engine's reserve, below which a node refuses writes. */
export function moveReserveBytes(diskReservedBytes: number): number {
  return 2 * diskReservedBytes;
}

/** A rebuild restores copies that reads depend on, so it may use more space than a migration. */
export function rebuildReserveBytes(diskReservedBytes: number): number {
  return 1.25 * diskReservedBytes;
}
