// Carries the calls between the servers of the nodes (protocol/calls/peer-call.ts), and keeps their
// handlers. The link also notifies this node's server of expired and evicted keys.
//
// A broadcast skips a node that is down. So a node that starts asks the others whether they count
// it as alive.

import { assert } from '../../base/assert.ts';
import { badBytes } from '../../base/bytes.ts';
import { sleep } from '../../base/host/host.ts';
import type { KeyspaceNumber, NodeId } from '../../base/ids.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import type { Rank } from '../../dynamo/causality/rank.ts';
import type { Absence } from '../../dynamo/membership/failure-detector.ts';
import type { MemberIndex } from '../../dynamo/protocol/addressing.ts';
import { BOOLEAN } from '../../dynamo/protocol/calls/call-codecs.ts';
import {
  type BroadcastOptions,
  type CallHandler,
  PeerCall,
  type PeerCalls,
  type PeerRequest,
} from '../../dynamo/protocol/calls/peer-call.ts';
import type { FieldExpiryListener } from '../../dynamo/protocol/execution.ts';
import { VARINT } from '../../dynamo/protocol/field-codec.ts';
import type { Keyspace } from '../../dynamo/protocol/keyspace.ts';
import type { Peers, RelayableCall } from '../../dynamo/protocol/peers.ts';
import { SettingRegisters } from '../../dynamo/protocol/setting-registers.ts';
import type { CopyObservers } from '../../dynamo/replication/replica/copy-observers.ts';
import type {
  CopyExpiryListener,
  ExpiryListener,
  ExpiryNotifier,
} from '../../dynamo/replication/replica/expiry/expiry-notifier.ts';
import type { ClientCommands } from '../keyspace/snapshot/snapshot-member.ts';
import type { Closing } from '../topology/topology.ts';
import type { ClusterMap } from './cluster-map.ts';

/** Response timeout: longer than any healthy node takes, but short for the waiting client. */
const RESPONSE_TIMEOUT_MS = 1_000;
const LIVENESS_POLL_MS = 50;
/** A node that the others cannot reach starts anyway after this time. */
const LIVENESS_WAIT_MS_MAX = 3_000;

/** Asks whether the receiver counts the node with this number as alive. */
export const IS_ALIVE = new PeerCall('is-alive', { request: VARINT, response: BOOLEAN });

type ExpiryReports = Pick<
  ExpiryNotifier,
  'countNeededReports' | 'countsReportOf' | 'expectsExpiry' | 'isNeededWithin' | 'reportDue'
>;

interface NodeDependencies {
  readonly map: ClusterMap;
  readonly peers: Peers;
  readonly ended: ExpiryReports & Pick<ExpiryNotifier, 'setListener' | 'setCopyListener'>;
  readonly observers: Pick<CopyObservers, 'onChange'>;
}

export interface Peer {
  readonly number: number;
  readonly name: string;
  readonly isAlive: boolean;
}

/** The clients of this node, as SWAPDB and snapshots see them. */
interface DatabaseUsers extends ClientCommands {
  /** Called whenever the keyspaces, or which of them SWAPDB has closed, may have changed. */
  follow(): void;
  /** Whether the keyspaces that SWAPDB has closed have finished all their running commands. */
  isDrained(): boolean;
}

export class ServerLink implements PeerCalls {
  /** The server changes the settings, and the node saves them and obeys their size limit. */
  readonly settings = new SettingRegisters();
  databaseUsers: DatabaseUsers | undefined;
  /** Called for each key that this node evicts. */
  onEvicted: ((keyspace: KeyspaceNumber, key: Buffer, rank: Rank) => void) | undefined;
  /** Called for each hash whose fields this node has expired as the leader. */
  onFieldExpiry: FieldExpiryListener | undefined;
  /** Called with the number of a node from which a revocation may have been lost. */
  onHangUp: ((node: number) => void) | undefined;
  /** The cluster time at which a client last asked this node for the owners of the slots. */
  slotMapSentAtMs = 0;
  /** The commands that Kvorum's own client has sent since the last report to the autoscaler. */
  kvorumClientCommands = 0;
  #node: NodeDependencies | undefined;
  #others: { readonly present: object; readonly numbers: readonly number[] } | undefined;
  #hasKeyspaceEvents = false;
  #onKeyExpired: ExpiryListener | undefined;
  #onCopyExpired: CopyExpiryListener | undefined;
  #onChange: CopyObservers['onChange'];
  readonly #handlers = new Map<number | undefined, (request: Buffer) => MaybePromise<Buffer>>();

  /** Opens the link. The node calls this when it can reach other nodes. */
  open(dependencies: NodeDependencies): void {
    this.#node = dependencies;
    dependencies.map.ranksWrites = this.#hasKeyspaceEvents;
    dependencies.ended.setListener(this.#onKeyExpired);
    dependencies.ended.setCopyListener(this.#onCopyExpired);
    dependencies.observers.onChange = this.#onChange;
    this.handle(IS_ALIVE, (node) => this.reachable.includes(node));
  }

  /**
   * Resolves when the broadcasts of the live members include this node. Gossip through third nodes
   * can show a member to this node several rounds before that member hears from it.
   */
  async untilSeenAlive(): Promise<void> {
    if (this.#node === undefined) return;
    const { clock } = this.#node.map;
    const request = IS_ALIVE.encode(this.number);
    const endMs = clock.monotonicMs() + LIVENESS_WAIT_MS_MAX;
    while (clock.monotonicMs() < endMs) {
      const responses = await this.broadcast(request);
      if (!responses?.includes(false)) return;
      await sleep(clock, LIVENESS_POLL_MS);
    }
  }

  /** Resolves with whether the node responds, and counts this node as alive. */
  async isSeenAliveBy(number: number): Promise<boolean> {
    return (await this.request(number, IS_ALIVE.encode(this.number))) === true;
  }

  set hasKeyspaceEvents(isOn: boolean) {
    this.#hasKeyspaceEvents = isOn;
    if (this.#node !== undefined) this.#node.map.ranksWrites = isOn;
  }

  /** Sets the listener for the expiries that this node reports. */
  setExpiryListener(listener: ExpiryListener | undefined): void {
    this.#onKeyExpired = listener;
    this.#node?.ended.setListener(listener);
  }

  /** The source of the listener's reports; undefined while the node is starting. */
  get expiries(): ExpiryReports | undefined {
    return this.#node?.ended;
  }

  /** Sets the listener for local replicas that expire. */
  setCopyExpiryListener(listener: CopyExpiryListener | undefined): void {
    this.#onCopyExpired = listener;
    this.#node?.ended.setCopyListener(listener);
  }

  /** Sets the listener for every change of a local replica; see CopyObservers.onChange. */
  watchChanges(onChange: CopyObservers['onChange']): void {
    this.#onChange = onChange;
    if (this.#node !== undefined) this.#node.observers.onChange = onChange;
  }

  /** See ClusterView.hasRelease(). */
  hasRelease(release: number): boolean {
    return this.#node?.map.hasRelease(release) ?? true;
  }

  /** The keyspaces of the cluster; none while this node is starting. */
  get keyspaces(): readonly Keyspace[] {
    return this.#node?.map.keyspaces ?? [];
  }

  get closing(): Closing | undefined {
    return this.#node?.map.topology.closing;
  }

  /** The node number of this node; 0 while it is starting. */
  get number(): number {
    return this.#node?.map.selfNumber ?? 0;
  }

  /** The node numbers of the other members, whether reachable or not. */
  get others(): readonly number[] {
    const map = this.#node?.map;
    if (map === undefined) return [];
    // Each message for subscribers needs this list.
    if (this.#others?.present !== map.present) {
      const members = map.present.filter((member) => member !== map.self);
      const numbers = members.map((member) => map.nodeNumber(member));
      this.#others = { present: map.present, numbers };
    }
    return this.#others.numbers;
  }

  /** The name of this node; empty while it is starting. */
  get name(): string {
    const map = this.#node?.map;
    return map?.nameOf(map.self) ?? '';
  }

  /** The data center of this node; empty while it is starting. */
  get dataCenter(): string {
    const map = this.#node?.map;
    return map?.dataCenterOf(map.self) ?? '';
  }

  /** Whether this node has left its cluster, so that it is not among the `others` of any node. */
  get hasLeft(): boolean {
    const map = this.#node?.map;
    return map !== undefined && !map.isPresent(map.self);
  }

  /** The other members, whether reachable or not. */
  get peers(): readonly Peer[] {
    const map = this.#node?.map;
    if (map === undefined) return [];
    const members = map.present.filter((member) => member !== map.self);
    return members.map((member) => ({
      number: map.nodeNumber(member),
      name: map.nameOf(member),
      isAlive: map.isAlive(member),
    }));
  }

  /** The node numbers of the other live members. */
  get reachable(): readonly number[] {
    const map = this.#node?.map;
    return map === undefined ? [] : this.#reachable().map((each) => map.nodeNumber(each));
  }

  /**
   * Returns why a member is not running: it has announced its stop, its connection has broken, or
   * it has only fallen silent. Returns undefined for a member that runs, or was never heard.
   */
  findAbsence(number: number): Absence | undefined {
    const map = this.#node?.map;
    const member = map?.memberNumbered(number);
    return member === undefined ? undefined : map?.gossip.detector.findAbsence(member);
  }

  /** Returns the data center of a member, unless that is the data center of this node. */
  findFarDataCenter(number: number): string | undefined {
    const map = this.#node?.map;
    const member = map?.memberNumbered(number);
    if (map === undefined || member === undefined) return undefined;
    return map.isFar(member) ? map.dataCenterOf(member) : undefined;
  }

  /**
   * Returns the other live members besides the target. Members on a third machine, rack or data
   * center come first, because they are the least likely to share a cut link to the target.
   */
  listRelays(target: number): number[] {
    const map = this.#node?.map;
    const end = map?.memberNumbered(target);
    if (map === undefined || end === undefined) return [];
    const nearnessOf = (relay: MemberIndex) => {
      return Math.max(map.nearnessOf(relay, map.self), map.nearnessOf(relay, end));
    };
    return this.#reachable()
      .filter((member) => member !== end)
      .sort((one, other) => nearnessOf(one) - nearnessOf(other))
      .map((member) => map.nodeNumber(member));
  }

  /**
   * Sends a request to one node. `onResponse` runs before any later message is handled. It gets
   * undefined if the node has not responded, or has refused the request.
   */
  requestFromNode<Response>(
    number: number,
    request: PeerRequest<Response>,
    onResponse: (response: Response | undefined) => void = () => undefined,
    budgetMs = RESPONSE_TIMEOUT_MS,
  ): void {
    this.#send(number, request, onResponse, { budgetMs, isRevocation: false });
  }

  /** Like request(), for the end of a lease. See OutgoingRequest.isRevocation. */
  revoke<Response>(number: number, request: PeerRequest<Response>): Promise<Response | undefined> {
    const options = { budgetMs: RESPONSE_TIMEOUT_MS, isRevocation: true };
    return new Promise((resolve) => this.#send(number, request, resolve, options));
  }

  /** See Peers.prepareRevocation(). */
  prepareRevocation(number: number): void {
    const member = this.#node?.map.memberNumbered(number);
    if (member !== undefined) this.#node?.peers.prepareRevocation(member);
  }

  endLeasesFrom(grantor: MemberIndex): void {
    if (this.#node !== undefined) this.onHangUp?.(this.#node.map.nodeNumber(grantor));
  }

  #send<Response>(
    number: number,
    { bytes, call }: PeerRequest<Response>,
    onResponse: (response: Response | undefined) => void,
    { budgetMs, isRevocation }: { readonly budgetMs: number; readonly isRevocation: boolean },
  ): void {
    const { map, peers } = this.#node ?? {};
    const member = map?.memberNumbered(number);
    if (peers === undefined || member === undefined) {
      onResponse(undefined);
      return;
    }
    peers.sendRequest([member], {
      request: { kind: 'ask-server', call: bytes },
      budgetMs,
      isRevocation,
      onResponse: (_, reply) => {
        onResponse(reply.kind === 'server-says' ? call.decodeResponse(reply.response) : undefined);
      },
    });
  }

  /** Like requestFromNode(), but resolves with the response. */
  request<Response>(
    number: number,
    request: PeerRequest<Response>,
    budgetMs?: number,
  ): Promise<Response | undefined> {
    return new Promise((resolve) => this.requestFromNode(number, request, resolve, budgetMs));
  }

  /** Like request(), for the member with this id. */
  async requestById<Response>(
    id: NodeId,
    request: PeerRequest<Response>,
  ): Promise<Response | undefined> {
    const map = this.#node?.map;
    const member = map?.present.find((each) => map.nodeId(each) === id);
    if (map === undefined || member === undefined) return undefined;
    return await this.request(map.nodeNumber(member), request);
  }

  /** Like request(), for several nodes at once. A node that is down is not asked. */
  requestFromEach<Response>(
    peers: readonly Peer[],
    request: PeerRequest<Response>,
    budgetMs?: number,
  ): Promise<{ peer: Peer; response: Response | undefined }[]> {
    return Promise.all(
      peers.map(async (peer) => {
        if (!peer.isAlive) return { peer, response: undefined };
        return { peer, response: await this.request(peer.number, request, budgetMs) };
      }),
    );
  }

  /**
   * Sends a request to all other live nodes, and resolves with the responses that arrive. Returns
   * undefined if there are no such nodes.
   */
  broadcast<Response>(
    { bytes, call }: PeerRequest<Response>,
    { budgetMs = RESPONSE_TIMEOUT_MS, isRelayed, nodes }: BroadcastOptions = {},
  ): Promise<readonly Response[]> | undefined {
    const members =
      nodes?.flatMap((node) => this.#node?.map.memberNumbered(node) ?? []) ?? this.#reachable();
    if (this.#node === undefined || members.length === 0) return undefined;
    const { map, peers } = this.#node;
    return new Promise((resolve) => {
      const responses: Response[] = [];
      const missing = new Set(members);
      // The transport divides a request to many members into several requests.
      const cancellations: (() => void)[] = [];
      const cancelIfAllDown = () => {
        if (missing.size === 0) return;
        if ([...missing].some((member) => map.isAlive(member))) {
          map.clock.after(LIVENESS_POLL_MS, cancelIfAllDown);
        } else for (const cancel of cancellations) cancel();
      };
      const outgoing: RelayableCall = {
        request: { kind: 'ask-server', call: bytes },
        budgetMs,
        slowAfterMs: RESPONSE_TIMEOUT_MS,
        onSlow: cancelIfAllDown,
        onOpen: (cancel) => cancellations.push(cancel),
        onResponse: (member, reply) => {
          const response =
            reply.kind === 'server-says' ? call.decodeResponse(reply.response) : undefined;
          if (response !== undefined) responses.push(response);
          missing.delete(member);
          if (missing.size === 0) resolve(responses);
        },
      };
      if (isRelayed) peers.requestThrough(members, outgoing);
      else peers.sendRequest(members, outgoing);
    });
  }

  /** Begins to answer a call. */
  handle<Request, Response>(
    call: PeerCall<Request, Response>,
    handler: NoInfer<CallHandler<Request, Response>>,
  ): void {
    assert(!this.#handlers.has(call.kind), `the call ${call.name} has only one handler`);
    const encode = (response: unknown) => call.encodeResponse(response as Response);
    this.#handlers.set(call.kind, (request) => thenOrNow(handler(call.decode(request)), encode));
  }

  /** Answers another node. Throws BAD_BYTES if the request is malformed or has no handler here. */
  respond(request: Buffer): MaybePromise<Buffer> {
    const handler = this.#handlers.get(request[0]);
    if (handler === undefined) throw badBytes('an unknown kind of server request');
    return handler(request);
  }

  /** Returns the other live members. */
  #reachable(): readonly MemberIndex[] {
    const map = this.#node?.map;
    return map?.present.filter((member) => member !== map.self && map.isAlive(member)) ?? [];
  }
}
