// Obtains the topology with which a node with `--join` starts. At every start the node requests
// membership, with its current addresses, from a node of the cluster. If its directory already
// belongs to the cluster, the node also starts without a response, and uses its stored topology.
//
//   address → HTTP address (as given, or as the Redis port reports it) → POST /v1/members
//
// A directory that has moved to a new address may be a copy, so it makes its request only after
// the members have admitted it (node/identity/address-guard.ts).
//
// A new node answers handshakes on its peer port meanwhile, for the checks of join-checks.ts.

import { setTimeout as sleep } from 'node:timers/promises';
import { badOption, type ErrorCode, hasCode, KvorumError, messageOf } from '../../base/errors.ts';
import type { Disk, Log } from '../../base/host/host.ts';
import type { ConnectionBudget } from '../../base/host/network/connection-budget.ts';
import type { PeerSecurity } from '../../base/host/network/peer-security.ts';
import { tcpNetwork } from '../../base/host/network/tcp-network.ts';
import { readAuthorities, readTlsFile } from '../../base/host/network/tls-files.ts';
import { type Address, asAddress, asClusterUuid, type ClusterUuid } from '../../base/ids.ts';
import { isFirstProcess } from '../../base/process-names.ts';
import { OWN_RELEASE } from '../../base/release.ts';
import { describeFileSystem } from '../../cluster/node/control/members/disk-survey.ts';
import {
  findLeftMember,
  leftMemberError,
} from '../../cluster/node/control/members/left-members.ts';
import type { TopologyReport } from '../../cluster/node/control/members/member-changes.ts';
import { readIntactRecord } from '../../cluster/node/identity/cluster-identity.ts';
import { findMove } from '../../cluster/node/identity/last-address.ts';
import type { Contacts } from '../../cluster/node/identity/own-move.ts';
import type { Node } from '../../cluster/node/node.ts';
import { copiesOf } from '../../cluster/topology/keyspace-copies.ts';
import { type AgreedTopology, isPresent, type Topology } from '../../cluster/topology/topology.ts';
import { decodeTopology } from '../../cluster/topology/topology-codec.ts';
import { DEFAULT_USER } from '../../parts/access/user.ts';
import { readAddressRecord, readIdentity } from '../../parts/storage/open-engine.ts';
import { reservedBytes } from '../../parts/storage/space-watch.ts';
import type { ReadinessResponse } from '../../server/api/status.ts';
import type { StatusPage } from '../../server/http/admin/status-routes.ts';
import { readClusterUuid, requireCluster } from '../admin/cluster-check.ts';
import { isNonHttpResponse, queryOf, requestJson } from '../admin/http-request.ts';
import { NodeError } from '../admin/node-refusal.ts';
import type { Login } from '../client/node-url.ts';
import type { TlsTrust } from '../client/open-socket.ts';
import { RespConnection } from '../client/resp-connection.ts';
import type { NodeConfig } from '../config/node-config.ts';
import { readPassword } from '../config/user-sources.ts';
import { refuseLoopback, requireLink } from './join-checks.ts';
import { type Seed, searchMembers } from './member-search.ts';
import { isNewPod } from './pod-file.ts';

/** Timeout for joining. It is long enough for seed nodes that start at the same time. */
const JOIN_TIMEOUT_MS = 30_000;
const RETRY_MS = 500;
/** Timeout for one join request, which includes a topology change. */
const JOIN_REQUEST_TIMEOUT_MS = 15_000;
/** Request timeout for a node that can start without a response. */
const SHORT_REQUEST_TIMEOUT_MS = 2_000;
/** How long a new node lets running founders announce their hosts; they try every 2 seconds. */
const FOUNDER_HOSTS_MS = 8_000;
/** Errors that a retry would not change. */
const PERMANENT_ERRORS: readonly ErrorCode[] = ['CONFIRMATION_REQUIRED', 'FOREIGN_DIRECTORY'];

export interface JoinedCluster {
  readonly topology: Topology;
  /** The cluster UUID; undefined if no member has responded, or if the cluster has no UUID. */
  readonly clusterUuid?: ClusterUuid | undefined;
}

interface JoinParts {
  readonly disk: Disk;
  readonly log: Log;
  readonly security: PeerSecurity;
  readonly budget?: ConnectionBudget;
  /** Called with the reason whenever an attempt to join has failed, and another follows. */
  readonly onRetry?: (why: string) => void;
}

/**
 * Joins the cluster. Rejects with BAD_OPTION if the cluster rejects this node, and otherwise with
 * the error of the last attempt.
 */
export async function joinCluster(config: NodeConfig, parts: JoinParts): Promise<JoinedCluster> {
  const request = await readJoinRequest(config, parts.disk, parts.log);
  if (request.whileMoving !== undefined) return { topology: request.whileMoving };
  if (request.canStart) return await requestUntilJoined(config, request, parts);
  const receiver = { onFrame: () => undefined, onLost: () => undefined };
  const peerPort = await tcpNetwork(parts).open(
    config.member.peerAddress,
    receiver,
    config.peerBind,
  );
  try {
    return await requestUntilJoined(config, request, parts);
  } finally {
    await peerPort.close();
  }
}

async function requestUntilJoined(
  config: NodeConfig,
  { body, canStart, known, uuid, inNewPod }: Awaited<ReturnType<typeof readJoinRequest>>,
  { disk, log, onRetry, security }: JoinParts,
): Promise<JoinedCluster> {
  const { keyspaces } = config.topology;
  const query = { release: String(OWN_RELEASE), clusterUuid: uuid, probe: !canStart, inNewPod };
  const path = `/v1/members${queryOf({ ...query, ...(await describeStorage(config, disk)) })}`;
  const stored = await listEndpoints(otherMemberAddresses(known, body.name), config);
  const endpoints = [
    ...(await listEndpoints(config.join, config)),
    ...stored.map((endpoint) => ({ ...endpoint, clusterUuid: uuid })),
  ];
  const endMs = performance.now() + (canStart ? 0 : JOIN_TIMEOUT_MS);
  const checkFounders = newFounderCheck(config);
  let loggedReason: string | undefined;
  for (;;) {
    try {
      if (!canStart) await checkFounders(endpoints);
      const timeoutMs = canStart ? SHORT_REQUEST_TIMEOUT_MS : JOIN_REQUEST_TIMEOUT_MS;
      const { agreed, clusterUuid } = await firstResponse(endpoints, async (endpoint) => {
        if (!canStart) await checkLinkToSeed(config, endpoint, security);
        if (known !== undefined) await refuseLostSeed(endpoint, known);
        return await requestMembership({ ...endpoint, timeoutMs }, path, body);
      });
      return { topology: { ...agreed, keyspaces }, clusterUuid };
    } catch (error) {
      if (hasCode(error, 'BAD_OPTION')) throw error;
      const why = messageOf(error);
      if (canStart) {
        log.warn('started without news of the cluster', { why });
        return { topology: known === undefined ? config.topology : { ...known, keyspaces } };
      }
      if (performance.now() > endMs || PERMANENT_ERRORS.some((code) => hasCode(error, code)))
        throw error;
      if (why !== loggedReason) log.warn('not joined yet', { why });
      loggedReason = why;
      onRetry?.(why);
      await sleep(RETRY_MS);
    }
  }
}

/** Returns the parameters by which the cluster checks that this node has room for its share. */
async function describeStorage(
  { isJoinForced, member, processes, storage }: NodeConfig,
  disk: Disk,
) {
  // The engine reports a disk whose size is unknown.
  const space = isJoinForced ? undefined : await disk.space().catch(() => undefined);
  if (space === undefined) return undefined;
  const reserved = reservedBytes(space.totalBytes, storage.reserve);
  const { id: diskId, ...sizes } = describeFileSystem(member.name, space, reserved);
  return { diskId, ...sizes, processes };
}

/** Rejects if this node could not talk to the member that it asks for membership. */
async function checkLinkToSeed({ member }: NodeConfig, endpoint: Endpoint, security: PeerSecurity) {
  let status: StatusPage;
  try {
    status = await getJson<StatusPage>(endpoint, '/v1/status', JOIN_REQUEST_TIMEOUT_MS);
  } catch (error) {
    // A user may have the right to add nodes without the right to read the status.
    if (hasCode(error, 'NOT_PERMITTED')) return;
    throw error;
  }
  await refuseLoopback(member, status.members);
  const seed = status.members.find(({ id }) => id === status.self.id);
  if (seed !== undefined) await requireLink({ from: member, to: seed, security });
}

/** Returns the request with which a node joins, and what its directory knows of the cluster. */
export async function readJoinRequest(config: NodeConfig, disk: Disk, log: Log) {
  const identity = await readIdentity(disk);
  const known = identity?.topology && decodeTopology(identity.topology);
  const isMember = known?.members.some((each) => each.id === identity?.nodeId && isPresent(each));
  const { number, membership, ...member } = config.member;
  const body = {
    ...member,
    id: identity?.nodeId ?? member.id,
    clusterId: identity?.clusterId,
    keyspaces: copiesOf(config.topology.keyspaces),
    replace: config.replace,
  };
  const uuid = identity && (await readIntactRecord({ disk, log }))?.uuid;
  const hasMoved = known && findMove(known, body, await readAddressRecord({ disk, log }));
  const whileMoving = hasMoved && { ...known, keyspaces: config.topology.keyspaces };
  const inNewPod = await isNewPod(disk, member.peerAddress);
  const hasLeft = known !== undefined && findLeftMember(known, body.id) !== undefined;
  const canStart = isMember || (config.isListed && !hasLeft);
  return { body, isMember, canStart, known, uuid, whileMoving, inNewPod };
}

/**
 * Rejects with BAD_OPTION if the directory says that the node has left, unless the cluster may want
 * it back. The cluster decides that case, and that of a node which has stopped before it learned.
 */
export async function refuseLeftNode(config: NodeConfig, disk: Disk): Promise<void> {
  // The engine reports an unreadable identity when it opens the directory.
  const identity = await readIdentity(disk).catch(() => undefined);
  if (identity?.topology === undefined) return;
  const known = decodeTopology(identity.topology);
  const left = findLeftMember(known, identity.nodeId);
  if (left === undefined) return;
  const isAutoscaling = config.scaling !== undefined || known.wanted !== undefined;
  const mayBeWanted = isAutoscaling || (await isNewPod(disk, config.member.peerAddress));
  if (config.join.length === 0 || !mayBeWanted) throw leftMemberError(left);
}

/** Makes the request that joinCluster() has put off, for a change of the capacity or the like. */
export async function joinWhenAdmitted(config: NodeConfig, node: Node, parts: JoinParts) {
  const { move, whenAdmitted } = node.addressGuard;
  if (move === undefined || config.join.length === 0 || !isFirstProcess(config.member)) return;
  await whenAdmitted;
  await joinCluster(config, parts);
}

/** Returns the other nodes in the configuration. Only a machine's first process uses seeds. */
export function listContacts({ join, member, topology }: NodeConfig): Contacts {
  const listed = topology.members.filter(({ name }) => name !== member.name);
  return { listed, seeds: isFirstProcess(member) ? join : [] };
}

/**
 * Returns a check that rejects while founders may still announce their hosts. If this node joined
 * first, a founder on the same machine could not announce that machine any more, and the two would
 * get replicas of the same keys.
 */
function newFounderCheck({ hostName, foundersWithoutHost, replace }: NodeConfig) {
  let endMs: number | undefined;
  return async (endpoints: readonly Endpoint[]): Promise<void> => {
    if (hostName === undefined || replace !== undefined || foundersWithoutHost.length === 0) return;
    const getStatus = (endpoint: Endpoint) => getJson<StatusPage>(endpoint, '/v1/status');
    const { epoch, members } = await firstResponse(endpoints, getStatus);
    const founders = members.filter(({ name }) => foundersWithoutHost.includes(name));
    // No founder can announce anything before all founders have started.
    if (epoch > 1 || founders.every(({ isAlive }) => isAlive)) {
      endMs ??= performance.now() + FOUNDER_HOSTS_MS;
    }
    const isPending = founders.some(({ name, host }) => host === name);
    if (!isPending || performance.now() > (endMs ?? Number.POSITIVE_INFINITY)) return;
    const why = 'the founding nodes have not announced their hosts yet';
    throw new KvorumError('NO_ANSWER', why, 'Start all nodes of the member list.');
  };
}

/** Runs the search of member-search.ts over HTTP. */
export async function findMembers(config: NodeConfig, node: Node, isClosed: () => boolean) {
  const { join, isListed, member, topology } = config;
  const listed = isListed ? topology.members.filter(({ name }) => name !== member.name) : [];
  const addresses = [...join, ...listed.map(({ httpAddress }) => httpAddress)];
  if (addresses.length === 0) return;
  // The files are read for each search, because the certificate may have been renewed.
  const listSeeds = async () => (await listEndpoints(addresses, config)).map(seedAt);
  const sleepUnreferenced = (ms: number) => sleep(ms, undefined, { ref: false });
  await searchMembers(node, { listSeeds, sleep: sleepUnreferenced, isClosed });
}

function seedAt(endpoint: Endpoint): Seed {
  return {
    readStatus: () => getJson<StatusPage>(endpoint, '/v1/status'),
    readTopology: () => getJson<TopologyReport>(endpoint, '/v1/topology'),
  };
}

async function getJson<Body>(
  endpoint: Endpoint,
  path: string,
  timeoutMs = SHORT_REQUEST_TIMEOUT_MS,
): Promise<Body> {
  const target = { ...endpoint, timeoutMs };
  const http = await resolveHttpAddress(target);
  return await requestJson({ ...buildRequest(http, path, target), method: 'GET' });
}

/**
 * Returns the credentials with which this node joins: its own password, for KVORUM_USER or
 * `default`.
 */
function nodeLogin({ users }: NodeConfig): Login | undefined {
  const password = readPassword(users);
  const user = process.env.KVORUM_USER ?? DEFAULT_USER;
  return password === undefined ? undefined : { user, password };
}

/** Returns the HTTP addresses of the other members in a stored topology. */
function otherMemberAddresses(known: AgreedTopology | undefined, name: string): Address[] {
  const others = known?.members.filter((member) => member.name !== name && isPresent(member)) ?? [];
  return others.map(({ httpAddress }) => httpAddress);
}

interface Endpoint {
  readonly address: Address;
  /** TLS settings; undefined for a plaintext connection. */
  readonly tls: TlsTrust | undefined;
  readonly login: Login | undefined;
  /** The cluster to which the address must belong, if the operator has not given the address. */
  readonly clusterUuid?: ClusterUuid | undefined;
}

/**
 * Returns the endpoints to try for these addresses: with TLS if this node uses it, and also without
 * TLS unless it is required.
 */
async function listEndpoints(
  addresses: readonly Address[],
  config: NodeConfig,
): Promise<Endpoint[]> {
  const { tls, isTlsRequired } = config.security;
  const login = nodeLogin(config);
  const ca = tls?.ca && (await readAuthorities(tls.ca));
  // The other nodes may require a client certificate.
  const own = tls && { cert: await readTlsFile(tls.cert), key: await readTlsFile(tls.key) };
  return addresses.flatMap((address) => [
    ...(tls === undefined ? [] : [{ address, login, tls: { ca, ...own } }]),
    ...(isTlsRequired ? [] : [{ address, login, tls: undefined }]),
  ]);
}

/** Tries the endpoints in order. If all fail, rejects with a node's error, or else the first. */
async function firstResponse<Result>(
  endpoints: readonly Endpoint[],
  request: (endpoint: Endpoint) => Promise<Result>,
): Promise<Result> {
  const errors: unknown[] = [];
  for (const endpoint of endpoints) {
    try {
      return await request(endpoint);
    } catch (error) {
      if (hasCode(error, 'BAD_OPTION')) throw error;
      errors.push(error);
    }
  }
  throw errors.find((error) => error instanceof NodeError) ?? errors[0];
}

interface TimedEndpoint extends Endpoint {
  readonly timeoutMs: number;
}

async function requestMembership(target: TimedEndpoint, path: string, body: object) {
  const http = await resolveHttpAddress(target);
  const response = await requestJson({ ...buildRequest(http, path, target), method: 'POST', body });
  const { topology, clusterUuid } = response as { topology: unknown; clusterUuid?: string };
  return {
    agreed: decodeTopology(Buffer.from(JSON.stringify(topology))),
    clusterUuid: clusterUuid === undefined ? undefined : asClusterUuid(clusterUuid),
  };
}

function buildRequest(address: Address, path: string, { login, tls, timeoutMs }: TimedEndpoint) {
  const url = new URL(path, `${tls === undefined ? 'http' : 'https'}://${address}`);
  return { url, login, timeoutMs, tls };
}

/**
 * Rejects if a seed without a quorum advertises the address of a node that has one. A cloned
 * machine does so, and would lead this node into the cluster of its original.
 */
async function refuseClonedSeed(seed: TimedEndpoint, advertised: Address): Promise<void> {
  const request = { ...buildRequest(advertised, '/readyz', seed), method: 'GET' } as const;
  const readiness = await requestJson<ReadinessResponse>(request).catch(() => undefined);
  if (readiness?.hasQuorum !== true) return;
  const why = `${seed.address} advertises the address of another node, ${advertised}`;
  const fix = 'If it runs on a copied disk, stop it and run kvorum clone.';
  throw new KvorumError('UNREACHABLE', why, fix);
}

/**
 * Rejects if this node's topology has declared the seed lost. Such a seed may belong to the other
 * half of a split brain, whose refusal must not keep this node from starting.
 */
async function refuseLostSeed(seed: Endpoint, { members }: AgreedTopology): Promise<void> {
  const lost = members.filter(({ membership }) => membership === 'lost');
  if (lost.length === 0) return;
  const { self } = await getJson<StatusPage>(seed, '/v1/status');
  if (!lost.some(({ id }) => id === self.id)) return;
  const why = `${seed.address} leads to ${self.name}, which was declared lost`;
  throw new KvorumError('UNREACHABLE', why, 'Give --join the address of a member.');
}

/** Returns the HTTP address of the node that listens at `address` for HTTP or for Redis clients. */
async function resolveHttpAddress(target: TimedEndpoint): Promise<Address> {
  const { address, clusterUuid, tls, timeoutMs } = target;
  if (clusterUuid !== undefined) await requireCluster(address, clusterUuid, target);
  try {
    await requestJson({ ...buildRequest(address, '/healthz', target), method: 'GET' });
    return address;
  } catch (error) {
    if (!(error instanceof Error && isNonHttpResponse(error.cause))) throw error;
  }
  const connection = await RespConnection.open(address, { timeoutMs, tls, login: target.login });
  const info = String(await connection.send('INFO', 'kvorum'));
  await connection.close();
  const [, http] = /^http_address:(.+)$/m.exec(info) ?? [];
  if (http !== undefined) {
    const advertised = asAddress(http.trim());
    const uuid = await readClusterUuid(address, target);
    if (uuid !== undefined) await requireCluster(advertised, uuid, target);
    if (/^members_alive:1\s/m.test(info) && /^serving:0\s/m.test(info)) {
      await refuseClonedSeed(target, advertised);
    }
    return advertised;
  }
  const fix = 'Give the HTTP address of a node, such as 10.0.0.1:8001.';
  throw badOption(`${address} does not report the HTTP address of its node`, fix);
}
