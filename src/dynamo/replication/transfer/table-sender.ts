// Responds to a node that fetches slots from this node as tables. A table is kept until its
// receiver ends it, has not asked for it during a lease, or is down while another receiver waits.
// A full disk keeps its tables in the reserve, because sending them is how it gets room again.
// Nothing here survives a restart: the receiver then orders the table again.

import { KvorumError } from '../../../base/errors.ts';
import { sleep, type Timer, waitAtMost } from '../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { OutgoingTable } from '../../../parts/storage/table-transfer.ts';
import type {
  PlanRequest,
  ReadRequest,
  SurveyRequest,
  TransferReply,
  TransferRequest,
  WriteRequest,
} from '../../protocol/messages/transfer-messages.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { SendRules } from './table-contents.ts';

const LEASE_MS = 60_000;
/** A receiver has at most this many tables on their way, so a further one replaces its oldest. */
export const TABLES_PER_RECEIVER = 3;
const TABLES_MAX = 8;
const FLUSH_POLL_MS = 10;
const TURN_POLL_MS = 200;
const PENDING: TransferReply = { kind: 'transfer-pending' };

const UNKNOWN_TABLE = new KvorumError(
  'NO_ANSWER',
  'the table has been removed, because its sender has restarted or its receiver was silent',
  'The receiver orders it again.',
);

interface KeptTable {
  readonly receiver: number;
  readonly table: OutgoingTable;
  lease?: Timer;
}

/** Whether this node is still fetching some of these slots for its data center. */
type IsAwaiting = (keyspace: KeyspaceNumber, slots: SlotSet) => boolean;

export class TableSender {
  readonly #context: ReplicationContext;
  /** The outgoing tables, oldest first, keyed by the receiver's node number and table id. */
  readonly #tables = new Map<string, KeptTable>();
  readonly #isAwaiting: IsAwaiting;

  constructor(context: ReplicationContext, isAwaiting: IsAwaiting = () => false) {
    this.#context = context;
    this.#isAwaiting = isAwaiting;
  }

  close(): void {
    for (const name of this.#tables.keys()) this.#discard(name);
  }

  /** Rejects with NO_ANSWER, NO_SUCH_KEYSPACE, or the errors of the engine. */
  async respond(request: TransferRequest, receiver: number): Promise<TransferReply> {
    const isWritten = request.kind === 'transfer-read' || request.kind === 'transfer-end';
    const refusal = isWritten ? undefined : this.#context.engine.refusalFor('upkeep');
    if (refusal !== undefined) throw refusal;
    switch (request.kind) {
      case 'transfer-survey':
        return await this.#survey(request);
      case 'transfer-plan':
        return await this.#plan(request);
      case 'transfer-write':
        return await this.#write(request, receiver);
      case 'transfer-read':
        return await this.#read(request, receiver);
      case 'transfer-end':
        this.#discard(nameOf(receiver, request.id));
        return { kind: 'transfer-ended' };
    }
  }

  async #survey({ keyspace, slots: bits }: SurveyRequest): Promise<TransferReply> {
    const { engine, rebuild } = this.#context;
    const slots = SlotSet.ofBits(bits);
    if (this.#isAwaiting(keyspace, slots)) return PENDING;
    let keys = 0;
    let bytes = 0;
    for (const span of engine.digests(keyspace) === undefined ? [] : slots.spans()) {
      keys += engine.countIn({ keyspace, ...span });
      bytes += await engine.transfers.measureBytes({ keyspace, ...span });
    }
    const isRebuilding = rebuild.slotsIn(keyspace).intersection(slots).size > 0;
    const sequence = engine.lastSequence();
    return { kind: 'transfer-surveyed', keys, bytes, sequence, isRebuilding };
  }

  /** Without the flush, the tables could show keys that have been deleted and purged since. */
  async #plan({ range, sequence }: PlanRequest): Promise<TransferReply> {
    const { clock, engine, requestMs } = this.#context;
    const endMs = clock.monotonicMs() + requestMs;
    while (!engine.transfers.flushUpTo(sequence)) {
      if (clock.monotonicMs() >= endMs) return PENDING;
      await sleep(clock, FLUSH_POLL_MS);
    }
    return { kind: 'transfer-planned', ...(await engine.transfers.findPart(range)) };
  }

  async #write(request: WriteRequest, receiver: number): Promise<TransferReply> {
    const { clock, requestMs } = this.#context;
    const name = nameOf(receiver, request.id);
    if (!this.#tables.has(name) && !this.#begin(name, request, receiver)) {
      await sleep(clock, TURN_POLL_MS);
      return PENDING;
    }
    try {
      const files = await waitAtMost(clock, requestMs, () => this.#renew(name).written);
      return files === undefined ? PENDING : { kind: 'transfer-written', ...files };
    } catch (error) {
      // The job of a discarded table fails as if the engine were closed.
      throw this.#tables.has(name) ? error : UNKNOWN_TABLE;
    }
  }

  /** Returns false if too many tables are on their way. */
  #begin(name: string, { order, range, watermarks }: WriteRequest, receiver: number): boolean {
    const { engine, view } = this.#context;
    const rules: SendRules = {
      watermarks,
      isLinearizable: view.keyspace(range.keyspace).isLinearizable,
    };
    const [oldest, ...others] = [...this.#tables].filter(([, kept]) => kept.receiver === receiver);
    if (oldest !== undefined && others.length >= TABLES_PER_RECEIVER) this.#discard(oldest[0]);
    if (this.#tables.size >= TABLES_MAX) this.#discardForDownReceivers(receiver);
    if (this.#tables.size >= TABLES_MAX) return false;
    const table = engine.transfers.send(range, order, rules);
    this.#tables.set(name, { receiver, table });
    return true;
  }

  /** The request shows that the requester is up, whatever the failure detector says. */
  #discardForDownReceivers(requester: number): void {
    const { view } = this.#context;
    for (const [name, { receiver }] of this.#tables) {
      if (receiver === requester) continue;
      // A joining node can be ahead of this node's topology, so an unknown receiver counts as up.
      const member = view.memberNumbered(receiver);
      if (member !== undefined && !view.isAlive(member)) this.#discard(name);
    }
  }

  async #read({ file, id, length, offset }: ReadRequest, receiver: number): Promise<TransferReply> {
    const bytes = await this.#renew(nameOf(receiver, id)).read(file, offset, length);
    // The reply is encoded and sent in this turn.
    await this.#context.budget.turn('transfer');
    return { kind: 'transfer-bytes', bytes };
  }

  /** Renews the lease of a table, and returns the table. Throws NO_ANSWER if there is none. */
  #renew(name: string): OutgoingTable {
    const kept = this.#tables.get(name);
    if (kept === undefined) throw UNKNOWN_TABLE;
    kept.lease?.cancel();
    kept.lease = this.#context.clock.after(LEASE_MS, () => this.#discard(name));
    return kept.table;
  }

  #discard(name: string): void {
    const kept = this.#tables.get(name);
    this.#tables.delete(name);
    kept?.lease?.cancel();
    void kept?.table.discard();
  }
}

function nameOf(receiver: number, id: number): string {
  return `${receiver} ${id}`;
}
