// Runs one node on the real machine, with its Redis server and its HTTP server.
//
//   wait for the addresses and the clock of the machine
//   servers listen ("starting") → data directory, peers open → members respond: "ready"
//   SIGTERM: servers finish their requests → node closes → exit 0     second signal: exit at once
//   SIGTERM before the node is open: exit 0; the directory is as after a crash, which is safe
//
// A node that must rejoin its cluster (node/identity/) is closed and started again in this process.

import { flushCompileCache } from 'node:module';
import { governMainHeap, hasHeapFlags } from '../../../base/host/heap-governor.ts';
import { openSecurity } from '../../../base/host/network/security.ts';
import { nodeClock } from '../../../base/host/node-clock.ts';
import { fitCommandsToMemory } from '../../../parts/datatypes/command-memory.ts';
import type { NodeConfig } from '../../config/node-config.ts';
import type { ProcessPlace } from '../../config/process-config.ts';
import { type DevHooks, NodeProcess } from '../../daemon/node-process.ts';
import { SupervisorLink } from '../../daemon/processes/supervisor-link.ts';
import { openRetiredSecrets } from '../../daemon/retired-secrets-file.ts';
import { EXIT } from '../terminal/exit-code.ts';
import {
  announce,
  openServerProcess,
  type RunOptions,
  untilStopped,
  waitForMachine,
} from './server-process.ts';

const WITHOUT_FLAGS = {
  why: 'the process could not restart itself with them, so it may exceed its bound on memory',
  fix: 'Pass the flags to Node.js (docs/operating/install.md#memory).',
};

/**
 * Resolves when a signal has stopped the node; rejects if it could not start. `place` is given if a
 * supervisor has started this process.
 */
export async function runNode(
  config: NodeConfig,
  options: RunOptions & { readonly dev: DevHooks | undefined },
  place?: ProcessPlace,
): Promise<void> {
  // Node.js writes the cache only at a clean exit, but the restart after a crash needs it most.
  flushCompileCache();
  governMainHeap(config.storage.memoryBytes);
  fitCommandsToMemory(config.storage.memoryBytes ?? Number.POSITIVE_INFINITY);
  const server = openServerProcess(config);
  const { log } = server;
  if (!hasHeapFlags()) log.info('running without the flags of V8', WITHOUT_FLAGS);
  const link = place && new SupervisorLink(place, { name: config.member.name, log });
  const stopped = untilStopped(log, options.stopsWithParent, link?.stopDue);
  await waitForMachine(config, server, { isAttended: options.isAttended, stopped });
  const retiredSecrets = await openRetiredSecrets(config.dataDirectory, log);
  const security = await openSecurity(config.security, { clock: nodeClock(), log, retiredSecrets });
  let isAnnounced = false;
  try {
    for (;;) {
      const running = new NodeProcess(config, { link, log, security, dev: options.dev });
      server.service.followWaits(() => running.describeWait());
      const ended = Promise.race([stopped, running.rejoinDue]);
      // A copy may be refused while it is still being opened. The error is thrown below.
      ended.catch(() => undefined);
      try {
        const isOpen = await Promise.race([running.open().then(() => true), stopped]);
        if (!isOpen) process.exit(EXIT.ok);
        await Promise.race([running.untilServing(), ended]);
        if (running.hasStarted && !isAnnounced) {
          announce(config, options.asJson);
          isAnnounced = true;
        }
        // A suspended node has started too, and may wait for its operator for any time.
        if (running.stage !== 'starting') void server.service.reportStarted();
        await ended;
      } finally {
        await running.close();
      }
      const rejoin = await ended;
      if (rejoin === false) return;
      await running.beginRejoin(rejoin);
    }
  } finally {
    security.close();
  }
}
