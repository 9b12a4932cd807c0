// Two replicas of one keyspace that share all slots and run anti-entropy with each other, for tests
// and the benchmark. Each side has an engine, a replica and a comparison. Their messages are
// counted, and encoded and decoded as on the wire, but use no socket.

import { ByteReader, ByteWriter } from '../../../src/base/bytes.ts';
import type { Clock } from '../../../src/base/host/host.ts';
import type { NodeId } from '../../../src/base/ids.ts';
import { SlotSet } from '../../../src/base/slot-set.ts';
import { listCopies } from '../../../src/cluster/keyspace/slot-reads/local-copies.ts';
import { PauseDetector } from '../../../src/dynamo/admission/pause-detector.ts';
import { countLocalKeys } from '../../../src/dynamo/local-data/local-keys.ts';
import type { MemberIndex } from '../../../src/dynamo/protocol/addressing.ts';
import type { ClusterView } from '../../../src/dynamo/protocol/cluster-view.ts';
import { DEFAULT_KEYSPACE } from '../../../src/dynamo/protocol/keyspace.ts';
import {
  readReply,
  readRequest,
  writeReply,
  writeRequest,
} from '../../../src/dynamo/protocol/messages/message-codec.ts';
import type {
  Reply,
  Request,
  StoreRequest,
} from '../../../src/dynamo/protocol/messages/messages.ts';
import { refusal } from '../../../src/dynamo/protocol/messages/refusals.ts';
import type { TransferRequest } from '../../../src/dynamo/protocol/messages/transfer-messages.ts';
import type { OutgoingRequest, RequestSender } from '../../../src/dynamo/protocol/peers.ts';
import { objectReply, watermarksIn } from '../../../src/dynamo/replication/copy-responder.ts';
import { BatchResponder } from '../../../src/dynamo/replication/fast-path/batch-responder.ts';
import { compareVersions } from '../../../src/dynamo/replication/fast-path/reads/read-responder.ts';
import { Comparison } from '../../../src/dynamo/replication/repair/comparison.ts';
import type { ReplicationContext } from '../../../src/dynamo/replication/replica/context.ts';
import { DeadSlots } from '../../../src/dynamo/replication/replica/expiry/dead-slots.ts';
import { ExpiringKeys } from '../../../src/dynamo/replication/replica/expiry/expiring-keys.ts';
import { FieldExpirer } from '../../../src/dynamo/replication/replica/expiry/field-expirer.ts';
import { HintStore } from '../../../src/dynamo/replication/replica/hint-store.ts';
import { LiveIndex } from '../../../src/dynamo/replication/replica/live-index/live-index.ts';
import { OwnActor } from '../../../src/dynamo/replication/replica/own-actor.ts';
import { PurgeWatermarks } from '../../../src/dynamo/replication/replica/purge-watermarks.ts';
import { RebuildState } from '../../../src/dynamo/replication/replica/recovery/rebuild-state.ts';
import { RollbackDetector } from '../../../src/dynamo/replication/replica/recovery/rollback-detector.ts';
import { Replica } from '../../../src/dynamo/replication/replica/replica.ts';
import { SyncPoints } from '../../../src/dynamo/replication/replica/sync-points.ts';
import { TableSender } from '../../../src/dynamo/replication/transfer/table-sender.ts';
import type { Engine } from '../../../src/parts/storage/engine.ts';
import { createSlotQueries, testContext } from './test-context.ts';

const KEYSPACE = DEFAULT_KEYSPACE;
/** Size of the header and checksum if each message travels in its own frame. */
export const FRAME_BYTES = 30;
const REQUEST_MS = 60_000;

/** Counts the messages exchanged between two sides in both directions, by request kind. */
export class Traffic {
  readonly bytesByKind = new Map<Request['kind'], number>();
  messages = 0;

  add(kind: Request['kind'], bytes: number): void {
    this.messages += 1;
    this.bytesByKind.set(kind, this.bytesOf(kind) + bytes + FRAME_BYTES);
  }

  bytesOf(...kinds: readonly Request['kind'][]): number {
    return kinds.reduce((sum, kind) => sum + (this.bytesByKind.get(kind) ?? 0), 0);
  }

  get bytes(): number {
    return this.bytesOf(...this.bytesByKind.keys());
  }
}

export class Side {
  readonly context: ReplicationContext;
  readonly engine: Engine;
  readonly replica: Replica;
  /** Totals over all requests of this side. */
  traffic = new Traffic();
  readonly #batches: BatchResponder;
  readonly #tables: TableSender;
  #other: Side | undefined;
  #comparison: Comparison | undefined;

  constructor(self: MemberIndex, engine: Engine, clock: Clock) {
    const view = viewOf(self, clock);
    const sendRequest: RequestSender['sendRequest'] = (members, call) =>
      this.#sendRequest(members, call);
    const peers = { sendRequest, supports: () => true };
    const contacts = { hasHeardPrimariesOf: () => true };
    const base = testContext({ engine, clock, view, requestMs: REQUEST_MS, peers, contacts });
    const dead = new DeadSlots(base);
    const rebuild = new RebuildState(base);
    const stateOf = () => ({ run: 1, sequence: this.#other?.engine.lastSequence() ?? 0 });
    const loaded = {
      ...base,
      ...{ dead, rebuild },
      actor: new OwnActor(engine, self + 1, rebuild),
      hints: new HintStore(base),
      watermarks: new PurgeWatermarks(engine, () => undefined, new Set()),
      liveIndex: new LiveIndex(base),
      expiring: new ExpiringKeys(base, dead),
      fieldExpirer: new FieldExpirer(base),
      rollback: new RollbackDetector(base),
      syncPoints: new SyncPoints(base, { stateOf }),
    };
    this.engine = engine;
    this.replica = new Replica(loaded, { engine, pauses: new PauseDetector(clock) });
    this.context = { ...loaded, replica: this.replica };
    this.#tables = new TableSender(this.context);
    this.#batches = new BatchResponder(this.context, (request) => this.#store(request));
  }

  /** Begins a comparison with `other`, which must call meet() with this side as well. */
  meet(other: Side): Comparison {
    this.#other = other;
    this.#comparison = new Comparison(this.context);
    return this.#comparison;
  }

  get comparison(): Comparison {
    if (this.#comparison === undefined) throw new Error('meet() has not been called on this side');
    return this.#comparison;
  }

  async #sendRequest(members: readonly MemberIndex[], call: OutgoingRequest) {
    const { request } = call;
    const other = this.#other as Side;
    const { kind } = request;
    const received = this.#transmit(kind, request, writeRequest, readRequest);
    const reply = await other.#handleRequest(received).catch(refusal);
    for (const member of members) {
      call.onResponse(member, this.#transmit(kind, reply, writeReply, readReply));
    }
  }

  #transmit<T>(
    kind: Request['kind'],
    value: T,
    write: (w: ByteWriter, value: T) => void,
    read: (r: ByteReader) => T,
  ): T {
    const w = new ByteWriter();
    write(w, value);
    this.traffic.add(kind, w.length);
    return read(new ByteReader(w.copy()));
  }

  async #handleRequest(request: Request): Promise<Reply> {
    const { comparison, replica } = this;
    switch (request.kind) {
      case 'compare-digests':
      case 'compare-range-buckets':
      case 'compare-ranges':
      case 'compare-changes':
      case 'read-sync-points':
        return comparison.respond(request);
      case 'take-baseline':
      case 'list-changes':
      case 'digest-keys':
        return comparison.baselines.respond(request);
      case 'count-keys':
        return {
          kind: 'count',
          count: countLocalKeys(this.context, request.keyspace, SlotSet.ofBits(request.slots)),
        };
      case 'read-watermarks':
        return watermarksIn(this.context, request);
      case 'copy-slots':
        return listCopies(this.context, request);
      case 'read-object':
        return objectReply(
          await replica.read(KEYSPACE, request),
          replica.objectOf(request, undefined),
        );
      case 'store-copy':
        return this.#store(request);
      case 'store-many':
        return this.#batches.storeMany(request, undefined);
      case 'compare-many':
        return compareVersions(this.context, request);
      default:
        if (isTransferRequest(request)) return this.#tables.respond(request, 0);
        throw new Error(`unexpected request kind: ${request.kind}`);
    }
  }

  async #store(request: StoreRequest): Promise<Reply> {
    const merged = await this.replica.merge(KEYSPACE, request, request.object, {
      source: 'other-nodes',
    });
    await this.replica.whenVisible(KEYSPACE, merged);
    return { kind: 'stored', context: merged.context };
  }
}

function viewOf(self: MemberIndex, clock: Clock): ClusterView {
  return {
    ...{ self, epoch: 1, structureEpoch: 1, memberCount: 2, otherSide: () => undefined },
    ...{
      isFilling: () => false,
      movesAsOne: () => false,
      isGatheringForClients: () => false,
      ledSince: () => 1,
      isPresent: () => true,
      isMigrating: false,
      keyspaces: [DEFAULT_KEYSPACE],
      isSettled: true,
      isBehind: false,
      isChanging: false,
    },
    isUnreachable: () => false,
    isHeldUp: () => false,
    isOverruled: () => false,
    refuseOverruled: () => {},
    keyspace: () => KEYSPACE,
    twinOf: (number) => number,
    ...createSlotQueries(() => [0, 1]),
    primaries: () => [0, 1],
    fallbacks: () => [],
    isAlive: () => true,
    startedTogether: () => false,
    hasClients: () => false,
    isUnknown: () => false,
    isSlow: () => false,
    delayMsOf: () => 0,
    generationOf: () => 1,
    spans: [],
    isSilent: () => false,
    rejectsWrites: () => false,
    isRebuilding: () => false,
    wallMs: () => clock.wallMs(),
    recentMs: () => clock.wallMs(),
    erasableMs: () => clock.wallMs(),
    firstLivePrimary: () => 0,
    dataCenterOf: () => 'dc1',
    nodeId: (member) => `a${member}`.repeat(20) as NodeId,
    nodeNumber: (member) => member + 1,
    nameOf: (member: number) => `n${member + 1}`,
    hasRelease: () => true,
    memberNumbered: (number) => number - 1,
  };
}

function isTransferRequest(request: { readonly kind: string }): request is TransferRequest {
  return request.kind.startsWith('transfer-');
}
