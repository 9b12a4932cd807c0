// Obtains the topology with which a further process of a machine starts. It requests membership
// from the first process, which is a member already, so it needs neither a seed nor a login.
//
// A start that fails must not keep the machine from starting with its previous number of processes.
// So a new process checks its peer port before it joins, and a surplus process does not rejoin.

import { once } from 'node:events';
import { createServer } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { badOption, type ErrorCode, hasCode, messageOf } from '../../../base/errors.ts';
import type { Disk, Log } from '../../../base/host/host.ts';
import { listenOn } from '../../../base/host/network/listen-error.ts';
import { type Address, asClusterUuid, isWildcard } from '../../../base/ids.ts';
import { isSameMachine } from '../../../base/process-names.ts';
import { isPresent } from '../../../cluster/topology/topology.ts';
import { decodeTopology } from '../../../cluster/topology/topology-codec.ts';
import { readIdentity } from '../../../parts/storage/open-engine.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import { type JoinedCluster, readJoinRequest } from '../join-cluster.ts';
import type { SupervisorLink } from './supervisor-link.ts';

/**
 * How long a member waits for the first process, which starts at the same time. Then it starts with
 * its stored topology. A new process waits for as long as it takes.
 */
const PATIENCE_MS = 5_000;
/** Timeout for the request of a new process, which includes a topology change. */
const REQUEST_TIMEOUT_MS = 15_000;
const RETRY_MS = 100;
/** Errors that a retry may change. */
const TRANSIENT_ERRORS: readonly ErrorCode[] = ['UNREACHABLE', 'NO_ANSWER', 'INDETERMINATE'];

interface MachineJoinParts {
  readonly disk: Disk;
  readonly link: SupervisorLink;
  readonly log: Log;
  /** Called with the reason whenever an attempt to join has failed, and another follows. */
  readonly onRetry: (why: string) => void;
}

/** Joins the cluster of the first process. Rejects like MemberChanges.join(). */
export async function joinMachine(
  config: NodeConfig,
  { disk, link, log, onRetry }: MachineJoinParts,
): Promise<JoinedCluster> {
  const { keyspaces } = config.topology;
  const { body, isMember, known, uuid, whileMoving } = await readJoinRequest(config, disk, log);
  if (whileMoving !== undefined) return { topology: whileMoving };
  const isSurplus = link.place.number > link.place.wanted;
  const hasNoData = isMember === false || body.clusterId === undefined;
  if (!isMember && !isSurplus) await checkPeerPort(config.peerBind);
  const endMs = performance.now() + PATIENCE_MS;
  let hasWarned = false;
  for (;;) {
    try {
      const timeoutMs = isMember ? PATIENCE_MS : REQUEST_TIMEOUT_MS;
      if (isSurplus && hasNoData) await link.stopUnlessMember(timeoutMs);
      const joined = await link.requestJoin({ ...body, clusterUuid: uuid }, timeoutMs);
      link.isWaitingToJoin = false;
      return {
        topology: { ...decodeTopology(Buffer.from(joined.topology)), keyspaces },
        clusterUuid:
          joined.clusterUuid === undefined ? undefined : asClusterUuid(joined.clusterUuid),
      };
    } catch (error) {
      const isTransient = TRANSIENT_ERRORS.some((code) => hasCode(error, code));
      if (!isTransient && (!isMember || hasCode(error, 'BAD_OPTION'))) throw error;
      const isLate = performance.now() > endMs;
      const why = messageOf(error);
      if (isLate && isMember && known !== undefined) {
        log.warn('started without news of the cluster', { why });
        return { topology: { ...known, keyspaces } };
      }
      if (isLate && !hasWarned) log.warn('not joined yet', { why });
      hasWarned = isLate;
      link.isWaitingToJoin = isLate;
      onRetry(why);
      await sleep(RETRY_MS);
    }
  }
}

/** Rejects with a listenError() if the node could not listen for its peers. */
async function checkPeerPort(address: Address): Promise<void> {
  const server = createServer((socket) => socket.destroy());
  await listenOn(server, address, { flag: '--peer' });
  await once(server.close(), 'close');
}

/**
 * Checks a first process that has neither a member list nor seeds. Its machine advertises the bind
 * addresses, and other machines cannot reach a wildcard. Rejects with BAD_OPTION.
 */
export async function refuseUnreachableMachine({ member }: NodeConfig, disk: Disk): Promise<void> {
  if (!isWildcard(member.peerAddress)) return;
  // The engine reports an unreadable identity when it opens the directory.
  const identity = await readIdentity(disk).catch(() => undefined);
  const members = identity?.topology ? decodeTopology(identity.topology).members : [];
  if (members.every((each) => isSameMachine(each, member) || !isPresent(each))) return;
  const why = `other machines cannot reach ${member.name} at ${member.peerAddress}`;
  throw badOption(why, 'Listen on an address of this machine, or add --join and --advertise.');
}
