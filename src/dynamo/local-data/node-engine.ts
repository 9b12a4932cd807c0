// The storage engine as the components of a node see it. They read everything, but write only the
// node's own records, such as hints, watermarks and logs. A copy of a client's key can be changed
// only through the replica (replication/replica/replica.ts), which alone has the whole Engine.

import type { DamageControl, Engine, SlotRange, Written } from '../../parts/storage/engine.ts';
import type { Change, EngineKey, Put, Removal, SpaceUse } from '../../parts/storage/engine-key.ts';
import type { IncomingTable, TableTransfers } from '../../parts/storage/table-transfer.ts';
import type { RecordKeyspace } from '../protocol/keyspace.ts';

interface OfRecords {
  readonly keyspace: RecordKeyspace;
}

export type RecordKey = EngineKey & OfRecords;
export type RecordPut = Put & OfRecords;
export type RecordRemoval = Removal & OfRecords;
export type RecordChange = Change & OfRecords;

/** A table that is not yet part of the engine. See SlotWriter.install(). */
export type ReceivedTable = Omit<IncomingTable, 'install'>;

type ChangingMembers = 'put' | 'write' | 'drop' | 'giveUp' | 'replace' | 'damage' | 'transfers';

export interface NodeEngine extends Omit<Engine, ChangingMembers> {
  write(changes: readonly RecordChange[], time?: number, use?: SpaceUse): Written;
  drop(range: SlotRange & OfRecords): Written;
  replace(range: SlotRange & OfRecords, changes: readonly RecordChange[]): Written;
  readonly damage: Omit<DamageControl, 'abandon'>;
  readonly transfers: Omit<TableTransfers, 'receive'> & {
    receive(...range: Parameters<TableTransfers['receive']>): ReceivedTable;
  };
}
