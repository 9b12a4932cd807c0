// Reads the memory of this process. On Linux that opens a file, which fails while the process has
// too many open files. A report then repeats the last figures, because it must not end the node.

let last: NodeJS.MemoryUsage = process.memoryUsage();

export function readMemoryUsage(): NodeJS.MemoryUsage {
  return updateUsage(() => process.memoryUsage());
}

/** Returns the resident memory in bytes. This is cheaper than readMemoryUsage(). */
export function readResidentBytes(): number {
  return updateUsage(() => ({ ...last, rss: process.memoryUsage.rss() })).rss;
}

function updateUsage(read: () => NodeJS.MemoryUsage): NodeJS.MemoryUsage {
  try {
    last = read();
    return last;
  } catch {
    return last;
  }
}
