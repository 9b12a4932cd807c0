// Binds the address of a server, and explains why that fails.

import { once } from 'node:events';
import type { Server } from 'node:net';
import { KvorumError } from '../../errors.ts';
import { type Address, splitAddress } from '../../ids.ts';
import { errnoOf } from '../disk/node-disk-file.ts';
import { RAISE_LIMIT_FIX } from '../open-file-limit.ts';

export type ListenFlag =
  '--listen' | '--http' | '--peer' | '--metrics-listen' | `--${'sentinel' | 'replica'}-port`;

/** Lets a server listen. Rejects with a listenError(). */
export async function listenOn(
  server: Server,
  address: Address,
  { flag, backlog }: { flag: ListenFlag; backlog?: number },
): Promise<void> {
  try {
    await once(server.listen({ ...splitAddress(address), backlog }), 'listening');
  } catch (cause) {
    throw listenError(address, flag, cause);
  }
}

/** Returns PORT_IN_USE, IO_ERROR or BAD_OPTION. `flag` is the option that sets the address. */
export function listenError(address: Address, flag: ListenFlag, cause: unknown): KvorumError {
  const code = errnoOf(cause);
  if (code === 'EADDRINUSE') {
    const message = `another process already listens on ${address}`;
    const fix = `Stop the process that uses the port, or choose another port with ${flag}.`;
    return new KvorumError('PORT_IN_USE', message, fix, cause);
  }
  const message = `cannot listen on ${address}: ${code}`;
  if (code === 'EMFILE' || code === 'ENFILE') {
    return new KvorumError('IO_ERROR', message, RAISE_LIMIT_FIX, cause);
  }
  const fix = `Set ${flag} to an address of this machine and a port that you are allowed to bind.`;
  return new KvorumError('BAD_OPTION', message, fix, cause);
}

/** Explains an error of listen() if this machine lacks the address; else returns undefined. */
export function explainMissingAddress(cause: unknown): string | undefined {
  const { code, syscall } = (cause ?? {}) as NodeJS.ErrnoException;
  if (syscall === 'getaddrinfo') return 'the host name does not resolve';
  const isMissing = code === 'EADDRNOTAVAIL' || code === 'ENODEV';
  return isMissing ? 'this machine does not have that address' : undefined;
}
