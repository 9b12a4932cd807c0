// Detects that this node has started from an earlier state of its data directory, such as a
// restored snapshot or a commit log that has lost its end. The directory itself cannot show that,
// but the peers that relied on the later state can.
//
// The state of a disk is the run of the process and the last durable write
// (protocol/disk-state.ts). Every frame carries the state of the sender's disk, and the latest
// state of the receiver's disk that the sender has seen. The receiver looks that state up in the
// history of its directory before it handles any message of the frame.
//
//   history    run 100 up to write 40 │ run 170 up to write 95 │ run 300, the current run
//   contains   (100, 38), (170, 95), and every state of a run before 100
//   lacks      (170, 96): the end of a run is missing;  (220, 99): a whole run is missing
//
// Invariants:
//
// - A node reports only a state that is durable, so an intact directory contains every state that a
//   peer has seen, whatever the clocks say.
// - A node reports its state to a peer only after it has looked up what that peer has seen, and has
//   durably recorded any rollback. Until then the peer keeps its evidence.
// - After a rollback the history begins again, because the node then recovers like a node with an
//   empty directory. Evidence of the same rollback from another peer has no effect.
//
// The records in slot 0 of keyspace 255:
//
//   key 0a                        value varint current run │ varint count │ state*, the end of each
//                                       earlier run │ varint first valid position, unless it is 0
//   key 0b │ varint node number   value state, the latest that this node has seen of that peer
//   state   varint run │ varint sequence number of a write
//
// A run is numbered by the milliseconds since 2026, and is greater than the run before it. The time
// before a directory got its history is run 0.

import { assert } from '../../../../base/assert.ts';
import { ByteReader, ByteWriter, copyUnpooled, readMany } from '../../../../base/bytes.ts';
import { KvorumError, messageOf } from '../../../../base/errors.ts';
import { INCARNATION_EPOCH_MS, type Slot } from '../../../../base/ids.ts';
import { appendTo } from '../../../../base/lists/short-lists.ts';
import type { Entry } from '../../../../parts/storage/engine.ts';
import type { SpaceUse } from '../../../../parts/storage/engine-key.ts';
import type { RecordPut } from '../../../local-data/node-engine.ts';
import type { MemberIndex } from '../../../protocol/addressing.ts';
import { type DiskState, type DiskStates, NO_DISK_STATE } from '../../../protocol/disk-state.ts';
import { PURGE_KEYSPACE } from '../../../protocol/keyspace.ts';
import type { BaseContext } from '../base-context.ts';

/** The kinds of records. */
const HISTORY = 10;
const PEER = 11;
/** Number of runs in the history. A peer that has missed more starts than this proves nothing. */
const RUNS_MAX = 256;
/** Range of the random part of a run number, which separates two starts from the same snapshot. */
const RUN_SPREAD = 1024;

/** What this node has seen of the disk of a peer. */
interface PeerRecord {
  readonly key: Buffer;
  state: DiskState;
  /** The state in the engine; undefined if there is no record. */
  stored: DiskState | undefined;
}

export class RollbackDetector {
  /**
   * Stops this node from counting, before it returns. Resolves when that is written to the engine,
   * and is called again after a rejection.
   */
  onRollback: () => Promise<void> = () => Promise.resolve();
  /** Number of rollbacks that this process has been told of. */
  detected = 0;
  readonly #context: BaseContext;
  /** The final states of the earlier runs, oldest first. */
  #history: readonly DiskState[] = [];
  #run = 0;
  /** The write that recorded the current run; Infinity while it is not recorded. */
  #runSequence = Number.POSITIVE_INFINITY;
  #hasHistoryRecord = false;
  /** Whether the start has found damaged files in place of the history. */
  #isHistoryDamaged = false;
  /** The earliest sequence since which changes can be listed; see invalidatePositions(). */
  #validFrom = 0;
  /** The highest run that a rollback has lost, until the rollback is recorded; otherwise 0. */
  #lostRun = 0;
  #isRecording = false;
  /** Maps the number of a node to what this node has seen of its disk. */
  readonly #peers = new Map<number, PeerRecord>();
  readonly #compared = new Set<MemberIndex>();
  /** The last write of peer records, and the last write of any other kind before it. */
  #peerWrite = { sequence: 0, precededBy: 0 };
  /** Whether the peer records have shared the sync of another write since the last save(). */
  #hasSharedSync = false;
  /** Holds the values of one write of peer records. */
  readonly #values = new ByteWriter();

  constructor(context: BaseContext) {
    this.#context = context;
  }

  /** Loads a record at startup. Other kinds of records in its keyspace are ignored. */
  load({ key, value }: Entry): void {
    const k = new ByteReader(key);
    const v = new ByteReader(value);
    const kind = k.u8();
    if (kind === HISTORY) {
      this.#hasHistoryRecord = true;
      this.#run = v.varint();
      this.#history = readMany(v, readState);
      this.#validFrom = v.left > 0 ? v.varint() : 0;
    } else if (kind === PEER) {
      const state = readState(v);
      this.#peers.set(k.varint(), { key: copyUnpooled(key), state, stored: state });
    }
  }

  /** Begins a new run. Call it after load(), and before anything else is written. */
  start(): void {
    const { engine } = this.#context;
    this.#isHistoryDamaged = !this.#hasHistoryRecord && engine.condition().damageFound > 0;
    // A used directory without a history ends with run 0, so that it lacks every other run.
    if (this.#hasHistoryRecord || engine.identity.incarnationBefore > 0) {
      this.#history = [...this.#history, this.state].slice(-RUNS_MAX);
    }
    this.#beginRunAfter(this.#run);
  }

  /** The run that the directory has recorded last, and its last write. */
  get state(): DiskState {
    return { run: this.#run, sequence: this.#context.engine.lastSequence() };
  }

  /** The state from which a reader that has listed all visible changes misses no later change. */
  get settledState(): DiskState {
    const settled = this.#context.engine.transfers.lastSettledSequence();
    const { run, sequence } = this.state;
    return { run, sequence: Math.min(sequence, Math.max(settled, this.#validFrom)) };
  }

  /** The first run and the first sequence that sequenceOf() accepts. */
  get historyStart(): DiskState {
    return { run: this.#history[0]?.run ?? this.#run, sequence: this.#validFrom };
  }

  /**
   * Returns the sequence of an earlier `state` of this node, or undefined if the directory is not
   * known to continue that state. Its sequence numbers may then stand for other writes.
   */
  sequenceOf({ run, sequence }: DiskState): number | undefined {
    if (sequence < this.#validFrom) return undefined;
    const end = run === this.#run ? this.state : this.#history.find((ended) => ended.run === run);
    return end !== undefined && sequence <= end.sequence ? sequence : undefined;
  }

  /**
   * Makes sequenceOf() reject all states so far. Call it before removals are discarded that a
   * consumer of changes may need. Throws the errors of Engine.write.
   */
  invalidatePositions(): void {
    const { engine } = this.#context;
    const validFrom = engine.lastSequence() + 1;
    engine.write([this.#historyPut(!this.#hasHistoryRecord, validFrom)], 0, 'drop');
    this.#hasHistoryRecord = true;
    this.#validFrom = validFrom;
  }

  /** Whether a frame has shown what the member has seen of this node's disk. */
  isComparedWith(member: MemberIndex): boolean {
    return this.#compared.has(member);
  }

  /** Returns the latest state of the member's disk that this node has seen. */
  stateOf(member: MemberIndex): DiskState {
    return this.#recordOf(member)?.state ?? NO_DISK_STATE;
  }

  /** Returns the disk states for a frame that leaves for the member now. */
  statesFor(member: MemberIndex): DiskStates {
    const receiver = this.stateOf(member);
    const durable = this.#context.engine.durableSequence();
    const isRecorded = this.#lostRun === 0 && durable >= this.#runSequence;
    if (!isRecorded || !this.#compared.has(member)) return { sender: NO_DISK_STATE, receiver };
    // Peer records do not count as progress. Otherwise idle nodes would record each other for ever.
    const { precededBy, sequence } = this.#peerWrite;
    const reported = durable > sequence ? durable : Math.min(durable, precededBy);
    return { sender: { run: this.#run, sequence: reported }, receiver };
  }

  /** Handles the disk states in a frame from the member. Call it before any message is handled. */
  observe(member: MemberIndex, { sender, receiver }: DiskStates): void {
    this.#compared.add(member);
    if (!this.contains(receiver)) this.#noteRollback(member, receiver);
    if (sender.run === 0) return;
    const number = this.#context.view.nodeNumber(member);
    const peer = this.#peers.get(number);
    if (peer === undefined) {
      this.#peers.set(number, { key: peerKey(number), state: sender, stored: undefined });
    } else if (sender.run !== peer.state.run || sender.sequence > peer.state.sequence) {
      peer.state = sender;
    }
  }

  /**
   * Stores what this node has seen of these members, so that it becomes durable no later than the
   * next write. A full disk keeps its reserve for deletes, and gets the records with a later call.
   */
  savePeers(members: readonly MemberIndex[]): void {
    let puts: RecordPut[] = [];
    this.#values.clear();
    for (let index = 0; index < members.length; index++) {
      const peer = this.#recordOf(members[index]!);
      if (peer === undefined || peer.state === peer.stored) continue;
      puts = appendTo(puts, peerPut(this.#values, peer, peer.stored === undefined));
    }
    if (puts.length === 0) return;
    const last = this.#context.engine.lastSequence();
    const sequence = this.#write(puts, 'data');
    if (sequence === undefined) return;
    for (let index = 0; index < members.length; index++) {
      const peer = this.#recordOf(members[index]!);
      if (peer !== undefined) peer.stored = peer.state;
    }
    const precededBy = last === this.#peerWrite.sequence ? this.#peerWrite.precededBy : last;
    this.#peerWrite = { sequence, precededBy };
  }

  /** Appends the peer records, once between saves, so that they share the caller's sync. */
  shareSync(): void {
    if (this.#hasSharedSync) return;
    this.#hasSharedSync = true;
    this.#saveAllPeers();
  }

  /** Stores what is not stored yet, unless the node's writes do that. Call it regularly. */
  save(): void {
    if (this.#lostRun > 0) void this.#recordRollback();
    else if (this.#runSequence === Number.POSITIVE_INFINITY) this.#recordRun();
    if (!this.#hasSharedSync) this.#saveAllPeers();
    this.#hasSharedSync = false;
  }

  #saveAllPeers(): void {
    this.savePeers(Array.from({ length: this.#context.view.memberCount }, (_, member) => member));
  }

  /** Returns all records, so that they can be rewritten. */
  records(): RecordPut[] {
    this.#hasHistoryRecord = true;
    for (const peer of this.#peers.values()) peer.stored = peer.state;
    const peers = [...this.#peers.values()].map((peer) => peerPut(new ByteWriter(16), peer, true));
    return [this.#historyPut(true), ...peers];
  }

  #recordOf(member: MemberIndex): PeerRecord | undefined {
    return this.#peers.get(this.#context.view.nodeNumber(member));
  }

  /** Whether the directory has all that it had in this state. */
  contains({ run, sequence }: DiskState): boolean {
    if (run === this.#run) return sequence <= this.#context.engine.durableSequence();
    if (run === 0 || run < (this.#history[0]?.run ?? this.#run)) return true;
    for (const ended of this.#history) {
      if (ended.run === run && ended.sequence >= sequence) return true;
    }
    return false;
  }

  #noteRollback(witness: MemberIndex, { run }: DiskState): void {
    const { log, view } = this.#context;
    const isKnown = this.#lostRun > 0;
    this.#lostRun = Math.max(this.#lostRun, run);
    if (isKnown) return;
    if (this.#isHistoryDamaged) {
      const why = 'a damaged file has the history of the data directory';
      log.warn('all slots are compared with other replicas', { why });
    } else {
      this.detected += 1;
      log.warn('data directory rolled back', { witness: view.nodeId(witness) });
    }
    void this.#recordRollback();
  }

  async #recordRollback(): Promise<void> {
    if (this.#isRecording) return;
    this.#isRecording = true;
    try {
      await this.onRollback();
      this.#history = [];
      this.#isHistoryDamaged = false;
      this.#beginRunAfter(Math.max(this.#run, this.#lostRun));
      this.#lostRun = 0;
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      this.#context.log.debug('rollback not recorded', { why: messageOf(error) });
    } finally {
      this.#isRecording = false;
    }
  }

  /** Runs follow the wall clock, so that those of a new directory follow those of the lost one. */
  #beginRunAfter(previous: number): void {
    const { clock, random } = this.#context;
    const earliest = Math.max(previous + 1, Math.floor(clock.wallMs()) - INCARNATION_EPOCH_MS);
    this.#run = earliest + (random.u32() % RUN_SPREAD);
    assert(this.#run > (this.#history.at(-1)?.run ?? 0), 'the runs of a history ascend');
    this.#recordRun();
  }

  #recordRun(): void {
    const put = this.#historyPut(!this.#hasHistoryRecord);
    const sequence = this.#write([put], 'drop');
    this.#hasHistoryRecord ||= sequence !== undefined;
    this.#runSequence = sequence ?? Number.POSITIVE_INFINITY;
  }

  #historyPut(isFirst: boolean, validFrom = this.#validFrom): RecordPut {
    const value = new ByteWriter(64);
    value.varint(this.#run);
    value.varint(this.#history.length);
    for (const state of this.#history) writeState(value, state);
    if (validFrom > 0) value.varint(validFrom);
    return putOf(Buffer.of(HISTORY), value.view(), isFirst);
  }

  /** Returns the sequence of the write, or undefined if the engine rejects it. */
  #write(puts: readonly RecordPut[], use: SpaceUse): number | undefined {
    try {
      return this.#context.engine.write(puts, 0, use).sequence;
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      return undefined;
    }
  }
}

function peerKey(nodeNumber: number): Buffer {
  const key = new ByteWriter(16);
  key.u8(PEER);
  key.varint(nodeNumber);
  return copyUnpooled(key.view());
}

/** Appends the value of the put to `w`. */
function peerPut(w: ByteWriter, { key, state }: PeerRecord, isFirst: boolean): RecordPut {
  const start = w.length;
  writeState(w, state);
  return putOf(key, w.view(start), isFirst);
}

function putOf(key: Buffer, value: Buffer, isFirst: boolean): RecordPut {
  const growth = isFirst ? 1 : 0;
  return { kind: 'put', keyspace: PURGE_KEYSPACE, slot: 0 as Slot, key, value, growth };
}

function writeState(w: ByteWriter, { run, sequence }: DiskState): void {
  w.varint(run);
  w.varint(sequence);
}

function readState(r: ByteReader): DiskState {
  return { run: r.varint(), sequence: r.varint() };
}
