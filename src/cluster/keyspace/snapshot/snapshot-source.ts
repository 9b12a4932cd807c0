// Reads the local snapshots of the members as if they were the replicas of a cluster that stands
// still. The slots are where they were at the time of the snapshot, so later migrations do not
// matter. A member may fail meanwhile, as long as the others are a quorum.

import { KvorumError } from '../../../base/errors.ts';
import { ALL_SLOTS, type KeyspaceNumber } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { EMPTY_OBJECT } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { KeyAt, MemberIndex, SlotAt } from '../../../dynamo/protocol/addressing.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import { majority } from '../../../dynamo/protocol/consistency-level.ts';
import { mergeCopies } from '../../../dynamo/protocol/keyspace.ts';
import type { CopiesReply } from '../../../dynamo/protocol/messages/messages.ts';
import type {
  ChangesReply,
  ChangesRequest,
  SnapshotRequest,
} from '../../../dynamo/protocol/messages/snapshot-messages.ts';
import type { PeerResponse, SendRequest } from '../../../dynamo/protocol/peers.ts';
import { type CopyRange, type CopySource, expectReply } from '../slot-reads/copy-source.ts';
import { type MemberReport, type Placement, SlotSurvey } from '../slot-reads/slot-survey.ts';
import type { MemberPosition } from './backup-messages.ts';
import type { SnapshotDescription } from './local-snapshot.ts';

interface KeyspaceSurvey {
  readonly slots: SlotSurvey;
  /** See SurveyReply.flushed. */
  readonly flushed: number;
  readonly positions: readonly MemberPosition[];
}

export class SnapshotSource implements CopySource {
  readonly placement: Placement;
  readonly #view: ClusterView;
  readonly #sendRequest: SendRequest;
  readonly #description: SnapshotDescription;
  /** The survey of the keyspace that is being read. It is valid until a read fails. */
  #cached: { keyspace: KeyspaceNumber; survey: Promise<KeyspaceSurvey> } | undefined;

  constructor(view: ClusterView, sendRequest: SendRequest, description: SnapshotDescription) {
    this.placement = description.placement;
    this.#view = view;
    this.#sendRequest = sendRequest;
    this.#description = description;
  }

  wallMs(): number {
    return this.#description.wallMs;
  }

  /** Runs a read. If it fails, runs it again with the members that respond then. */
  async withFailover<Result>(read: () => Promise<Result>): Promise<Result> {
    try {
      return await read();
    } catch (error) {
      if (!(error instanceof KvorumError) || error.code === 'OVERLOADED') throw error;
      this.#cached = undefined;
      return await read();
    }
  }

  async survey({ keyspace }: Pick<SlotAt, 'keyspace'>): Promise<SlotSurvey> {
    return (await this.surveyKeyspace(keyspace)).slots;
  }

  /** Returns the position up to which the last flush has erased the writes of the log. */
  async findFlushedPosition(keyspace: KeyspaceNumber): Promise<number> {
    return (await this.surveyKeyspace(keyspace)).flushed;
  }

  async scan(member: MemberIndex, range: CopyRange): Promise<CopiesReply> {
    const { id } = this.#description;
    return expectReply(await this.#send(member, { kind: 'snapshot-scan', id, ...range }), 'copies');
  }

  /** Returns undefined if the member cannot list its changes since that position. */
  async listChanges(
    member: MemberIndex,
    range: Omit<ChangesRequest, 'kind' | 'id'>,
  ): Promise<ChangesReply | undefined> {
    const { id } = this.#description;
    const response = await this.#send(member, { kind: 'snapshot-changes', id, ...range });
    if (response.kind === 'snapshot-position-invalid') return undefined;
    return expectReply(response, 'snapshot-changed');
  }

  async read(member: MemberIndex, at: KeyAt): Promise<StoredObject> {
    return (await this.#readFrom(member, at, [at.key]))[0] as StoredObject;
  }

  /** Returns the objects of the first keys, at least one, as a quorum read would find them. */
  async readMerged(at: SlotAt, keys: readonly Buffer[]): Promise<StoredObject[]> {
    const { digest, members } = (await this.survey(at)).requireVerdictOn(at.slot);
    const sources = digest === undefined ? members : members.slice(0, 1);
    const copies = await Promise.all(sources.map((member) => this.#readFrom(member, at, keys)));
    const keyspace = this.placement.keyspace(at.keyspace, at.slot);
    return copies.reduce((merged, objects) => {
      const common = merged.slice(0, objects.length);
      return common.map((each, index) => mergeCopies(keyspace, each, objects[index]!));
    });
  }

  async #readFrom(member: MemberIndex, { keyspace, slot }: SlotAt, keys: readonly Buffer[]) {
    const { id } = this.#description;
    const response = await this.#send(member, { kind: 'snapshot-read', id, keyspace, slot, keys });
    const { objects } = expectReply(response, 'snapshot-objects');
    return objects.map((bytes) => (bytes === undefined ? EMPTY_OBJECT : decodeObject(bytes)));
  }

  surveyKeyspace(keyspace: KeyspaceNumber): Promise<KeyspaceSurvey> {
    if (this.#cached?.keyspace !== keyspace) {
      this.#cached = { keyspace, survey: this.#queryMembers(keyspace) };
    }
    return this.#cached.survey;
  }

  async #queryMembers(keyspace: KeyspaceNumber): Promise<KeyspaceSurvey> {
    const view = this.#view;
    const { id, members, placement } = this.#description;
    const reports = new Map<MemberIndex, MemberReport>();
    const positions: MemberPosition[] = [];
    let flushed = 0;
    let isLostAnywhere = false;
    const queries = members.map(async (member) => {
      const response = await this.#send(member, { kind: 'snapshot-survey', id, keyspace });
      if (response.kind === 'snapshot-surveyed') {
        const rebuilding = SlotSet.ofBits(response.incomplete);
        reports.set(member, { digests: response.digests, rebuilding });
        flushed = Math.max(flushed, response.flushed);
        if (response.position) positions.push({ member, position: response.position });
      } else {
        const hasEnded = response.kind === 'refused' && response.code === 'SNAPSHOT_LOST';
        isLostAnywhere ||= hasEnded || !view.isPresent(member);
      }
    });
    await Promise.all(queries);
    const isWorthWaiting = !isLostAnywhere && reports.size < members.length;
    const slots = new SlotSurvey(view, {
      slots: { keyspace, ...ALL_SLOTS },
      reports,
      placement,
      participants: members,
      shortageCode: isWorthWaiting ? 'NO_ANSWER' : 'SNAPSHOT_LOST',
      // Only a majority is known to have applied the log, however low R is.
      countNeeded(primaries) {
        const replicas = primaries.filter((member) => members.includes(member));
        return Math.min(replicas.length, primaries.length - majority(primaries.length) + 1);
      },
    });
    return { slots, flushed, positions };
  }

  async #send(member: MemberIndex, request: SnapshotRequest): Promise<PeerResponse> {
    const isReachable = this.#view.isPresent(member) && this.#view.isAlive(member);
    if (!isReachable) return { kind: 'lost', wasSent: false };
    return await this.#sendRequest(member, request);
  }
}
