// Handles frames from nodes that have this cluster's id but belong to another cluster. None of
// their messages takes effect. If this node may be a member of that cluster that has lost its disk,
// it fetches their topology and acts as membership-claim.ts decides.

import type { ByteReader } from '../../../base/bytes.ts';
import type { Clock, Log } from '../../../base/host/host.ts';
import { type Address, haveSameOrigin, uuidFromBytes } from '../../../base/ids.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { countStoredKeys } from '../../../dynamo/local-data/local-keys.ts';
import type { NodeEngine } from '../../../dynamo/local-data/node-engine.ts';
import type { GossipMessage } from '../../../dynamo/membership/gossip-message.ts';
import { type FrameHeader, readMessage } from '../../../dynamo/protocol/wire/wire.ts';
import { type ClusterMember, isPresent } from '../../topology/topology.ts';
import { decodeTopology } from '../../topology/topology-codec.ts';
import type { ClusterMap } from '../cluster-map.ts';
import { type ConditionText, formatCondition } from '../conditions/condition.ts';
import type { OwnCondition } from '../conditions/reported-conditions.ts';
import type { AddressGuard } from './address-guard.ts';
import { type ClusterIdentity, uuidAgeMs } from './cluster-identity.ts';
import { describeBranch } from './copy-advice.ts';
import { isListedTopology } from './listed-cluster.ts';
import { judgeClaim, mayBeReplacement } from './membership-claim.ts';
import type { Rejoin } from './rejoin.ts';

/** Minimum time between two requests for the topology of one caller. */
const REQUEST_PERIOD_MS = 500;
/** A caller whose topology has not arrived within this time is reported as foreign. */
const REPLY_TIMEOUT_MS = 3_000;
/** A caller is forgotten after this much silence. A running node gossips several times a second. */
const FORGET_AFTER_MS = 30_000;
/** Maximum number of callers that are tracked at once. */
const CALLERS_MAX = 64;

export interface ForeignClustersDependencies {
  readonly map: ClusterMap;
  readonly identity: ClusterIdentity;
  readonly addressGuard: AddressGuard;
  readonly clock: Clock;
  readonly log: Log;
  /** Sends a request for the topology, as a node without a UUID would. */
  readonly requestTopology: (from: Address) => void;
  readonly engine: Pick<NodeEngine, 'countIn' | 'digests'>;
  /** Called at most once. The node rejects clients from then on, and must be closed. */
  readonly onRejoin: ((rejoin: Rejoin) => void) | undefined;
}

/** A foreign node that contacts this node. Its times are monotonic. */
interface Caller {
  readonly firstContactMs: number;
  lastContactMs: number;
  requestedMs: number;
  /** The age of the caller's cluster at its latest digest. */
  ageMs: number;
  hasSeenPredecessor: boolean;
  /** Whether one of the two clusters has branched off the other (move-verdict.ts). */
  isBranch: boolean;
  /** Whether the caller has been reported as a node of an unrelated cluster. */
  isReported: boolean;
}

type Digest = Extract<GossipMessage, { kind: 'digest' }>;

export class ForeignClusters {
  readonly #dependencies: ForeignClustersDependencies;
  readonly #callers = new Map<Address, Caller>();
  /**
   * Why clients are rejected. This lasts until the process ends, because a silent caller may only
   * be partitioned.
   */
  #suspension: ConditionText | undefined;
  #isRejoining = false;

  constructor(dependencies: ForeignClustersDependencies) {
    this.#dependencies = dependencies;
  }

  /**
   * Whether this node must reject clients, because its data may not be that of its real cluster.
   */
  get isSuspended(): boolean {
    return this.#suspension !== undefined || this.#dependencies.addressGuard.isSuspended;
  }

  /** Why this node rejects clients, and what to do. */
  get suspension(): string | undefined {
    const suspension = this.#suspension ?? this.#dependencies.addressGuard.suspension;
    return suspension && formatCondition(suspension);
  }

  /** Whether another cluster claims this node, which suspends it until its process ends. */
  get isClaimed(): boolean {
    return this.#suspension !== undefined;
  }

  /** Whether this node stores any keys, users or functions. */
  hasData(): boolean {
    const { indexes = [], libraries, users } = this.#dependencies.map.topology;
    return users.length + libraries.length + indexes.length > 0 || this.hasKeys();
  }

  hasKeys(): boolean {
    return this.#countKeys() > 0;
  }

  #countKeys(): number {
    const { engine, map } = this.#dependencies;
    return sumOf(map.topology.keyspaces, ({ number }) => countStoredKeys(engine, number));
  }

  listConditions(): OwnCondition[] {
    const { name } = this.#self;
    if (this.#suspension !== undefined) {
      return [{ kind: 'other-cluster', name, ...this.#suspension }];
    }
    this.#forgetEnded();
    const reported = [...this.#callers].filter(([, { isReported }]) => isReported);
    const callers = reported.map(([address, caller]): OwnCondition => {
      return { kind: 'other-cluster', name: address, ...this.#describe(caller, address) };
    });
    return [...this.#dependencies.addressGuard.listConditions(), ...callers];
  }

  /** Handles a foreign frame; `messages` is the rest of it. Throws BAD_BYTES. */
  handleFrame(header: FrameHeader, messages: ByteReader, from: Address): void {
    if (this.#isRejoining || messages.left === 0) return;
    // Only the first message matters: gossip has its own frames, and a caller that finds this node
    // down sends no requests.
    const message = readMessage(messages);
    if (message.kind === 'gossip' && message.gossip.kind === 'digest') {
      this.#handleDigest(header, message.gossip, from);
    } else if (message.kind === 'reply' && message.reply.kind === 'topology') {
      const { topology } = message.reply;
      if (topology !== undefined) this.#judge(header, Buffer.from(topology), from);
    }
  }

  get #self(): ClusterMember {
    const { map } = this.#dependencies;
    return map.members[map.self] as ClusterMember;
  }

  #handleDigest(header: FrameHeader, { sentMs, stamps }: Digest, from: Address): void {
    const { addressGuard, clock, identity, map, requestTopology } = this.#dependencies;
    const nowMs = clock.monotonicMs();
    const caller = this.#callers.get(from) ?? this.#track(from, nowMs);
    if (caller === undefined) return;
    const { clusterUuid } = header;
    caller.lastContactMs = nowMs;
    caller.ageMs = clusterUuid ? uuidAgeMs(clusterUuid, sentMs) : Number.POSITIVE_INFINITY;
    // The digest of a large cluster covers only some of its members.
    const predecessor = stamps.find(({ member }) => member === map.selfNumber);
    if (predecessor !== undefined) caller.hasSeenPredecessor = predecessor.generation > 0;
    caller.isBranch = haveSameOrigin(identity.uuid, clusterUuid && uuidFromBytes(clusterUuid));
    const isCandidate = !caller.isBranch && mayBeReplacement(this.#compareWith(caller, header));
    if (!isCandidate || nowMs - caller.firstContactMs > REPLY_TIMEOUT_MS)
      this.#report(caller, from);
    if (caller.isBranch) addressGuard.askBranch(from);
    if (caller.isReported) addressGuard.notifyStranger(header, from);
    if (!isCandidate || nowMs - caller.requestedMs < REQUEST_PERIOD_MS) return;
    caller.requestedMs = nowMs;
    requestTopology(from);
  }

  #compareWith(caller: Caller, { sender }: FrameHeader) {
    const { clock, identity, map } = this.#dependencies;
    const { bytes } = identity;
    return {
      // A node without a UUID has members that it has not heard from, which would not follow it.
      isCallerNameTaken: bytes === undefined || map.memberNumbered(sender) !== undefined,
      ownAgeMs: bytes === undefined ? 0 : uuidAgeMs(bytes, clock.wallMs()),
      callerAgeMs: caller.ageMs + (clock.monotonicMs() - caller.lastContactMs),
    };
  }

  #judge(header: FrameHeader, topology: Buffer, from: Address): void {
    const { identity, log, map, onRejoin } = this.#dependencies;
    const caller = this.#callers.get(from);
    if (caller === undefined || caller.isBranch) return;
    const { clusterId, members } = decodeTopology(topology);
    const { id, name, peerAddress } = this.#self;
    const listed = members.find((member) => member.id === id && isPresent(member));
    const hasOwnAddress =
      clusterId === map.topology.clusterId && listed?.peerAddress === peerAddress;
    const keys = this.#countKeys();
    const verdict = judgeClaim({
      ...this.#compareWith(caller, header),
      isListed: hasOwnAddress && isListedTopology(map, topology),
      hasData: this.hasData(),
      isFirstRun: identity.isFirstRun,
      hasSeenPredecessor: caller.hasSeenPredecessor,
    });
    if (verdict === 'ignore') this.#report(caller, from);
    else if (verdict === 'rejoin' && onRejoin !== undefined) {
      this.#isRejoining = true;
      const problem = `${name} serves no clients, because it is rejoining the cluster of ${from}`;
      this.#suspension = { problem, advice: 'wait until it has restarted' };
      log.warn('rejoining the cluster that lists this node', { peer: from, keys });
      const uuid = header.clusterUuid && uuidFromBytes(header.clusterUuid);
      onRejoin({ uuid, topology });
    } else if (this.#suspension === undefined) {
      this.#suspension = describeSuspension(from, name);
      log.error('suspended', { peer: from, keys, why: this.suspension });
    }
  }

  #report(caller: Caller, from: Address): void {
    if (caller.isReported || this.isSuspended) return;
    caller.isReported = true;
    const why = formatCondition(this.#describe(caller, from));
    this.#dependencies.log.warn('frame of a stranger refused', { peer: from, why });
  }

  #describe({ isBranch }: Caller, address: Address): ConditionText {
    const { name } = this.#self;
    return isBranch ? describeBranch(name, address) : describeCaller(address, name);
  }

  #track(address: Address, nowMs: number): Caller | undefined {
    this.#forgetEnded();
    if (this.#callers.size >= CALLERS_MAX) return undefined;
    const caller = {
      firstContactMs: nowMs,
      lastContactMs: nowMs,
      requestedMs: Number.NEGATIVE_INFINITY,
      ageMs: 0,
      hasSeenPredecessor: false,
      isBranch: false,
      isReported: false,
    };
    this.#callers.set(address, caller);
    return caller;
  }

  /** Forgets the callers that are silent, and the branches that have become this node's cluster. */
  #forgetEnded(): void {
    const { clock, map } = this.#dependencies;
    const sinceMs = clock.monotonicMs() - FORGET_AFTER_MS;
    for (const [address, { isBranch, lastContactMs }] of this.#callers) {
      const member = isBranch ? map.memberAt(address) : undefined;
      const isUnited = member !== undefined && map.isRunning(member);
      if (isUnited || lastContactMs < sinceMs) this.#callers.delete(address);
    }
  }
}

function describeCaller(address: Address, name: string): ConditionText {
  const stranger = `the node at ${address} belongs to another cluster with the same names`;
  return {
    problem: `${stranger}, and ${name} refuses it`,
    advice:
      'check which of the two runs with the wrong --data or address, and keep both directories',
  };
}

function describeSuspension(address: Address, name: string): ConditionText {
  const cause = 'an older cluster lists it as a member but it has its own data';
  return {
    problem: `${name} serves no clients, because ${cause}`,
    advice:
      `if ${name} lost its disk, stop it, rename its data directory (do not delete it), and ` +
      `start ${name} again; if the node at ${address} is unrelated, stop that node and ` +
      `restart ${name}`,
  };
}
