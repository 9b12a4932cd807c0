// A replica group of the commit model: the real participant and lock table on an abstract log. The
// log has what Raft guarantees (../raft/) and no more: a new leader has the committed entries that
// are not settled, and any prefix of the other entries.
//
//   request ─► batch ─► entry ─► committed: applied and answered ─► settled: trimmed

import type { KeyspaceNumber, Slot } from '../../../src/base/ids.ts';
import type { GroupId } from '../../../src/dynamo/protocol/group-id.ts';
import type {
  CommitRecord,
  Decision,
  Intent,
  LockRequest,
  SlotKey,
  TransactionId,
} from '../../../src/dynamo/protocol/messages/commit-messages.ts';
import { isDeciding, listIds } from '../../../src/dynamo/protocol/messages/commit-messages.ts';
import { LockTable } from '../../../src/log/commit/lock-table.ts';
import { findOpenRecords, findSettleLimit } from '../../../src/log/commit/open-records.ts';
import {
  Participant,
  type ParticipantView,
  termOfGrant,
} from '../../../src/log/commit/participant.ts';
import { type History, KEYS, type Key, keysOf, merge, type Writes } from './history.ts';
import type { Exchange, Network, Reply } from './network.ts';

export interface Surroundings {
  readonly history: History;
  readonly network: Network;
  readonly flushedTerm: number;
  executes(group: Group, key: Key): boolean;
}

interface Batch {
  readonly records: CommitRecord[];
  readonly writes: Writes[];
  /** Each is called once: at the commit, or with false when the term ends before it. */
  readonly replies: ((isCommitted: boolean) => void)[];
}

interface Entry extends Batch {
  readonly position: number;
}

/** What is lost at the end of a term. */
interface Leader {
  readonly term: number;
  readonly locks: LockTable;
  readonly participant: Participant;
  readonly leases: Set<TransactionId>;
  batch: Batch | undefined;
}

export function slotKeyOf(key: Key): SlotKey {
  return { slot: KEYS.indexOf(key) as Slot, key: Buffer.from(key) };
}

export function encodeWrites(writes: Writes): Buffer {
  return Buffer.from(keysOf(writes.values).length === 0 ? '' : JSON.stringify(writes));
}

function decodeWrites(bytes: Buffer | undefined): Writes[] {
  return bytes?.length ? [JSON.parse(bytes.toString())] : [];
}

export class Group {
  readonly id: GroupId;
  readonly name: string;
  epoch = 0;
  /** Whether all members have left the cluster. */
  hasLeft = false;
  leader: Leader;
  readonly #surroundings: Surroundings;
  /** The earlier leaders by term. They may never learn of their successors. */
  readonly #deposed = new Map<number, Leader>();
  #entries: Entry[] = [];
  #committed = 0;
  #last = 0;

  constructor(surroundings: Surroundings, index: number) {
    this.id = { keyspace: 0 as KeyspaceNumber, members: [index] };
    this.name = `g${index}`;
    this.#surroundings = surroundings;
    this.leader = this.#beginTerm(1);
  }

  get uncommittedCount(): number {
    return this.#last - this.#committed;
  }

  get isIdle(): boolean {
    return this.leader.batch === undefined && this.uncommittedCount === 0;
  }

  get hasEntries(): boolean {
    return this.#entries.length > 0;
  }

  listCommittedRecords(): (Intent | Decision)[] {
    return findOpenRecords(this.#entries, this.#committed).map(({ record }) => record);
  }

  /** Whether the replicas hold plain requests for the key. */
  marks(key: Key): boolean {
    return this.listCommittedRecords().some((record) => {
      if (record.kind === 'decision') return false;
      return decodeWrites(record.writes).some(({ values }) => key in values);
    });
  }

  /** The `further` calls share the request and its answer. */
  handle(exchange: Exchange, further: readonly Exchange[] = []): void {
    const { network } = this.#surroundings;
    const { request } = exchange;
    if (request.kind === 'check-term') {
      network.send(exchange, termOfGrant(request.grant) === this.leader.term ? 'yes' : 'no');
      return;
    }
    if (request.kind === 'validate' && request.skipsTermCheck) {
      const deposed = this.#deposed.get(termOfGrant(request.grant));
      if (deposed !== undefined) {
        network.send(exchange, deposed.participant.handle(request).answer);
        return;
      }
    }
    const isRepeatedDecide = isDeciding(request) && exchange.isExecuted;
    const exchanges = [exchange, ...further];
    const send = (reply?: Reply) => {
      for (const each of exchanges) network.send(each, reply);
    };
    for (const each of exchanges) each.isExecuted = true;
    if (this.hasLeft) {
      if (!isRepeatedDecide) send(request.kind === 'commit' ? 'yes' : 'no');
      return;
    }
    const { leases, participant } = this.leader;
    const batch = this.#openBatch();
    let reply: Reply;
    if (request.kind === 'lock') reply = this.#lock(request);
    else {
      const furtherIds = further.map((each) => each.request.id);
      const combined = further.length === 0 ? request : { ...request, furtherIds };
      const { answer, records = [], writes = [] } = participant.handle(combined);
      if (answer === 'yes' && request.kind !== 'inquire') {
        for (const id of listIds(combined)) leases.delete(id);
      }
      batch.records.push(...records);
      batch.writes.push(...writes.flatMap(decodeWrites));
      reply = answer;
    }
    if (isRepeatedDecide) return;
    batch.replies.push((isCommitted) => {
      if (isCommitted) send(reply);
      else if (isDeciding(request)) send('unknown');
      else send();
    });
  }

  /** Executes an ordinary command. It precedes the requests of the open batch. */
  append(key: Key): void {
    const { history } = this.#surroundings;
    const operation = history.begin('APPEND');
    const { name, reads, writes } = operation;
    reads[key] = this.#read(key);
    writes[key] = `${reads[key]}${name};`;
    const reply = (isCommitted: boolean) => isCommitted && history.end(operation, 'committed');
    this.#log({ records: [], writes: [{ name, values: writes }], replies: [reply] });
  }

  expire(id: TransactionId): void {
    this.leader.leases.delete(id);
    this.leader.participant.expire(id);
  }

  repeatRecords(): void {
    this.#openBatch().records.push(...this.leader.participant.listOpenRecords());
  }

  logBatch(): void {
    this.#log(this.#openBatch());
    this.leader.batch = undefined;
    this.leader.participant.releaseEnded();
  }

  commitEntry(): void {
    const entry = this.#entries.at(-this.uncommittedCount) as Entry;
    this.#committed += 1;
    for (const writes of entry.writes) this.#surroundings.history.apply(writes);
    for (const reply of entry.replies.splice(0)) reply(true);
  }

  settle(): void {
    const limit = findSettleLimit(this.#entries, this.#committed);
    this.#entries = this.#entries.filter(({ position }) => position > limit);
  }

  /** The new leader has `keptCount` of the uncommitted entries, and commits them first. */
  changeLeader({ keptCount, term }: { keptCount: number; term: number }): void {
    for (const { replies } of [...this.#entries, this.#openBatch()]) {
      for (const reply of replies.splice(0)) reply(false);
    }
    this.#last = this.#committed + keptCount;
    this.#entries = this.#entries.filter(({ position }) => position <= this.#last);
    while (this.uncommittedCount > 0) this.commitEntry();
    this.#deposed.set(this.leader.term, this.leader);
    this.leader = this.#beginTerm(term);
  }

  #beginTerm(term: number): Leader {
    const view: ParticipantView = {
      term,
      epoch: () => this.epoch,
      // Every transaction has begun before any record is logged.
      wallMs: () => Number.MAX_SAFE_INTEGER,
      flushedTerm: () => this.#surroundings.flushedTerm,
      executes: (slot) => this.#surroundings.executes(this, KEYS[slot] as Key),
      nameOf: ({ slot }) => KEYS[slot] as Key,
    };
    const locks = new LockTable(() => undefined);
    const participant = new Participant(view, locks, this.listCommittedRecords());
    return { term, locks, participant, leases: new Set(), batch: undefined };
  }

  #openBatch(): Batch {
    this.leader.batch ??= { records: [], writes: [], replies: [] };
    return this.leader.batch;
  }

  #log({ records, replies, writes }: Batch): void {
    this.#entries.push({ records, writes, replies, position: ++this.#last });
  }

  #lock(request: LockRequest): Reply {
    const locked = this.leader.participant.lock(request);
    if (locked === undefined) return 'no';
    this.leader.leases.add(request.id);
    const key = KEYS[(request.keys[0] as SlotKey).slot] as Key;
    return { grant: locked.grant, value: locked.obstacles[0] ? undefined : this.#read(key) };
  }

  /** A leader reads the replicas and its own entries, but not the writes of the open batch. */
  #read(key: Key): string {
    let value = this.#surroundings.history.values[key];
    for (const { position, writes } of this.#entries) {
      if (position <= this.#committed) continue;
      for (const { values } of writes) value = merge(value, values[key] ?? value);
    }
    return value;
  }
}
