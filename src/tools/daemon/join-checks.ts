// Keeps a node out of the cluster while the members cannot talk to it, because slots would wait for
// it forever. The new node checks its link to the member that it asks, and that member checks the
// opposite direction.

import { lookup } from 'node:dns/promises';
import { networkInterfaces } from 'node:os';
import { badOption, KvorumError } from '../../base/errors.ts';
import type { PeerSecurity } from '../../base/host/network/peer-security.ts';
import { probePeer } from '../../base/host/network/probe-peer.ts';
import { type Address, isLoopback, isWildcard, splitAddress } from '../../base/ids.ts';
import { isMismatch, LINK_FIXES } from '../../base/link-fault.ts';
import type { MemberStatus } from '../../cluster/node/status.ts';

type Peer = Pick<MemberStatus, 'name' | 'peerAddress'>;

interface Link {
  /** This node. */
  readonly from: Peer;
  readonly to: Peer;
  readonly security: PeerSecurity;
}

/** Rejects with BAD_OPTION if the settings do not fit, and with UNREACHABLE if a retry may help. */
export async function requireLink({ from, to, security }: Link): Promise<void> {
  const probe = () => probePeer({ own: from.peerAddress, peer: to.peerAddress, security });
  let fault = await probe();
  // A connection that breaks during the handshake looks like a wrong secret or certificate.
  if (fault !== undefined && isMismatch(fault.cause)) fault = await probe();
  if (fault === undefined) return;
  const why = `${from.name} cannot reach ${to.name} at ${to.peerAddress}, because ${fault.why}`;
  if (isMismatch(fault.cause)) {
    // The clock of a machine that has just booted may still be set.
    const code = fault.cause === 'clock' ? 'UNREACHABLE' : 'BAD_OPTION';
    throw new KvorumError(code, why, `The node has not joined: ${LINK_FIXES[fault.cause]}.`);
  }
  const fix =
    fault.cause === 'handshake'
      ? 'give both nodes the same --cluster-secret-file and TLS settings'
      : `give ${to.name} an address that all nodes reach, with --listen or --advertise, and ` +
        'open that port in firewalls';
  throw new KvorumError('UNREACHABLE', why, `The node has not joined: ${fix}.`);
}

/** Rejects with BAD_OPTION if a node joins at loopback while members run on other machines. */
export async function refuseLoopback(
  { name, peerAddress }: Peer,
  members: readonly MemberStatus[],
): Promise<void> {
  if (!isLoopback(splitAddress(peerAddress).host)) return;
  for (const member of members) {
    if (!member.isAlive || !(await isOnOtherMachine(member.peerAddress))) continue;
    const why =
      `${member.name} cannot reach ${name} at ${peerAddress}, because that is a loopback ` +
      'address, and the cluster has nodes on other machines';
    throw badOption(why, `Start ${name} with the address of its machine: --listen HOST:PORT`);
  }
}

/** Whether the address belongs to another machine; false if its host name does not resolve. */
async function isOnOtherMachine(address: Address): Promise<boolean> {
  const { host } = splitAddress(address);
  if (isLoopback(host) || isWildcard(address)) return false;
  const resolved = await resolveHost(host);
  const own = Object.values(networkInterfaces()).flatMap((entries) => entries ?? []);
  const isOwn = (ip: string) => isLoopback(ip) || own.some((each) => each.address === ip);
  return resolved.length > 0 && !resolved.some(isOwn);
}

/** Resolves with the IP addresses of a host name, or with none if its lookup fails. */
export async function resolveHost(name: string): Promise<string[]> {
  const resolved = await lookup(name, { all: true }).catch(() => []);
  return resolved.map(({ address }) => address);
}
