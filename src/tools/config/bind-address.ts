// Determines the address on which a server listens.
//
// The wildcard `[::]` accepts IPv6 and IPv4, so that one image or manifest suits every network. A
// kernel without IPv6 cannot open such a socket, and gets `0.0.0.0` instead.

import { networkInterfaces } from 'node:os';
import { badOption } from '../../base/errors.ts';
import { type Address, joinAddress, splitAddress } from '../../base/ids.ts';
import type { ConfigFile } from './config-schema.ts';
import { parseAddressSetting, type Setting, type Settings } from './node-setting.ts';

/** Returns the address to listen on; undefined if the setting is absent. Throws BAD_OPTION. */
export function bindAddress(
  setting: Setting | undefined,
  hasIpv6 = machineHasIpv6,
): Address | undefined {
  if (setting === undefined) return undefined;
  const address = parseAddressSetting(setting);
  const { host, port } = splitAddress(address);
  if (port === 0) {
    const fix = 'Give the advertised port, or the port that it is mapped to.';
    throw badOption(`${setting.from} has port 0`, fix);
  }
  return host === '::' && !hasIpv6() ? joinAddress('0.0.0.0', port) : address;
}

/**
 * Returns the address for `peer = "auto"`, with which one container image suits a node on its own
 * and a member of a cluster. The only member of a list can gain peers if it authenticates them.
 */
export function choosePeerBind(settings: Settings, file: ConfigFile): string {
  const listed = settings.get('cluster')?.value.split(',').length ?? file.members?.length ?? 0;
  const authenticates = settings.has('cluster-secret-file') || settings.has('tls-ca');
  const hasPeers = settings.has('join') || listed > (authenticates ? 0 : 1);
  return hasPeers ? '[::]:9001' : '127.0.0.1:9001';
}

function machineHasIpv6(): boolean {
  try {
    const addresses = Object.values(networkInterfaces()).flat();
    return addresses.some((address) => address?.family === 'IPv6');
  } catch {
    // A sandbox may hide the interfaces. The setting then counts as it is written.
    return true;
  }
}
