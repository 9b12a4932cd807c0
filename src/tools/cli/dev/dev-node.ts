// The hidden command that runs a node of a development cluster. It is `kvorum start` with links
// that the parent process can cut and delay. `kvorum start` itself never loads this code.

import type { Command } from 'commander';
import { badOption } from '../../../base/errors.ts';
import { serveIpcCalls } from '../../../base/host/ipc-calls.ts';
import { nodeClock } from '../../../base/host/node-clock.ts';
import type { Node } from '../../../cluster/node/node.ts';
import type { DevHooks } from '../../daemon/node-process.ts';
import { defineStart, start } from '../node/start.ts';
import { FaultyLinks, type LinkFaults } from './faulty-links.ts';

/** What the parent sends to a node: once before the node starts, and then with every poll. */
export interface NodeUpdate {
  readonly faults: LinkFaults;
  readonly controlUrl: string | undefined;
}

/** The node's view of its cluster, with which it answers an update. */
export interface NodeObservation {
  /** The epoch of the node's topology. */
  readonly epoch: number;
  /** Whether each current member is alive, by its name. */
  readonly liveness: Readonly<Record<string, boolean>>;
  /** Whether a member is joining or slots are migrating. */
  readonly isMigrating: boolean;
  /** Whether the node holds commands back, because they may have waited through its pause. */
  readonly isResuming: boolean;
}

export function defineDevNode(command: Command): void {
  defineStart(command);
  command.action(async (flags: Record<string, unknown>) => {
    if (process.send === undefined) {
      throw badOption('dev-node is only for the processes of kvorum dev', 'Use kvorum dev.');
    }
    // With --processes, the IPC channel of a process leads to its supervisor.
    await start(flags, flags.supervised === undefined ? await followParent() : undefined);
  });
}

/** Resolves after the first update, so that a node which restarts in a partition stays cut off. */
function followParent(): Promise<DevHooks> {
  const links = new FaultyLinks(nodeClock());
  let running: Node | undefined;
  return new Promise((resolve) => {
    serveIpcCalls(({ faults, controlUrl }: NodeUpdate) => {
      links.setFaults(faults);
      process.channel?.unref();
      resolve({
        controlUrl,
        wrapNetwork: (network) => links.wrap(network),
        onOpen(node) {
          running = node;
        },
      });
      return running && observe(running);
    });
  });
}

function observe({ cluster, gate, topology }: Node): NodeObservation {
  const status = cluster.status();
  const members = status.members.filter(({ state }) => state !== 'gone' && state !== 'lost');
  const isJoining = members.some(({ state }) => state === 'joining');
  return {
    epoch: status.epoch,
    liveness: Object.fromEntries(members.map(({ name, isAlive }) => [name, isAlive])),
    isMigrating: isJoining || topology.placement.moving !== undefined,
    isResuming: gate.resumption !== undefined,
  };
}
