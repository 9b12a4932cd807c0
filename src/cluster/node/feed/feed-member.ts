// Responds to the requests of the node that reads a page of the change feed.
//
// Invariants: a reply has only durable data, whatever the durability of the keyspace, so that no
// power cut takes back what a consumer has seen. Keys are listed and read only in the topology of
// the sender. They are not read during a flush, which drops keys without a removal.
//
// A logged write may be acknowledged before this node has applied it (replica/key-marks.ts). So its
// keys are listed as changed, and their read waits. An open intent or a slow leader therefore
// holds up only the consumers that read one of the written keys.

import { KvorumError } from '../../../base/errors.ts';
import { fanOut } from '../../../base/fan-out.ts';
import {
  encodeObject,
  isMergedFormat,
  lengthOfVersion,
} from '../../../dynamo/causality/object-format.ts';
import { EMPTY_OBJECT } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import { descends } from '../../../dynamo/causality/version-vector.ts';
import type { KeyAt, MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type {
  ChangeRange,
  FeedReply,
  FeedRequest,
  InKeyspace,
  ListedChanges,
  ListRemovals,
  ListWithLogs,
  ReadAtCut,
  ReadStates,
  ReadVersions,
  ReplicaState,
  ShareProgress,
  StoreStates,
  WantedKey,
} from '../../../dynamo/protocol/messages/feed-messages.ts';
import type { VersionFinder } from '../../../log/leader/log/log-history.ts';
import type { FeedContext } from './feed-context.ts';
import { listChangedKeys, listRemovedKeys } from './local-changes.ts';
import { PrefixSet } from './prefix-set.ts';
import type { Retention } from './retention.ts';

/** A reply takes no further object once it has this size. */
export const OBJECTS_BYTES = 1024 * 1024;
const WRITE_CONCURRENCY = 32;
/** The prefixes of dropped indexes stay while other indexes are queried, so they need a limit. */
const RECORDED_PREFIXES_MAX = 1_024;

export const TOPOLOGY_CHANGING = new KvorumError(
  'NO_ANSWER',
  'the topology is changing',
  'Try again.',
);
const FLUSHING = new KvorumError('NO_ANSWER', 'the keyspace is being flushed', 'Try again.');
const EXPIRED = { kind: 'feed-cut-expired' } as const;

interface OpenCut {
  readonly findVersion: VersionFinder;
  readonly floor: number;
}

export class FeedMember {
  readonly #context: FeedContext;
  readonly #retention: Retention;

  constructor(context: FeedContext, retention: Retention) {
    this.#context = context;
    this.#retention = retention;
  }

  /** Rejects with NO_ANSWER, OVERLOADED, UNDECIDED_TRANSACTION, or the errors of the engine. */
  async respond(request: FeedRequest, senderNode: number): Promise<FeedReply> {
    if (request.kind === 'feed-share') return this.#share(request);
    const { clock, engine, flushes, view } = this.#context;
    const sender = view.memberNumbered(senderNode);
    const beganMs = clock.monotonicMs();
    this.#checkEpoch(request);
    const reply = await this.#run(request, sender);
    await engine.whenDurable(engine.lastSequence());
    this.#checkEpoch(request);
    if (flushes.wasActiveSince(request.keyspace, beganMs)) throw FLUSHING;
    return reply;
  }

  #checkEpoch({ epoch }: InKeyspace): void {
    if (epoch !== this.#context.view.epoch) throw TOPOLOGY_CHANGING;
  }

  #run(
    request: Exclude<FeedRequest, ShareProgress>,
    sender: MemberIndex | undefined,
  ): Promise<FeedReply> {
    switch (request.kind) {
      case 'feed-list':
        return this.#list({ ...request, prefixes: [request.prefix] }, sender);
      case 'feed-list-prefixes':
        return this.#list(request, sender);
      case 'feed-list-logs':
        return this.#listWithLogs(request, sender);
      case 'feed-read':
      case 'feed-read-versions':
      case 'feed-read-at-cut':
        return this.#read(request, sender);
      case 'feed-store':
        return this.#admit(() => this.#store(request));
      case 'feed-list-removals':
        return this.#admit(() => this.#listRemovals(request));
    }
  }

  /** A request takes its permit after the wait for marks, so that it keeps no other scan out. */
  async #admit<Reply extends FeedReply>(work: () => Promise<Reply>): Promise<Reply> {
    return await this.#context.admission.run('scan', 0, work);
  }

  /** The listing waits for the sampled entries, so it has all keys that they have changed. */
  async #listWithLogs(request: ListWithLogs, sender: MemberIndex | undefined): Promise<FeedReply> {
    const { history } = this.#context.node.log;
    const { keyspace, prefixes, transactionsAfter } = request;
    // Other nodes may have asked for other prefixes.
    const known = history.findWanted(keyspace);
    const texts = prefixes.map((prefix) => prefix.toString('latin1'));
    const wanted =
      known !== undefined && texts.every((prefix) => known.covers(prefix))
        ? known
        : new PrefixSet([...(known?.prefixes ?? []), ...texts]).widen(RECORDED_PREFIXES_MAX);
    const logs = history.sample(keyspace, wanted, transactionsAfter);
    return { kind: 'feed-listed-logs', listed: await this.#list(request, sender), logs };
  }

  async #list(request: ChangeRange, sender: MemberIndex | undefined): Promise<ListedChanges> {
    const { marks } = this.#context.replica;
    const prefixes = PrefixSet.ofBuffers(request.prefixes);
    const isWanted = ({ key }: KeyAt) => prefixes.covers(key.toString('latin1'));
    const unapplied = await marks.listUnappliedKeys(request.keyspace, { sender }, isWanted);
    return await this.#admit(() => this.#listChanges(request, unapplied));
  }

  async #listChanges(request: ChangeRange, unapplied: readonly KeyAt[]): Promise<ListedChanges> {
    const { engine, rebuild, rollback, watermarks } = this.#context;
    const { keyspace } = request;
    const state = rollback.settledState;
    const rebuilding = rebuild.slotsIn(keyspace).spans();
    const since = request.since === undefined ? 0 : rollback.sequenceOf(request.since);
    const listed = await listChangedKeys(this.#context, request, {
      since: engine.transfers.rewind(since ?? 0),
      unapplied,
    });
    return {
      kind: 'feed-listed',
      ...listed,
      state,
      hasLostDisk: since === undefined,
      historyStart: rollback.historyStart,
      flushed: watermarks.keyspaceWatermarkOf(keyspace),
      releasedMs: this.#retention.progressOf(request.consumer).releasedMs,
      rebuilding,
    };
  }

  async #read(
    request: ReadStates | ReadVersions | ReadAtCut,
    sender: MemberIndex | undefined,
  ): Promise<FeedReply> {
    const { clock, node, replica, requestMs, rollback, watermarks } = this.#context;
    const { history } = node.log;
    const { keyspace } = request;
    const isAtCut = request.kind === 'feed-read-at-cut';
    if (isAtCut && !(await history.waitForIntents(request.groups))) return EXPIRED;
    const endMs = clock.monotonicMs() + requestMs / 4;
    const wanted = request.keys.map((each) => {
      const needsValue = 'needsValue' in each ? each.needsValue : true;
      return { keyspace, slot: each.slot, key: each.key, needsValue };
    });
    const options = { sender, needsMajority: true };
    await Promise.all(wanted.flatMap((at) => replica.marks.whenApplied(at, options) ?? []));
    if (!isAtCut) return await this.#admit(() => this.#readStates(wanted, endMs));
    // A flush drops keys without keeping their versions.
    if (!descends(request.flushed, watermarks.keyspaceWatermarkOf(keyspace))) return EXPIRED;
    const floor = (request.floor && rollback.sequenceOf(request.floor)) ?? 0;
    const findVersion = history.openCut(keyspace, request.groups, floor);
    return await this.#admit(() => this.#readStates(wanted, endMs, { findVersion, floor }));
  }

  /** Without a cut, it reads the latest copies. */
  async #readStates(
    keys: readonly (KeyAt & WantedKey)[],
    endMs: number,
    cut?: OpenCut,
  ): Promise<FeedReply> {
    const { clock, engine, rebuild, replica } = this.#context;
    const states: ReplicaState[] = [];
    let bytes = 0;
    let omittedSequence: number | undefined;
    for (const at of keys) {
      const isComplete = !rebuild.isRebuilding(at) && !replica.marks.isDropped(at);
      // The watermark is read first, because it may rise over a write that arrives during the read.
      const absent = this.#describeAbsence(at);
      const reading = engine.get(at);
      const stored = reading instanceof Promise ? await reading : reading;
      const version = cut === undefined ? stored : cut.findVersion(at, stored);
      if (version === 'expired') return EXPIRED;
      const isOmitted = cut !== undefined && version !== stored;
      if (isOmitted) {
        // The engine does not tell the sequence of a removal.
        omittedSequence = Math.min(omittedSequence ?? Infinity, stored?.sequence ?? cut.floor + 1);
      }
      // The watermark may have risen since the cut, and must not hide the other replicas' versions.
      const object = version?.value ?? encodeObject(isOmitted ? EMPTY_OBJECT : absent);
      states.push({ object: at.needsValue ? object : cutAfterVersion(object), isComplete });
      bytes += object.length;
      if (bytes >= OBJECTS_BYTES || clock.monotonicMs() >= endMs) break;
    }
    if (cut === undefined) return { kind: 'feed-states', states };
    return { kind: 'feed-states-at-cut', states, omittedSequence };
  }

  #describeAbsence(at: KeyAt): StoredObject {
    const { replica, view } = this.#context;
    const isReplica = view.replicas(view.keyspace(at.keyspace), at.slot).includes(view.self);
    return isReplica ? replica.objectOf(at, undefined) : EMPTY_OBJECT;
  }

  async #store({ keyspace, objects }: StoreStates): Promise<FeedReply> {
    const { replica, stalls, view } = this.#context;
    const configured = view.keyspace(keyspace);
    let sequence = 0;
    await fanOut(objects, WRITE_CONCURRENCY, async ({ slot, key, object }) => {
      const at = { keyspace, slot, key };
      const merge = () => replica.merge(configured, at, object, { source: 'other-nodes' });
      const merged = await stalls.run(object.length, merge);
      sequence = Math.max(sequence, merged.sequence);
    });
    await replica.whenVisible(configured, { sequence });
    return { kind: 'feed-stored' };
  }

  async #listRemovals(request: ListRemovals): Promise<FeedReply> {
    const since = this.#retention.retainedSince(request.keyspace) ?? 0;
    const listed = await listRemovedKeys(this.#context, request, since);
    const flushed = this.#context.watermarks.keyspaceWatermarkOf(request.keyspace);
    return { kind: 'feed-removals', ...listed, flushed, progress: this.#retention.listProgress() };
  }

  #share({ progress, acknowledged }: ShareProgress): FeedReply {
    this.#retention.learn(progress);
    if (acknowledged !== undefined) this.#retention.acknowledge(acknowledged);
    return {
      kind: 'feed-shared',
      historyStart: this.#context.rollback.historyStart,
      progress: progress.map(({ id }) => this.#retention.progressOf(id)),
    };
  }
}

/** A counter or a table may differ between copies with the same version, so it stays whole. */
function cutAfterVersion(object: Buffer): Buffer {
  if (isMergedFormat(object[0] as number)) return object;
  return object.subarray(0, lengthOfVersion(object));
}
