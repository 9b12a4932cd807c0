// The hidden command that runs a development cluster for `kvorum/testing`, on reserved ports and in
// a temporary directory. When its parent ends, however that happens, it kills the nodes and removes
// the directory. If it is killed itself, the nodes stop, and a watchdog removes the directory.

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import type { Command } from 'commander';
import { stringify } from 'smol-toml';
import { badOption, hasCode, KvorumError, messageOf } from '../../../base/errors.ts';
import { serveIpcCalls } from '../../../base/host/ipc-calls.ts';
import { onStopSignals } from '../../../base/host/stop-signals.ts';
import type { ClusterRequest } from '../../../server/api/dev.ts';
import { EXIT } from '../terminal/exit-code.ts';
import { performRequest } from './dev-actions.ts';
import { DevCluster } from './dev-cluster.ts';
import { checkPorts, type DevNode, devLayout, makeDirectories, NODES_MAX } from './dev-layout.ts';
import { checkSettings, memoryPerNode } from './node-flags.ts';
import { reservePorts } from './port-reservation.ts';
import { parseTemporaryOptions } from './temporary-options.ts';
import { startWatchdog, type Watchdog } from './watchdog.ts';

export function defineTemporaryCluster(command: Command): void {
  command.action(() => {
    if (process.send === undefined) {
      throw badOption('dev-temporary is only for kvorum/testing', 'Use kvorum dev.');
    }
    if (!process.connected) return;
    const cluster = new TemporaryCluster();
    const stop = () => void cluster.stop();
    process.on('disconnect', stop);
    onStopSignals({ onStop: stop, onSecond: stop });
    serveIpcCalls((request: ClusterRequest) => cluster.handle(request));
  });
}

class TemporaryCluster {
  #directory: string | undefined;
  #watchdog: Watchdog | undefined;
  #cluster: DevCluster | undefined;

  async handle(request: ClusterRequest): Promise<unknown> {
    if (request.action === 'stop' || this.#cluster?.isStopping) return await this.stop();
    if (request.action !== 'start')
      return await performRequest(this.#cluster as DevCluster, request);
    return await performRequest(await this.#start(request.options), { action: 'status' });
  }

  async stop(): Promise<never> {
    await this.#cluster?.stop('SIGKILL');
    if (this.#directory !== undefined) rmSync(this.#directory, { recursive: true, force: true });
    this.#watchdog?.cancel();
    process.exit(EXIT.ok);
  }

  async #start(input: unknown): Promise<DevCluster> {
    const { port: fixedPort, ...parsed } = parseTemporaryOptions(input);
    const { count, dcs, distanceMs, password, configuration } = parsed;
    const port = fixedPort ?? (await reservePorts(NODES_MAX));
    const data = makeTemporaryDirectory();
    this.#directory = data;
    this.#watchdog = startWatchdog(['rm', '-rf', data]);
    const layout = devLayout({ nodes: String(count), port: String(port), data, dcs });
    if (fixedPort !== undefined) await checkFixedPorts(layout.nodes);
    makeDirectories(data, layout.nodes);
    const config = Object.keys(configuration).length > 0 ? join(data, 'kvorum.toml') : undefined;
    if (config !== undefined) writeFileSync(config, stringify(configuration));
    const memory = 'memory' in configuration ? undefined : memoryPerNode(count);
    const options = { flags: { config, memory }, password };
    const found = { nodes: layout.nodes, haveTopology: false };
    this.#cluster = new DevCluster(layout, {
      ...options,
      distanceMs,
      loginEnvironment: { KVORUM_PASSWORD: password },
      inheritedPipe: this.#watchdog.pipe,
    });
    try {
      await Promise.all(this.#cluster.start(found).map((child) => child.untilReady()));
    } catch (error) {
      // The settings are checked only to explain a failure, because the check delays the start.
      await checkSettings(found, options).catch((invalid) => {
        throw config === undefined ? invalid : withoutFileName(invalid, config);
      });
      throw error;
    }
    return this.#cluster;
  }
}

/** Rejects with PORT_IN_USE, and with advice for a test instead of the command line. */
async function checkFixedPorts(nodes: readonly DevNode[]): Promise<void> {
  try {
    await checkPorts(nodes);
  } catch (error) {
    if (!hasCode(error, 'PORT_IN_USE')) throw error;
    const fix = 'Give another "port", or leave it out so that tests can run in parallel.';
    throw new KvorumError(error.code, error.message, fix);
  }
}

function makeTemporaryDirectory(): string {
  try {
    return mkdtempSync(resolve(tmpdir(), 'kvorum-testing-'));
  } catch (error) {
    const why = `cannot create a temporary directory: ${messageOf(error)}`;
    throw new KvorumError('IO_ERROR', why, 'Set TMPDIR to a directory that you may write to.');
  }
}

/** The user has never seen the generated file, so an error must not cite its lines. */
function withoutFileName(error: unknown, file: string): unknown {
  if (!hasCode(error, 'BAD_OPTION')) return error;
  const rewrite = (text: string) => {
    return text.replaceAll(file, 'the file').replaceAll(/the file(:\d+)?/g, 'the options');
  };
  return badOption(rewrite(error.message), rewrite(error.fix));
}
