// Carries requests between the Redis servers of the nodes, such as those for pub/sub. The requests
// are opaque bytes here; services/pubsub/server-requests.ts defines their format. The link also
// notifies this node's server of expired and evicted keys, and carries the rare requests of the
// control plane.
//
// A broadcast skips a node that is down: its clients miss the message, as if they were disconnected
// from it themselves. So a node that starts asks the others whether they count it as alive:
//
//   91 liveness   varint node number     → u8 1 if that node is alive

import { ByteReader, ByteWriter } from '../base/bytes.ts';
import type { NodeId } from '../base/ids.ts';
import type { MaybePromise } from '../base/maybe-promise.ts';
import { sleep } from '../host/host.ts';
import type { ClientCommands } from '../keyspace/snapshot/snapshot-member.ts';
import type { MemberIndex } from '../protocol/addressing.ts';
import type { Peers } from '../protocol/cluster-view.ts';
import type { FieldExpiryListener } from '../protocol/execution.ts';
import type { CopyObservers } from '../replication/replica/copy-observers.ts';
import type {
  CopyExpiryListener,
  ExpiryListener,
  ExpiryNotifier,
} from '../replication/replica/expiry/expiry-notifier.ts';
import type { Closing } from '../topology/topology.ts';
import type { ClusterMap } from './cluster-map.ts';

/** Response timeout: longer than any healthy node takes, but short for the waiting client. */
const RESPONSE_TIMEOUT_MS = 1_000;
const LIVENESS = 91;
const LIVENESS_POLL_MS = 50;
/** A node that the others cannot reach starts anyway after this time. */
const LIVENESS_WAIT_MS_MAX = 3_000;
const NOTHING = Buffer.alloc(0);

interface NodeDependencies {
  readonly map: ClusterMap;
  readonly peers: Peers;
  readonly ended: Pick<ExpiryNotifier, 'setListener' | 'setCopyListener'>;
  readonly observers: Pick<CopyObservers, 'onChange'>;
}

export interface MemberResponse {
  readonly name: string;
  readonly response: Buffer | 'down' | 'no-response';
}

interface Peer {
  readonly number: number;
  readonly name: string;
  readonly isAlive: boolean;
}

interface BroadcastOptions {
  /** The time limit. A node that goes down is not awaited beyond the default limit. */
  readonly budgetMs?: number;
  /** The node numbers of the recipients; by default all other live nodes. */
  readonly nodes?: readonly number[];
}

type KindHandler = (call: Buffer) => MaybePromise<Buffer>;

/** The clients of this node, as SWAPDB and snapshots see them. */
interface DatabaseUsers extends ClientCommands {
  /** Called whenever the keyspaces or the closing may have changed. */
  follow(): void;
  /** Whether the keyspaces that SWAPDB has closed have finished all their running commands. */
  isDrained(): boolean;
}

export class ServerLink {
  databaseUsers: DatabaseUsers | undefined;
  /** Called for each key that this node evicts. */
  onEvicted: ExpiryListener | undefined;
  /** Called for each hash whose fields this node has expired as the leader. */
  onFieldExpiry: FieldExpiryListener | undefined;
  /** The cluster time at which a client last asked this node for the owners of the slots. */
  slotMapSentAtMs = 0;
  #node: NodeDependencies | undefined;
  #onKeyExpired: ExpiryListener | undefined;
  #onCopyExpired: CopyExpiryListener | undefined;
  #onChange: CopyObservers['onChange'];
  #handler: (call: Buffer) => Buffer = () => NOTHING;
  readonly #kindHandlers = new Map<number | undefined, KindHandler>();

  /** Opens the link. The node calls this when it can reach other nodes. */
  open(dependencies: NodeDependencies): void {
    this.#node = dependencies;
    dependencies.ended.setListener(this.#onKeyExpired);
    dependencies.ended.setCopyListener(this.#onCopyExpired);
    dependencies.observers.onChange = this.#onChange;
    this.setKindHandler(LIVENESS, (call) => {
      return Buffer.of(Number(this.reachable.includes(new ByteReader(call, 1).varint())));
    });
  }

  /**
   * Resolves when the broadcasts of the live members include this node. Gossip through third nodes
   * can show a member to this node several rounds before that member hears from it.
   */
  async untilSeenAlive(): Promise<void> {
    if (this.#node === undefined) return;
    const { clock } = this.#node.map;
    const w = new ByteWriter();
    w.u8(LIVENESS);
    w.varint(this.number);
    const endMs = clock.monotonicMs() + LIVENESS_WAIT_MS_MAX;
    while (clock.monotonicMs() < endMs) {
      const responses = await this.broadcast(w.view());
      if (!responses?.some((response) => response[0] === 0)) return;
      await sleep(clock, LIVENESS_POLL_MS);
    }
  }

  /** Sets the listener for keys that expire in the slots that this node leads. */
  setExpiryListener(listener: ExpiryListener | undefined): void {
    this.#onKeyExpired = listener;
    this.#node?.ended.setListener(listener);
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
    const members = map.present.filter((member) => member !== map.self);
    return members.map((member) => map.nodeNumber(member));
  }

  /** The name of this node; empty while it is starting. */
  get name(): string {
    const map = this.#node?.map;
    return map?.nameOf(map.self) ?? '';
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
   * Sends a request to one node. The response is undefined if none arrived, and is valid only
   * during the callback.
   */
  requestFromNode(
    number: number,
    call: Buffer,
    onResponse: (response: Buffer | undefined) => void = () => undefined,
    budgetMs = RESPONSE_TIMEOUT_MS,
  ): void {
    const { map, peers } = this.#node ?? {};
    const member = map?.memberNumbered(number);
    if (peers === undefined || member === undefined) {
      onResponse(undefined);
      return;
    }
    peers.sendRequest([member], {
      request: { kind: 'ask-server', call },
      budgetMs,
      onResponse: (_, response) => {
        onResponse(response.kind === 'server-says' ? response.response : undefined);
      },
    });
  }

  /** Like requestFromNode(), but resolves with a copy of the response. */
  request(number: number, call: Buffer, budgetMs?: number): Promise<Buffer | undefined> {
    return new Promise((resolve) => {
      const onResponse = (response?: Buffer) => resolve(response && Buffer.from(response));
      this.requestFromNode(number, call, onResponse, budgetMs);
    });
  }

  /** Like request(), for the member with this id. */
  async requestById(id: NodeId, call: Buffer): Promise<Buffer | undefined> {
    const map = this.#node?.map;
    const member = map?.present.find((each) => map.nodeId(each) === id);
    if (map === undefined || member === undefined) return undefined;
    return await this.request(map.nodeNumber(member), call);
  }

  /** Sets the handler for requests from other servers. */
  setRequestHandler(response: (call: Buffer) => Buffer): void {
    this.#handler = response;
  }

  /** Sets a separate handler for the requests whose first byte is `kind`. */
  setKindHandler(kind: number, response: KindHandler): void {
    this.#kindHandlers.set(kind, response);
  }

  respond(call: Buffer): MaybePromise<Buffer> {
    return (this.#kindHandlers.get(call[0]) ?? this.#handler)(call);
  }

  /** Sends a request to the other members. Resolves with each response, or why there is none. */
  async requestFromMembers(call: Buffer): Promise<MemberResponse[]> {
    const responses = this.peers.map(async ({ isAlive, name, number }): Promise<MemberResponse> => {
      if (!isAlive) return { name, response: 'down' };
      return { name, response: (await this.request(number, call)) ?? 'no-response' };
    });
    return Promise.all(responses);
  }

  /**
   * Sends a request to all other live nodes, and resolves with the responses that arrive. Returns
   * undefined if there are no such nodes.
   */
  broadcast(
    call: Buffer,
    { budgetMs = RESPONSE_TIMEOUT_MS, nodes }: BroadcastOptions = {},
  ): Promise<readonly Buffer[]> | undefined {
    const members =
      nodes?.flatMap((node) => this.#node?.map.memberNumbered(node) ?? []) ?? this.#reachable();
    if (this.#node === undefined || members.length === 0) return undefined;
    const { map, peers } = this.#node;
    return new Promise((resolve) => {
      const responses: Buffer[] = [];
      const missing = new Set(members);
      // The transport divides a request to many members into several requests.
      const cancellations: (() => void)[] = [];
      const cancelIfAllDown = () => {
        if (missing.size === 0) return;
        if ([...missing].some((member) => map.isAlive(member))) {
          map.clock.after(LIVENESS_POLL_MS, cancelIfAllDown);
        } else for (const cancel of cancellations) cancel();
      };
      peers.sendRequest(members, {
        request: { kind: 'ask-server', call },
        budgetMs,
        slowAfterMs: RESPONSE_TIMEOUT_MS,
        onSlow: cancelIfAllDown,
        onOpen: (cancel) => cancellations.push(cancel),
        onResponse: (member, response) => {
          if (response.kind === 'server-says') responses.push(Buffer.from(response.response));
          missing.delete(member);
          if (missing.size === 0) resolve(responses);
        },
      });
    });
  }

  /** Returns the other live members. */
  #reachable(): readonly MemberIndex[] {
    const map = this.#node?.map;
    return map?.present.filter((member) => member !== map.self && map.isAlive(member)) ?? [];
  }
}
