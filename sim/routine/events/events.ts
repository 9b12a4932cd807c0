// The table of routine events. A run has a few of them, one at a time.

import { changeMemberList, moveAllNodes, moveMajority, moveNode } from './addresses.ts';
import {
  migrateMachines,
  slewClock,
  stepAllClocksBack,
  stepAllClocksForward,
  stepClock,
  suspendAllMachines,
} from './clocks.ts';
import { damageTable, fillDisks, rebuildNode } from './disks.ts';
import type { RoutineEvent } from './event.ts';
import { loadTables } from './loads.ts';
import { cancelLeave, joinNode, removeNode, replaceNode } from './members.ts';
import { pauseNodes, restartEachNode, restartNode, upgradeEachNode } from './restarts.ts';

export const EVENTS: Readonly<Record<string, RoutineEvent>> = {
  upgrade: upgradeEachNode,
  'filled-disks': fillDisks,
  restart: restartNode,
  'rolling-restart': restartEachNode,
  pause: pauseNodes,
  join: joinNode,
  leave: removeNode,
  replace: replaceNode,
  'cancelled-move': cancelLeave,
  rebuild: rebuildNode,
  'damaged-table': damageTable,
  load: loadTables,
  'new-address': moveNode,
  'new-member-list': changeMemberList,
  'all-move': moveAllNodes,
  'majority-moves': moveMajority(1),
  'majority-moves-twice': moveMajority(2),
  'slew-forward': slewClock(1),
  'slew-back': slewClock(-1),
  'clock-step': stepClock,
  'all-step-back': stepAllClocksBack,
  'all-step-forward': stepAllClocksForward,
  'wake-up': suspendAllMachines,
  'live-migration': migrateMachines,
};
