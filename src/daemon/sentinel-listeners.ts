// Listens on the Sentinel port and the replica port of a machine, for its only process or for its
// supervisor. Most applications need neither port, so a default port that cannot be bound does not
// stop the start. The sentinels then do not name it.

import { once } from 'node:events';
import type { Server } from 'node:net';
import { messageOf } from '../base/errors.ts';
import { joinAddress, splitAddress } from '../base/ids.ts';
import type { NodeConfig } from '../config/node-config.ts';
import type { RolePort } from '../config/sentinel-config.ts';
import type { Log } from '../host/host.ts';
import { listenError } from '../server/listen-error.ts';

export class SentinelListeners {
  /** The ports that are open. */
  readonly ports: Partial<Record<RolePort['role'], number>> = {};
  readonly #servers: Server[] = [];

  /** Rejects with PORT_IN_USE or BAD_OPTION, in which case no port stays open. */
  async open(config: NodeConfig, log: Log, createServer: () => Server): Promise<void> {
    const { host } = splitAddress(config.clientBind);
    for (const { role, port, isRequired } of config.sentinel.ports) {
      const server = createServer();
      try {
        await once(server.listen({ host, port }), 'listening');
      } catch (cause) {
        const error = listenError(joinAddress(host, port), `--${role}-port`, cause);
        if (isRequired) {
          this.close();
          throw error;
        }
        log.warn('port for Sentinel clients not opened', { why: error.message, fix: error.fix });
        continue;
      }
      server.on('error', (thrown) => log.warn('accept-failed', { reason: messageOf(thrown) }));
      this.#servers.push(server);
      this.ports[role] = port;
    }
  }

  /** Stops accepting connections. */
  close(): void {
    for (const server of this.#servers.splice(0)) server.close();
  }
}
