// Listens on the Sentinel port and the replica port of a machine, for its only process or for its
// supervisor. Most applications need neither port, so a default port that cannot be bound does not
// stop the start. The sentinels then do not name it.
//
// The data directory decides whether the default ports are opened at all (default-ports-file.ts).

import { once } from 'node:events';
import type { Server } from 'node:net';
import { messageOf } from '../../base/errors.ts';
import type { Log } from '../../base/host/host.ts';
import { CONNECTING_CLIENTS_MAX } from '../../base/host/network/connection-budget.ts';
import { listenError } from '../../base/host/network/listen-error.ts';
import { joinAddress, splitAddress } from '../../base/ids.ts';
import type { NodeConfig } from '../config/node-config.ts';
import type { RolePort } from '../config/sentinel-config.ts';
import { type DefaultPorts, readDefaultPorts } from './default-ports-file.ts';

interface ListenerDependencies {
  readonly log: Log;
  createServer(): Server;
  /** Called when a port has been added to `ports`, before its first connection. */
  onOpened?(): void;
}

export class SentinelListeners {
  /** The ports that are open. */
  readonly ports: Partial<Record<RolePort['role'], number>> = {};
  readonly #config: NodeConfig;
  readonly #dependencies: ListenerDependencies;
  readonly #servers: Server[] = [];
  #defaultsApplied: Promise<void> | undefined;
  #isClosed = false;

  constructor(config: NodeConfig, dependencies: ListenerDependencies) {
    this.#config = config;
    this.#dependencies = dependencies;
  }

  /**
   * Opens the ports that the settings ask for, and the default ports if the choice of the directory
   * is known. Rejects with a listenError(); the caller must then call close().
   */
  async open(): Promise<void> {
    const { dataDirectory, sentinel } = this.#config;
    for (const port of sentinel.ports) if (port.isRequested) await this.#listen(port);
    const choice = await readDefaultPorts(dataDirectory);
    if (choice !== undefined) await this.applyDefaults(choice);
  }

  /** Opens the chosen default ports. Only the first call has an effect. Never rejects. */
  applyDefaults(choice: DefaultPorts): Promise<void> {
    this.#defaultsApplied ??= this.#openDefaultPorts(choice);
    return this.#defaultsApplied;
  }

  /** Stops accepting connections. */
  close(): void {
    this.#isClosed = true;
    for (const server of this.#servers.splice(0)) server.close();
  }

  async #openDefaultPorts(choice: DefaultPorts): Promise<void> {
    const ports = this.#config.sentinel.ports.filter(({ isRequested }) => !isRequested);
    if (choice === 'open') {
      for (const port of ports) await this.#listen(port);
    } else if (ports.length > 0) {
      const flags = ports.map(({ role }) => `--${role}-port on`).join(' ');
      this.#dependencies.log.info('ports for Sentinel clients stay closed', {
        why: 'the data directory comes from release 0.1.0, which does not have them',
        fix: `If your clients need them, start the node with ${flags}.`,
      });
    }
  }

  async #listen({ role, port, isRequired }: RolePort): Promise<void> {
    const { createServer, log, onOpened } = this.#dependencies;
    const { host } = splitAddress(this.#config.clientBind);
    const server = createServer();
    try {
      await once(server.listen({ host, port, backlog: CONNECTING_CLIENTS_MAX }), 'listening');
    } catch (cause) {
      const error = listenError(joinAddress(host, port), `--${role}-port`, cause);
      if (isRequired) throw error;
      log.warn('port for Sentinel clients not opened', { why: error.message, fix: error.fix });
      return;
    }
    if (this.#isClosed) {
      server.close();
      return;
    }
    server.on('error', (thrown) => log.warn('accept-failed', { reason: messageOf(thrown) }));
    this.#servers.push(server);
    this.ports[role] = port;
    onOpened?.();
  }
}
