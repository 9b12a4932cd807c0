// A replica's part in loading a batch. It reports which of the keys it has, and then writes the
// records into a table of its own, which it adds like a table of a transfer.

import { ByteReader } from '../../../base/bytes.ts';
import { KvorumError } from '../../../base/errors.ts';
import { sleep } from '../../../base/host/host.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import { readContext, readVersion } from '../../../dynamo/causality/object-format.ts';
import { descends } from '../../../dynamo/causality/version-vector.ts';
import type { KeyAt } from '../../../dynamo/protocol/addressing.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type {
  ReceiveRules,
  SendRules,
  TableContents,
} from '../../../dynamo/replication/transfer/table-contents.ts';
import {
  listWatermarks,
  scanRange,
  TableIngestion,
} from '../../../dynamo/replication/transfer/table-ingestion.ts';
import type { TransferRange } from '../../../parts/storage/table-transfer.ts';
import { type RecordsOutline, RecordsReader, rangeOfRecords } from './load-records.ts';
import {
  type FoundKeys,
  PresentKeysCollector,
  type Stamp,
  type StampedRecords,
} from './load-stamp.ts';
import type { LoadSteps, RunStep } from './load-steps.ts';
import type { PayloadReference, StepPayloads } from './step-payloads.ts';

/** The pause before a table is written again, after the engine could not take it yet. */
const RETRY_MS = { first: 100, last: 2_000 };

export interface SentRecords extends PayloadReference {
  readonly keyspace: KeyspaceNumber;
  readonly outline: RecordsOutline;
}

interface FindRequest extends SentRecords {
  /** The time at which the load began. */
  readonly time: HybridTime;
}

export interface StoreRequest extends SentRecords {
  readonly stamp: Stamp;
  readonly arePages: boolean;
  /** The cluster time after which the table must not be added. */
  readonly deadlineMs: number;
}

/** What the job that writes a table gets. */
export interface LoadRules extends StampedRecords, SendRules, ReceiveRules {
  readonly records: Uint8Array;
}

interface Topics {
  find(request: FindRequest): Promise<FoundKeys>;
  /** Resolves with the indexes of the keys that clients have written since find(). */
  store(request: StoreRequest): Promise<readonly number[]>;
}

export class LoadReplica {
  readonly runStep: RunStep<Topics>;
  readonly #context: ReplicationContext;
  #isClosed = false;

  constructor(context: ReplicationContext, steps: LoadSteps, payloads: StepPayloads) {
    this.#context = context;
    this.runStep = steps.serve<Topics>({
      find: (request) => payloads.read(request.parcel, (bytes) => this.#find(request, bytes)),
      store: (request) => payloads.read(request.parcel, (bytes) => this.#store(request, bytes)),
    });
  }

  close(): void {
    this.#isClosed = true;
  }

  async #find({ keyspace, outline, time }: FindRequest, bytes: Buffer): Promise<FoundKeys> {
    const { budget, engine, view, watermarks } = this.#context;
    const records = new RecordsReader(bytes);
    const present = new PresentKeysCollector(view.keyspace(keyspace), {
      time,
      nowMs: view.wallMs(),
    });
    for await (const entries of scanRange(engine, rangeOfRecords(keyspace, outline))) {
      for (const entry of entries) {
        if (!records.seek(entry)) continue;
        const version = readVersion(new ByteReader(entry.value));
        present.add(records.index, version, watermarks.watermarkOf(entry));
      }
      await budget.turn('backup');
    }
    return present.keys;
  }

  async #store(request: StoreRequest, records: Buffer): Promise<number[]> {
    const { clock, engine, replica, transferRoom, view } = this.#context;
    const range = rangeOfRecords(request.keyspace, request.outline);
    if (!transferRoom.claim({ keyspace: range.keyspace, slot: range.fromSlot }, records.length)) {
      const why = `${view.nameOf(view.self)} needs its remaining disk space for clients`;
      throw new KvorumError('DISK_FULL', why, 'Add space or nodes, and run the command again.');
    }
    try {
      const overtaken: KeyAt[] = [];
      for (let pauseMs = RETRY_MS.first; this.#isWanted(request, range); pauseMs *= 2) {
        if (await this.#addTable(request, { records, range, overtaken })) {
          // The keys that this node had are merged by ordinary writes.
          const sequence = engine.lastSequence();
          await engine.whenDurable(sequence);
          await replica.whenVisible(view.keyspace(range.keyspace), { sequence });
          return findIndexes(records, overtaken);
        }
        await sleep(clock, Math.min(pauseMs, RETRY_MS.last));
      }
    } finally {
      transferRoom.release(records.length);
    }
    const why = `${view.nameOf(view.self)} could not add a table in time, or has lost its slots`;
    throw new KvorumError('OVERLOADED', why, 'Run the command again.');
  }

  /** Resolves with false if the engine has declined the table. */
  async #addTable(
    request: StoreRequest,
    { overtaken, range, records }: { records: Buffer; range: TransferRange; overtaken: KeyAt[] },
  ): Promise<boolean> {
    const { digestSeed, engine, log, view } = this.#context;
    const { arePages, outline, stamp } = request;
    const keyspace = view.keyspace(range.keyspace);
    const watermarks = listWatermarks(this.#context, range);
    const rules: LoadRules = {
      records,
      keyspace,
      stamp,
      arePages,
      watermarks,
      isLinearizable: keyspace.isLinearizable,
      digestSeed,
      nodeNumber: view.nodeNumber(view.self),
    };
    const table = engine.transfers.receive(range, 'load');
    try {
      const contents = (await table.build(outline.count, rules)) as TableContents | undefined;
      if (contents === undefined) return true;
      const ingestion = new TableIngestion(this.#context, {
        table,
        source: arePages ? 'loaded-pages' : 'load',
        range,
        contents,
        watermarks,
        isWanted: () => this.#isWanted(request, range),
        onShared(local, object) {
          if (!arePages && areConcurrent(local.value, object)) overtaken.push(local);
        },
      });
      if (!(await ingestion.run())) return false;
      const { fromSlot, toSlot } = range;
      log.info('table loaded', { fromSlot, toSlot, [arePages ? 'pages' : 'keys']: outline.count });
      return true;
    } finally {
      await table.discard();
    }
  }

  /** A slot that this node gives up is dropped, and must stay empty afterwards. */
  #isWanted({ deadlineMs, stamp }: StoreRequest, range: TransferRange): boolean {
    const { replica, view } = this.#context;
    if (replica.loads.hasEnded(range.keyspace, stamp.time)) return false;
    const held = view.heldBy(view.keyspace(range.keyspace), view.self);
    const isReplica = SlotSet.ofSpans([range]).without(held).size === 0;
    return !this.#isClosed && isReplica && view.wallMs() < deadlineMs;
  }
}

/** `local` is empty if the key has been erased. */
function areConcurrent(local: Buffer, loaded: Buffer): boolean {
  if (local.length === 0) return false;
  const localContext = readContext(new ByteReader(local));
  const loadedContext = readContext(new ByteReader(loaded));
  return !descends(localContext, loadedContext) && !descends(loadedContext, localContext);
}

function findIndexes(records: Buffer, keys: KeyAt[]): number[] {
  const reader = new RecordsReader(records);
  keys.sort((a, b) => a.slot - b.slot || a.key.compare(b.key));
  return keys.flatMap((at) => (reader.seek(at) ? [reader.index] : []));
}
