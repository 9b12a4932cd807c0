// Remembers the last import that has finished in each keyspace, so that `kvorum import` can tell a
// repeated import from the continuation of an interrupted import. Every live member stores the
// record, and the latest record wins. A flush of the keyspace ends it. Records are not repaired,
// because an import without a record is merely not checked.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import { askLiveMembers } from './load-link.ts';
import type { LoadSteps, RunStep } from './load-steps.ts';
import { ENDED, type RestoreRecord, RestoreRecords } from './restore-records.ts';

const IMPORT_RECORD_RELEASE = 8;
const RECORD_KIND = 0x16;

function defineTopics(own: RestoreRecords) {
  return {
    'read-import': (keyspace: KeyspaceNumber) => own.read([keyspace]),
    'write-import': (record: RestoreRecord) => own.write([record]),
  };
}

export class FinishedImports {
  readonly #context: ReplicationContext;
  readonly #own: RestoreRecords;
  readonly #runStep: RunStep<ReturnType<typeof defineTopics>>;

  constructor(context: ReplicationContext, steps: LoadSteps) {
    this.#context = context;
    this.#own = new RestoreRecords(context, RECORD_KIND);
    this.#runStep = steps.serve(defineTopics(this.#own));
  }

  /** Returns the command's name for the keys of the last import, or undefined if none is known. */
  async read(keyspace: KeyspaceNumber): Promise<string | undefined> {
    const { view } = this.#context;
    if (!view.hasRelease(IMPORT_RECORD_RELEASE)) return undefined;
    const reports = await askLiveMembers(view, (at) => this.#runStep(at, 'read-import', keyspace));
    // A member that has missed a flush still reports the source, so an end of the same time wins.
    const records = [...reports.values()].flat();
    const [latest] = records.sort((a, b) => b.time - a.time || a.source.length - b.source.length);
    return latest?.source === ENDED ? undefined : latest?.source;
  }

  /** Resolves when the record is durable on all members that can store it. Undefined ends it. */
  async write(keyspace: KeyspaceNumber, source: string | undefined): Promise<void> {
    const { replica, view } = this.#context;
    if (!view.hasRelease(IMPORT_RECORD_RELEASE)) return;
    const record = { keyspace, time: replica.hybridClock.next(), source: source ?? ENDED };
    await askLiveMembers(view, (member) => this.#runStep(member, 'write-import', record));
  }

  /** Ends the record, but sends nothing unless this member has it. Rejects like Engine.get. */
  async endIfKnown(keyspace: KeyspaceNumber): Promise<void> {
    const [own] = await this.#own.read([keyspace]);
    if (own !== undefined && own.source !== ENDED) await this.write(keyspace, undefined);
  }
}
