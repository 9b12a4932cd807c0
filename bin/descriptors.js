// Finds the file descriptors that this process has inherited, such as that of `3<password`. Node.js
// marks low descriptors as close-on-exec, so a launcher would lose them before they are read.

import { existsSync, fstatSync, readdirSync, readFileSync } from 'node:fs';

const DIRECTORY = '/proc/self/fdinfo';
const ACCESS_MODE = 0o3;
const WRITE_ONLY = 0o1;
const CLOSE_ON_EXEC = 0o2000000;

/**
 * Returns the inherited, readable descriptors that `exec` would close; none on other systems than
 * Linux. It must be called before the program opens a file or a socket.
 */
export function listInheritedDescriptors() {
  if (!existsSync(DIRECTORY)) return [];
  const open = readdirSync(DIRECTORY)
    .map(Number)
    .filter((fd) => fd > 2 && fd !== process.channel?.fd && existsSync(`${DIRECTORY}/${fd}`))
    .map((fd) => ({ fd, flags: readFlags(fd), stats: fstatSync(fd) }));
  // Node.js holds both ends of its own pipes.
  const written = open.filter(({ flags }) => (flags & ACCESS_MODE) === WRITE_ONLY);
  return open
    .filter(({ flags }) => (flags & CLOSE_ON_EXEC) !== 0)
    .filter(({ stats }) => stats.isFile() || stats.isFIFO() || stats.isSocket())
    .filter(({ stats }) => !written.some((each) => each.stats.ino === stats.ino))
    .map(({ fd }) => fd);
}

function readFlags(fd) {
  const [, octal] = /^flags:\s*(\d+)/m.exec(readFileSync(`${DIRECTORY}/${fd}`, 'latin1')) ?? [];
  return Number.parseInt(octal, 8);
}
