// The settings for Sentinel clients. The Sentinel port and the replica port are opened on the host
// of `listen`, so the access rules that are checked for that address cover them too.

import { badOption } from '../../base/errors.ts';
import { type Address, splitAddress } from '../../base/ids.ts';
import { allOf } from './config-errors.ts';
import { PORT_MAX } from './member-list.ts';
import { ifSet, oneOf, type Setting, type Settings } from './node-setting.ts';

/** The default distances from the client port. They follow those of the HTTP and peer ports. */
export const SENTINEL_OFFSET = 3_000;
export const REPLICA_OFFSET = 4_000;

export interface RolePort {
  readonly role: 'sentinel' | 'replica';
  readonly port: number;
  /** Whether the operator has chosen the port, so that the node must not start without it. */
  readonly isRequired: boolean;
  /** Whether any setting asks for the port. Otherwise the data directory decides. */
  readonly isRequested: boolean;
}

export interface SentinelConfig {
  readonly names: readonly string[] | undefined;
  /** Whether the Sentinel port serves clients that have not logged in. */
  readonly isLoginOptional: boolean;
  readonly ports: readonly RolePort[];
}

/** Throws BAD_OPTION. */
export function parseSentinelSettings(settings: Settings) {
  return allOf({
    names: () => ifSet(settings, 'sentinel-names', parseMasterNames),
    isLoginOptional: () => oneOf(settings, 'sentinel-no-auth', ['true', 'false']) === 'true',
    sentinel: () => ifSet(settings, 'sentinel-port', parsePort),
    replica: () => ifSet(settings, 'replica-port', parsePort),
  });
}

/**
 * Chooses the ports of the node at `clientAddress`. `taken` are the ports of the other servers
 * on its host. A default port that is not available is left out. Throws BAD_OPTION.
 */
export function configureSentinel(
  settings: ReturnType<typeof parseSentinelSettings>,
  clientAddress: Address,
  taken: readonly number[],
): SentinelConfig {
  const { names, isLoginOptional } = settings;
  const takenPorts = new Set(taken);
  const offsets = { sentinel: SENTINEL_OFFSET, replica: REPLICA_OFFSET };
  const ports: RolePort[] = [];
  for (const role of ['sentinel', 'replica'] as const) {
    const setting = settings[role] ?? 'on';
    if (setting === 'off') continue;
    const port = setting === 'on' ? splitAddress(clientAddress).port + offsets[role] : setting;
    const isRequired = settings[role] !== undefined;
    const isRequested = isRequired || (role === 'sentinel' && isLoginOptional);
    if (port <= PORT_MAX && !takenPorts.has(port)) {
      ports.push({ role, port, isRequired, isRequested });
    } else if (isRequired) {
      const obstacle =
        port > PORT_MAX ? `is above ${PORT_MAX}` : 'another server of the cluster needs';
      const why = `"${role}-port" is ${port}, which ${obstacle}`;
      throw badOption(why, `Give "${role}-port" another port.`);
    }
    takenPorts.add(port);
  }
  if (isLoginOptional && !ports.some(({ role }) => role === 'sentinel')) {
    const why = '"sentinel-no-auth" applies to the Sentinel port, and this node has none';
    throw badOption(why, 'Set "sentinel-port" to a free port.');
  }
  return { names, isLoginOptional, ports };
}

function parsePort({ value, from }: Setting): number | 'on' | 'off' {
  // YAML turns an unquoted `on` or `off` into a boolean.
  if (/^(on|true)$/i.test(value)) return 'on';
  if (/^(off|false)$/i.test(value)) return 'off';
  const port = Number(value);
  if (/^\d+$/.test(value) && port >= 1 && port <= PORT_MAX) return port;
  const fix = `Write a number from 1 to ${PORT_MAX}, on, or off. The host is that of "listen".`;
  throw badOption(`${from} is "${value}", not a port`, fix);
}

/** A name has no spaces, because they separate the fields of Sentinel's messages. */
function parseMasterNames({ value, from }: Setting): string[] {
  const names = value.split(',').map((name) => name.trim());
  if (names.every((name) => /^[!-~]+$/.test(name))) return [...new Set(names)];
  throw badOption(`${from} cannot be "${value}"`, 'Separate the names with commas: cache,jobs.');
}
