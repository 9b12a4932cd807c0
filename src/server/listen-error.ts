// The error for a server that cannot bind its address.

import { KvorumError } from '../base/errors.ts';
import type { Address } from '../base/ids.ts';

/** Describes why listening failed. `flag` is the option that sets the address. */
export function listenError(
  address: Address,
  flag: '--listen' | '--http' | '--peer' | '--metrics-listen' | `--${'sentinel' | 'replica'}-port`,
  cause: unknown,
): KvorumError {
  const code = cause instanceof Error && 'code' in cause ? cause.code : undefined;
  if (code === 'EADDRINUSE') {
    const message = `another process already listens on ${address}`;
    const fix = `Stop the process that uses the port, or choose another port with ${flag}.`;
    return new KvorumError('PORT_IN_USE', message, fix, cause);
  }
  const fix = `Set ${flag} to an address of this machine and a port that you are allowed to bind.`;
  return new KvorumError('BAD_OPTION', `cannot listen on ${address}: ${code}`, fix, cause);
}
