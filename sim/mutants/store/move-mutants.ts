// Mutants of membership changes and slot migration.
//
// Both the controller and the handover check that a slot waits until all nodes have adopted a
// topology, so no single mutation removes that rule. The model in sim/models/ tests it as one rule,
// along with the bugs that need a handwritten schedule. Cases that random runs rarely reach are
// tested in move-rules.long.test.ts.

import type { Mutant } from '../mutant.ts';

const HANDOVER = 'src/dynamo/replication/repair/handover.ts';
const CONTROLLER = 'src/cluster/node/control/decisions/controller.ts';

/**
 * A load with many requests on few keys, so that some requests overlap with each migration stage.
 */
const BUSY = { operations: [100, 150], thinkMs: [5, 40], flushChance: 0 } as const;

export const MOVE_MUTANTS: readonly Mutant[] = [
  {
    name: 'slots get other primaries without a migration if they keep their owners',
    file: 'src/cluster/topology/partitions.ts',
    text: 'copies === 0 && haveSameSlots(',
    becomes: 'haveSameSlots(',
  },
  {
    name: 'a slot is read from its next primaries while others write to the old ones only',
    oracle: /^not handed over:/,
    file: 'src/cluster/topology/steps.ts',
    text: '.first(room), FILLING);',
    becomes: '.first(room), SWITCHING);',
    faultProfile: ['hasMoves'],
    load: BUSY,
  },
  {
    name: 'writes need only W of the old primaries while a slot moves',
    file: 'src/dynamo/replication/quorum/request-placement.ts',
    text: '    if (other === undefined) return need;\n    const { w } = request;',
    becomes: '    if (other !== null) return need;\n    const { w } = request;',
    faultProfile: ['hasMoves', 'hasSlowNetwork'],
    load: { ...BUSY, inspectionChance: 0.2 },
  },
  {
    name: 'nobody waits until the next primaries have what the old ones had',
    file: CONTROLLER,
    text: 'handedOver: SlotSet.ALL.without(open),',
    becomes: 'handedOver: SlotSet.ALL,',
    faultProfile: ['hasMoves', 'hasPartitions', 'hasIslands'],
    load: BUSY,
  },
  {
    name: 'purge watermarks are not handed over',
    file: HANDOVER,
    text: 'return inSync.has(slot) && !descends(known, watermark);',
    becomes: 'return inSync.has(slot) && descends(known, watermark);',
    faultProfile: ['hasMoves', 'hasCrashes', 'hasPartitions'],
    load: BUSY,
  },
];
