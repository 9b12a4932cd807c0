// One run of a node on a real machine: its host services, its Redis and HTTP servers, and its data
// directory. The servers listen first and respond with "starting" until the node is open.

import { createServer, type Server, type Socket } from 'node:net';
import { hostname } from 'node:os';
import { getHeapStatistics } from 'node:v8';
import { hasCode, KvorumError, messageOf } from '../../base/errors.ts';
import { openExistingNodeDisk, openNodeDisk } from '../../base/host/disk/node-disk.ts';
import { chargedHeapBytes } from '../../base/host/heap-governor.ts';
import type { Disk, Host } from '../../base/host/host.ts';
import { withCheapReads } from '../../base/host/network/cheap-sockets.ts';
import type { NodeSecurity } from '../../base/host/network/security.ts';
import { tcpNetwork } from '../../base/host/network/tcp-network.ts';
import { nodeClock } from '../../base/host/node-clock.ts';
import { JOB_THREAD_BYTES, nodeJobs, type ThreadJobs } from '../../base/host/node-jobs.ts';
import type { NodeLog } from '../../base/host/node-log.ts';
import { nodeRandom } from '../../base/host/node-random.ts';
import { splitAddress } from '../../base/ids.ts';
import { isFirstProcess, machineOf } from '../../base/process-names.ts';
import { formatCondition } from '../../cluster/node/conditions/condition.ts';
import type { OwnCondition } from '../../cluster/node/conditions/reported-conditions.ts';
import type { JoiningNode } from '../../cluster/node/control/members/member-changes.ts';
import type { ScalingOptions } from '../../cluster/node/control/scaling/machines.ts';
import { FILTERED_JOBS } from '../../cluster/node/expiry/filtered-jobs.ts';
import { beginRejoin, finishRejoin, type Rejoin } from '../../cluster/node/identity/rejoin.ts';
import type { Node } from '../../cluster/node/node.ts';
import type { OpenedDirectory } from '../../cluster/node/node-options.ts';
import { startNode } from '../../cluster/node/start-node.ts';
import { type ClusterMember, isPresent } from '../../cluster/topology/topology.ts';
import type { UserRecord } from '../../parts/access/user.ts';
import { BALLAST_BYTES, readIdentity } from '../../parts/storage/open-engine.ts';
import type { AccessControl } from '../../redis/auth/access-control.ts';
import { requireClientCertificates } from '../../server/http/client-certificates.ts';
import { type HttpServer, startHttpServer } from '../../server/http/http-server.ts';
import { answerPlainProbe } from '../../server/http/plain-probe.ts';
import { EventLog } from '../../server/reports/events.ts';
import type { Stage } from '../../server/reports/process-view.ts';
import { SOCKET_OPTIONS } from '../../server/resp/connection/tcp-listener.ts';
import { type RespServer, startRespServer } from '../../server/resp/resp-server.ts';
import { NodeError } from '../admin/node-refusal.ts';
import { MachineDriver } from '../autoscale/machine-driver.ts';
import { createKeyspaceFormat } from '../config/keyspace-options.ts';
import { DEFAULT_CLUSTER_NAME, DEV_CLUSTER_NAME, nodeIdOf } from '../config/member-list.ts';
import { mergesOf, type NodeConfig } from '../config/node-config.ts';
import { findSharedPort } from '../config/process-config.ts';
import { prepareAbortReport } from './abort-reports.ts';
import { BackupHistoryFile } from './backup-history-file.ts';
import { listProcessSettings } from './cluster-settings.ts';
import { type DefaultPorts, decideDefaultPorts } from './default-ports-file.ts';
import { readCreationTime, refuseForeignFiles } from './directory-entries.ts';
import { refuseLoopback, requireLink, resolveHost } from './join-checks.ts';
import {
  findMembers,
  type JoinedCluster,
  joinCluster,
  joinWhenAdmitted,
  listContacts,
  refuseLeftNode,
} from './join-cluster.ts';
import { checkMergeFunctions, createUserModuleJobs } from './merge-candidates.ts';
import { applyUserSettings, openAccessControl } from './node-access.ts';
import { OpenFiles } from './open-files.ts';
import { recordPod } from './pod-file.ts';
import { makePrivate } from './private-directory.ts';
import { findProcessConditions } from './process-conditions.ts';
import { joinMachine, refuseUnreachableMachine } from './processes/join-machine.ts';
import type { LinkedNode, SupervisorLink } from './processes/supervisor-link.ts';
import { reportReadPath } from './read-path-file.ts';
import {
  firstTopology,
  knowsMembers,
  placeFirstTopology,
  warnOfOverriddenKeyspaces,
} from './recorded-keyspaces.ts';
import { SentinelListeners } from './sentinel-listeners.ts';
import { fileMoverFor, nameSetAsideFolder, watchSetAside } from './set-aside.ts';
import { waitForStart } from './start-wait.ts';
import { StartingStore } from './starting-store.ts';
import { type WarmUpOptions, warmUp } from './warm-up/warm-up.ts';

/** The share of the JavaScript heap that search indexes may take. Commands need the rest. */
const SEARCH_HEAP_SHARE = 1 / 2;

/** Responses to plaintext clients on ports that require TLS. */
const TLS_REQUIRED_REDIS = '-ERR this port speaks TLS: use rediss://, or --tls with redis-cli\r\n';
const TLS_REQUIRED_HTTP =
  'HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n' +
  'This port speaks TLS: use https://.\n';

const REDIS_PORT = {
  plainRefusal: TLS_REQUIRED_REDIS,
  certificateRefusal: (why: string) => {
    return `-ERR this port requires a client certificate, and rejects this client: ${why}\r\n`;
  },
};
const HTTP_PORT = { plainRefusal: TLS_REQUIRED_HTTP, tls: { ALPNProtocols: ['http/1.1'] } };

/** What a development cluster adds to its nodes (cli/dev/dev-node.ts). */
export interface DevHooks {
  readonly controlUrl: string | undefined;
  wrapNetwork(network: Host['network']): Host['network'];
  onOpen(node: Node): void;
}

export interface NodeProcessParts {
  readonly dev?: DevHooks | undefined;
  readonly log: NodeLog;
  readonly security: NodeSecurity;
  /** The link to the supervisor, if the node is one of several processes of a machine. */
  readonly link: SupervisorLink | undefined;
}

export class NodeProcess implements LinkedNode {
  #stage: Exclude<Stage, 'suspended'> = 'starting';
  /** What the start is waiting for. */
  #awaited = 'its ports and settings';
  readonly #rejoinDue = Promise.withResolvers<Rejoin>();
  /** Whether the node had keys, users or functions when its servers were closed. */
  #hadData = true;
  #isWarm = false;
  #listSetAside: () => OwnCondition[] = () => [];
  readonly #config: NodeConfig;
  readonly #log: NodeLog;
  readonly #security: NodeSecurity;
  readonly #host: Omit<Host, 'disk'> & { readonly jobs: ThreadJobs };
  readonly #store: StartingStore;
  readonly #events: EventLog;
  readonly #backups: BackupHistoryFile;
  readonly #openFiles: OpenFiles;
  #resp: RespServer | undefined;
  #http: HttpServer | undefined;
  readonly #dev: DevHooks | undefined;
  readonly #link: SupervisorLink | undefined;
  /** Handles the connections that the supervisor has accepted. It listens on no port itself. */
  #sharedServer: Server | undefined;
  /** Unused if the process has a supervisor, which listens for it. */
  readonly #sentinelListeners: SentinelListeners;
  /** Whether the Sentinel and replica ports open by default. Set only in the first process. */
  defaultPorts: DefaultPorts | undefined;

  constructor(config: NodeConfig, { dev, link, log: output, security }: NodeProcessParts) {
    const clock = nodeClock();
    this.#events = new EventLog(config.member.name, () => this.#store.wallMs());
    const log = this.#events.tap(output);
    this.#backups = new BackupHistoryFile(log);
    this.#config = config;
    this.#log = log;
    this.#security = security;
    const jobs = nodeJobs({ directory: config.dataDirectory, modules: FILTERED_JOBS });
    const guests = createUserModuleJobs();
    const countMembers = () => (this.node ?? config).topology.members.filter(isPresent).length;
    const { dataDirectory } = config;
    this.#openFiles = new OpenFiles({ dataDirectory, clock, log, countMembers });
    const tcp = tcpNetwork({ log, security, budget: this.#openFiles.budget });
    const network = dev?.wrapNetwork(tcp) ?? tcp;
    this.#dev = dev;
    this.#host = { clock, log, random: nodeRandom(), network, jobs, guests };
    this.#store = new StartingStore(config.topology, config.member, () => clock.wallMs());
    this.#sentinelListeners = new SentinelListeners(config, {
      log,
      createServer: () => this.#createRedisServer(),
    });
    this.#link = link;
    link?.attach(this);
  }

  get node(): Node | undefined {
    return this.#store.node;
  }

  get isListening(): boolean {
    return this.#sharedServer !== undefined && this.#stage !== 'stopping';
  }

  /** Takes over a connection to a shared address of the machine. */
  acceptClient(socket: Socket): void {
    // The IPC channel passes the descriptor, but not this option of the supervisor's server.
    socket.allowHalfOpen = true;
    if (this.isListening) this.#sharedServer?.emit('connection', socket);
    else socket.destroy();
  }

  async renderMetrics(): Promise<string> {
    return (await this.#http?.renderMetrics()) ?? '';
  }

  get stage(): Stage {
    return this.#store.node?.foreignClusters.isSuspended ? 'suspended' : this.#stage;
  }

  /** Whether the node has finished its start, although it may be suspended. */
  get hasStarted(): boolean {
    return this.#stage === 'serving';
  }

  /** Says why the node waits, if it does. */
  describeWait(): string | undefined {
    if (this.stage === 'suspended') return `Suspended: ${this.node?.foreignClusters.suspension}`;
    if (this.node?.addressGuard.isAwaitingOriginals) {
      return 'Waiting for members at their old addresses, before it follows them to new addresses';
    }
    return this.stage === 'starting' ? `Waiting for ${this.#awaited}` : undefined;
  }

  /**
   * Resolves if the node must be closed, to rejoin its cluster with an empty directory. Rejects if
   * its directory is a copy.
   */
  get rejoinDue(): Promise<Rejoin> {
    return this.#rejoinDue.promise;
  }

  /** Starts the rejoin. Must be called after close(); the next open() completes the rejoin. */
  async beginRejoin(rejoin: Rejoin): Promise<void> {
    const disk = await openNodeDisk(this.#config.dataDirectory);
    const folder = nameSetAsideFolder(this.#host.clock.wallMs(), this.#hadData);
    await beginRejoin({ disk }, rejoin, folder);
  }

  /**
   * Opens the node. Checks the merge functions and ports first, so that nothing is written to disk
   * if any of them is unusable.
   */
  async open(): Promise<void> {
    const { topology, dataDirectory } = this.#config;
    const { antiEntropyMs, moveBytesPerSecond, relieveAfterMs } = this.#config;
    const { gossip, peerBind } = this.#config;
    const heapBytes = chargedHeapBytes(this.#config.storage.memoryBytes);
    const storage = {
      ...this.#config.storage,
      heapBytes,
      jobThreadBytes: JOB_THREAD_BYTES,
      ballastBytes: BALLAST_BYTES,
      openFilesMax: () => this.#openFiles.dataFilesMax,
    };
    await checkMergeFunctions(this.#host.guests, mergesOf(topology));
    const access = await openAccessControl(this.#config, {
      clock: this.#host.clock,
      log: this.#log,
      link: this.#link,
      servers: this.#store.servers,
      running: () => this.#store.node,
    });
    await this.#openFiles.start();
    const existing = await openExistingNodeDisk(dataDirectory).catch(() => undefined);
    if (existing !== undefined && (await knowsMembers(this.#config, existing))) {
      const configured = await placeFirstTopology(topology, existing);
      await this.#warmUp({ topology: configured, disk: existing });
    }
    await this.#startServers(access);
    const disk = await openNodeDisk(dataDirectory);
    await refuseForeignFiles(dataDirectory, disk);
    try {
      const moveFiles = fileMoverFor(dataDirectory);
      await finishRejoin({ disk, log: this.#log }, this.#config.member.id, moveFiles);
      const { placed, self, clusterUuid } = await this.#initialTopology(disk);
      await this.#warmUp({ topology: placed, disk });
      const scaling = this.#scaling();
      const pace = { antiEntropyMs, moveBytesPerSecond, relieveAfterMs, scaling };
      const { servers } = this.#store;
      const onUsers = (users: readonly UserRecord[]) => access.follow(users);
      const { isListed, join, member, sizeLimit, hostName } = this.#config;
      const { clientAddress, httpAddress, peerAddress } = member;
      // The number of processes decides the Redis port of the first process.
      const hasConfiguredAddresses = isListed || join.length > 0 || this.#link !== undefined;
      const addresses = hasConfiguredAddresses
        ? { clientAddress, httpAddress, peerAddress }
        : undefined;
      const parts = { topology: placed, self, addresses, peerBind, storage, gossip, sizeLimit };
      const onRejoin = this.#rejoinDue.resolve;
      const guard = {
        contacts: listContacts(this.#config),
        directoryCreatedMs: await readCreationTime(dataDirectory),
        resolveHost,
        onRefused: this.#rejoinDue.reject,
      };
      const options = {
        ...parts,
        ...guard,
        hostName,
        holdsUpgrade: this.#config.holdsUpgrade,
        clusterUuid,
        servers,
        onUsers,
        onRejoin,
        search: { heapBytesMax: SEARCH_HEAP_SHARE * getHeapStatistics().heap_size_limit },
        ...pace,
      };
      const onDirectoryOpen = (opened: OpenedDirectory) => this.#decideDefaultPorts(disk, opened);
      const hooks = { onDirectoryOpen, listProcessConditions: () => this.#listConditions() };
      this.#awaited = 'its data to be recovered';
      const node = await startNode({ ...this.#host, disk }, { ...options, ...hooks });
      await recordPod({ disk, log: this.#log });
      await this.#inspectDirectory(disk);
      await this.#backups.open(disk);
      (this.#resp as RespServer).spools.disk = disk;
      this.#warnIfLocationDiffers(node);
      this.#warnIfMemberListDiffers(node);
      warnOfOverriddenKeyspaces(node.topology, this.#log);
      this.#store.node = node;
      this.#dev?.onOpen(node);
      const { settings } = (this.#resp as RespServer).info;
      settings.addProcessSettings(listProcessSettings(this.#config, node));
      node.firstDecision.start();
      node.partitionPolicy.start();
      // The first decision changes no member, so the list may have newer addresses than it.
      // A moved node has asked the members instead, which may not have followed the list yet.
      const followsList = isListed && node.topology.epoch === 2 && !node.addressGuard.hasMoved;
      if (followsList) node.members.learnAddresses(placed);
      const joining = { disk, log: this.#log, security: this.#security };
      joinWhenAdmitted(this.#config, node, joining).catch((error) => {
        this.#log.warn('started without news of the cluster', { why: messageOf(error) });
      });
      findMembers(this.#config, node, () => this.#stage === 'stopping').catch((error) => {
        this.#log.warn('members not searched for', { why: messageOf(error) });
      });
      applyUserSettings(access, this.#log);
    } catch (error) {
      throw await explainForeignDirectory(error, this.#config);
    }
  }

  async #warmUp(node: Pick<WarmUpOptions, 'topology' | 'disk'>): Promise<void> {
    this.#awaited = 'its warm-up';
    this.#isWarm ||= await warmUp({
      ...node,
      name: this.#config.member.name,
      log: this.#log,
      memoryBytes: this.#config.storage.memoryBytes,
      onBegin: () => this.#host.jobs.startThread(),
    });
  }

  async #decideDefaultPorts(disk: Disk, directory: OpenedDirectory): Promise<void> {
    if (!isFirstProcess(this.#config.member)) return;
    this.defaultPorts = await decideDefaultPorts({ disk, log: this.#log }, directory);
    if (this.#link === undefined) await this.#sentinelListeners.applyDefaults(this.defaultPorts);
    else this.#link.reportStatus();
  }

  async #inspectDirectory(disk: Disk): Promise<void> {
    const { dataDirectory, member } = this.#config;
    await makePrivate(dataDirectory, this.#log);
    await reportReadPath({ disk, log: this.#log }, dataDirectory);
    this.#listSetAside = await watchSetAside(dataDirectory, member.name);
    for (const condition of this.#listSetAside()) {
      this.#log.warn('data set aside', { why: formatCondition(condition) });
    }
  }

  #listConditions(): OwnCondition[] {
    const isStarting = this.stage === 'starting';
    const server = this.#resp?.info;
    const facts = { isStarting, server, openFiles: this.#openFiles, security: this.#security };
    return [...findProcessConditions(this.#config.member.name, facts), ...this.#listSetAside()];
  }

  /**
   * Returns the node's initial topology, which applies unless its data directory has a later one.
   */
  async #initialTopology(disk: Disk) {
    const { dataDirectory, member } = this.#config;
    // A join from the directory of a running node could replace that node's addresses.
    await using _lock = await disk.lock();
    await prepareAbortReport(dataDirectory, this.#log);
    const { topology: stated, clusterUuid } = await this.#findCluster(disk);
    const placed = await placeFirstTopology(stated, disk);
    const own = placed.members.find(({ name }) => name === member.name) ?? member;
    return { placed, self: own.id, clusterUuid };
  }

  async #findCluster(disk: Disk): Promise<JoinedCluster> {
    const config = this.#config;
    const link = this.#link;
    const log = this.#log;
    this.#awaited = 'the cluster to admit it';
    const onRetry = (why: string) => {
      this.#awaited = `the cluster to admit it: ${why}`;
    };
    if (link !== undefined && link.place.number > 1)
      return joinMachine(config, { disk, link, log, onRetry });
    await refuseLeftNode(config, disk);
    const ports = { security: this.#security, budget: this.#openFiles.budget };
    if (config.join.length > 0) return joinCluster(config, { disk, log, onRetry, ...ports });
    if (link !== undefined && !config.isListed) await refuseUnreachableMachine(config, disk);
    return { topology: await firstTopology(config, disk) };
  }

  async #checkJoiningNode(joining: JoiningNode, isListening: boolean): Promise<void> {
    const { members, self } = this.#store.cluster.status();
    await refuseLoopback(joining, members);
    const from = members.find(({ id }) => id === self) ?? this.#config.member;
    if (isListening) await requireLink({ from, to: joining, security: this.#security });
  }

  /**
   * Warns if the configured location differs from the topology, because replicas are placed by the
   * location in the topology.
   */
  #warnIfLocationDiffers({ topology }: Node): void {
    const { isListed, member, hostName } = this.#config;
    const known = topology.members.find(({ name }) => name === member.name);
    // A configured host is announced, or else reported, by node/control/members/address-updater.ts.
    const fields = LOCATION_FIELDS.filter((field) => {
      return known?.[field] !== member[field] && (field !== 'host' || hostName === undefined);
    });
    if (isListed || !isFirstProcess(member) || fields.length === 0) return;
    const differing = fields.map((field) => `${field} ${known?.[field]}, not ${member[field]}`);
    this.#log.warn('a node keeps its place as long as it has slots', { why: differing.join('; ') });
  }

  #warnIfMemberListDiffers({ topology }: Node): void {
    const { isListed, topology: stated } = this.#config;
    if (!isListed || topology.epoch === 1) return;
    const differences = differencesBetween(stated.members, topology.members);
    if (differences.length === 0) return;
    this.#log.warn('the list of members is out of date, and not read', {
      why: differences.join('; '),
    });
  }

  #scaling(): ScalingOptions | undefined {
    const { scaling } = this.#config;
    if (scaling === undefined) return undefined;
    const { rules, provider } = scaling;
    const parts = { clock: this.#host.clock, log: this.#log };
    return { rules, machines: provider && new MachineDriver({ provider, ...parts }) };
  }

  /** Must be called after open(). */
  async untilServing(): Promise<void> {
    const mayServe = await waitForStart({
      ...this.#host,
      node: this.node as Node,
      server: (this.#resp as RespServer).info,
      isStopping: () => this.#stage === 'stopping',
      onWait: (awaited) => {
        this.#awaited = awaited;
      },
    });
    if (!mayServe) return;
    this.#awaited = 'the count of its open files';
    await this.#openFiles.measure();
    if (this.#stage !== 'starting') return;
    this.#stage = 'serving';
    this.node?.announceConditions();
    this.#link?.reportStatus();
    await this.#http?.measure();
  }

  async close(): Promise<void> {
    this.#stage = 'stopping';
    this.#link?.reportStatus();
    this.#sharedServer?.close();
    this.#sentinelListeners.close();
    this.#openFiles.close();
    // The node's timers do not keep the process alive, so this timer does until everything is
    // closed.
    const awake = setInterval(() => undefined, 1_000);
    try {
      await Promise.allSettled([this.#resp?.close(), this.#http?.close()]);
      const { node } = this.#store;
      if (node?.foreignClusters.isSuspended) this.#hadData = node.foreignClusters.hasData();
      await this.#backups.saved;
      await node?.close();
      await Promise.all([this.#host.jobs.close(), this.#host.guests.close()]);
    } finally {
      clearInterval(awake);
    }
  }

  async #startServers(access: AccessControl): Promise<void> {
    const { clientBind, httpBind, member, redirect, notifyKeyspaceEvents } = this.#config;
    const { clock, random } = this.#host;
    const log = this.#log;
    const isReady = () => this.stage !== 'starting';
    const store = this.#store;
    const port = this.#link && findSharedPort(this.#config, this.#link.place);
    const { budget } = this.#openFiles;
    const resp = await startRespServer({
      address: clientBind,
      budget,
      store,
      access,
      clock,
      random,
      log,
      redirect,
      redisMode: this.#config.redisMode,
      notifyKeyspaceEvents,
      sentinel: {
        ...this.#config.sentinel,
        listPorts: () => (this.#link ?? this.#sentinelListeners).ports,
      },
      machine: port === undefined ? undefined : { port, processId: process.ppid },
      isReady,
      guard: (server) => this.#security.guardClients(server, REDIS_PORT, budget),
      acceptHttp: (socket) => (this.#http ? this.#http.accept(socket) : socket.destroy()),
    });
    this.#resp = resp;
    const running = (): Node | undefined => store.node;
    const logLines = () => log.counts();
    const security = this.#security;
    const shown = { running, store, resp, logLines, security };
    const { clusterName } = this.#config;
    const reported = { clusterName, events: this.#events, backups: this.#backups };
    const keyspaceFormat = createKeyspaceFormat(this.#config.topology.keyspaces);
    const view = {
      name: member.name,
      machine: this.#link,
      devControlUrl: this.#dev?.controlUrl,
      keyspaceFormat,
      stage: () => this.stage,
      checkJoiningNode: this.#checkJoiningNode.bind(this),
      ...shown,
      ...reported,
    };
    const names = hostNames(this.#config);
    this.#http = await startHttpServer({
      address: httpBind,
      metricsAddress: this.#config.metricsBind,
      names,
      view,
      log,
      budget,
      acceptRedis: (socket) => resp.accept(socket),
      guard: (server) => {
        const answerProbe = (request: Buffer) => answerPlainProbe(view, request);
        security.guardClients(server, { ...HTTP_PORT, answerProbe }, budget);
        if (!security.requiresClientCertificates) return;
        requireClientCertificates(server, (socket) => security.refuseClient(socket));
      },
    });
    if (this.#link === undefined) {
      await this.#sentinelListeners.open();
      return;
    }
    this.#sharedServer = this.#createRedisServer();
    this.#link.reportStatus();
  }

  #createRedisServer(): Server {
    const resp = this.#resp as RespServer;
    const server = createServer(SOCKET_OPTIONS, (socket) => resp.accept(withCheapReads(socket)));
    this.#security.guardClients(server, REDIS_PORT, this.#openFiles.budget);
    return server;
  }
}

/** Describes how the cluster's current members differ from the configured member list. */
function differencesBetween(
  listed: readonly ClusterMember[],
  members: readonly ClusterMember[],
): string[] {
  const present = members.filter(isPresent);
  const departed = listed.filter(({ name }) => !present.some((each) => each.name === name));
  const machines = present
    .filter((each) => !isFirstProcess(each))
    .map(({ name }) => machineOf(name));
  const changed = present.filter(isFirstProcess).flatMap((member) => {
    const own = listed.find(({ name }) => name === member.name);
    if (own === undefined) return [`${member.name} has joined`];
    // A list without a host leaves it to the member.
    const fields = LISTED_FIELDS.filter((field) => {
      // The list has the shared address of a machine, and the topology that of its first process.
      if (field === 'clientAddress' && machines.includes(member.name)) return false;
      return own[field] !== member[field] && (field !== 'host' || own.host !== own.name);
    });
    return fields.map((field) => `${member.name}: ${field} ${member[field]}, not ${own[field]}`);
  });
  return [...departed.map(({ name }) => `${name} has left`), ...changed];
}

const LOCATION_FIELDS = ['host', 'rack', 'dataCenter'] as const;
const LISTED_FIELDS = [
  'clientAddress',
  'httpAddress',
  'peerAddress',
  ...LOCATION_FIELDS,
  'capacity',
] as const;

/**
 * Returns the host names accepted in HTTP requests: this machine's, the members' and the configured
 * ones.
 */
function hostNames({ topology, httpNames }: NodeConfig): string[] {
  const members = topology.members.flatMap((member) => {
    const { name, host, clientAddress, httpAddress, peerAddress } = member;
    const addresses = [clientAddress, httpAddress, peerAddress];
    return [name, host, ...addresses.map((address) => splitAddress(address).host)];
  });
  return [hostname(), ...members, ...httpNames];
}

const FOREIGN_DIRECTORY_FIX =
  'Keep this directory: it may hold the only copy of its keys. Start the node with its ' +
  "cluster's original member list, cluster name and n values, or choose another directory with " +
  '--data. To grow a cluster, let nodes join (docs/operating/scale.md).';

/** Adds the directory and the remedy to a FOREIGN_DIRECTORY error; other errors are unchanged. */
async function explainForeignDirectory(error: unknown, config: NodeConfig): Promise<unknown> {
  if (!hasCode(error, 'FOREIGN_DIRECTORY') || error instanceof NodeError) return error;
  const { dataDirectory, member } = config;
  const identity = await readIdentity(await openNodeDisk(dataDirectory));
  const name = [DEFAULT_CLUSTER_NAME, DEV_CLUSTER_NAME].find(
    (each) => nodeIdOf(each, member.name) === identity?.nodeId,
  );
  const isNamed = name !== undefined && nodeIdOf(name, member.name) !== member.id;
  const fix = isNamed
    ? `The directory belongs to ${member.name} in the cluster "${name}": add --cluster-name ` +
      `${name}, and specify that cluster's original members.`
    : FOREIGN_DIRECTORY_FIX;
  return new KvorumError('FOREIGN_DIRECTORY', `${dataDirectory}: ${error.message}`, fix);
}
