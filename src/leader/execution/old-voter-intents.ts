// An adapter for an upgrade from release 0.1.0, whose voters do not report their intents
// (node/intent-migration.ts). A leader with such a member asks a majority for the intent of each
// slot, before the first batch in that slot counts.

import { ByteWriter } from '../../base/bytes.ts';
import type { Slot } from '../../base/ids.ts';
import { decodeObject } from '../../causality/object-format.ts';
import { writeVector } from '../../causality/version-vector.ts';
import { ItemReader } from '../../protocol/messages/batch-items.ts';
import type { ReplicationContext } from '../../replication/replica/context.ts';
import type { Checker } from '../check/check.ts';
import type { CheckFailure } from '../check/check-quorum.ts';
import type { Group } from '../log/group.ts';
import { writeItem } from '../log/items.ts';
import { findIntent, intentKeyOf } from '../maintenance/old-intents.ts';

export class OldVoterIntents {
  /** A run is repeated if this has grown since its start. */
  foundCount = 0;
  readonly #context: ReplicationContext;
  readonly #group: Group;
  readonly #searched = new Set<Slot>();

  private constructor(context: ReplicationContext, group: Group) {
    this.#context = context;
    this.#group = group;
  }

  /** Call this at the end of an election, when the capabilities of all voters are known. */
  static openIfNeeded(context: ReplicationContext, group: Group): OldVoterIntents | undefined {
    const isNeeded = group.id.members.some((member) => {
      return context.peers.supports(member, 'leader-transactions') === false;
    });
    return isNeeded ? new OldVoterIntents(context, group) : undefined;
  }

  /** Makes the slots that have an intent pending. */
  async search(slots: readonly Slot[], checker: Checker): Promise<CheckFailure | undefined> {
    const { intents, rebuild } = this.#context;
    const { keyspace } = this.#group.id;
    const unsearched = [...new Set(slots).difference(this.#searched)];
    if (unsearched.length === 0) return undefined;
    const emptyContext = new ByteWriter();
    writeVector(emptyContext, []);
    const w = new ByteWriter();
    for (const slot of unsearched) writeItem(w, slot, intentKeyOf(slot), emptyContext.view());
    const isTrusted = !unsearched.some((slot) => rebuild.isRebuilding({ keyspace, slot }));
    const checked = await checker.run({ parts: [w.view()], isTrusted, need: [] });
    if (typeof checked === 'string') return checked;
    for (const items of checked.newer) {
      for (const reader = new ItemReader(keyspace, items); reader.next(); ) {
        if (findIntent(decodeObject(reader.value.view())) === undefined) continue;
        intents.add({ keyspace, slot: reader.key.slot });
        this.foundCount += 1;
      }
    }
    for (const slot of unsearched) this.#searched.add(slot);
    return undefined;
  }
}
