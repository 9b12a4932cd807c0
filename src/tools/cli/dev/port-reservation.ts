// Reserves ports for temporary clusters, so that clusters which start at the same time never choose
// the same port, and a killed node finds its ports free when it restarts.
//
// The Redis ports are divided into blocks. A process owns a block while it listens on the block's
// lock port, so the kernel decides races and releases the blocks of a killed process. All ports are
// below 32768, where the range for outgoing connections begins.
//
//   12000–12999   Redis ports
//   13000–16999   HTTP, peer, Sentinel and replica ports
//   17000–31999   three more such bands
//   32000–32199   locks

import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type Server } from 'node:net';
import { KvorumError } from '../../../base/errors.ts';
import { HTTP_OFFSET, PEER_OFFSET } from '../../config/member-list.ts';
import { REPLICA_OFFSET, SENTINEL_OFFSET } from '../../config/sentinel-config.ts';
import { firstTakenPort } from './dev-layout.ts';

const OFFSETS = [0, HTTP_OFFSET, PEER_OFFSET, SENTINEL_OFFSET, REPLICA_OFFSET];
const FIRST_PORT = 12_000;
const BAND_PORTS = 5_000;
const BANDS = 4;
const BLOCK_PORTS = 20;
const BLOCKS_PER_BAND = HTTP_OFFSET / BLOCK_PORTS;
const BLOCKS = BANDS * BLOCKS_PER_BAND;
const FIRST_LOCK_PORT = FIRST_PORT + BANDS * BAND_PORTS;

/**
 * Reserves all ports of `count` consecutive nodes until this process ends, and returns the first
 * Redis port. Rejects with PORT_IN_USE. The search begins at the block `start`, which is random
 * because the clients of a stopped cluster may still be reconnecting.
 */
export async function reservePorts(count: number, start = randomInt(BLOCKS)): Promise<number> {
  const blockCount = Math.ceil(count / BLOCK_PORTS);
  for (let attempt = 0; attempt < BLOCKS; attempt++) {
    const block = (start + attempt) % BLOCKS;
    const inBand = block % BLOCKS_PER_BAND;
    if (inBand + blockCount > BLOCKS_PER_BAND) continue;
    const band = Math.floor(block / BLOCKS_PER_BAND);
    const first = FIRST_PORT + band * BAND_PORTS + inBand * BLOCK_PORTS;
    const locks = await Promise.all(Array.from({ length: blockCount }, (_, i) => lock(block + i)));
    if (!locks.includes(undefined) && (await arePortsFree(first, count))) return first;
    for (const server of locks) server?.close();
  }
  const why = `no block of ports from ${FIRST_PORT} to ${FIRST_LOCK_PORT + BLOCKS - 1} is free`;
  throw new KvorumError('PORT_IN_USE', why, `Run fewer than ${BLOCKS} clusters at a time.`);
}

/** Whether all ports of `count` consecutive nodes are free. `first` is the first Redis port. */
async function arePortsFree(first: number, count: number): Promise<boolean> {
  for (const offset of OFFSETS) {
    const ports = Array.from({ length: count }, (_, i) => first + offset + i);
    if ((await firstTakenPort(ports)) !== undefined) return false;
  }
  return true;
}

/** Returns undefined if the block has an owner. */
function lock(block: number): Promise<Server | undefined> {
  const server = createServer((socket) => socket.destroy()).unref();
  return once(server.listen(FIRST_LOCK_PORT + block, '127.0.0.1'), 'listening').then(
    () => server,
    () => undefined,
  );
}
