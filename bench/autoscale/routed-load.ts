// An open load of equal shares of GET and SET, which follows the slots as a cluster client does.
// Its connections stay open while its rate and the nodes change, so the load has no gaps.

import { setTimeout as sleep } from 'node:timers/promises';
import { LoadConnection } from '../load/load-connection.ts';
import { LoadFigures } from '../load/load-figures.ts';
import type { Request } from '../load/request.ts';
import { createTags, fetchRoutes } from '../load/slot-routing.ts';
import { SHORT_COMMANDS } from '../workloads/short-commands.ts';

export const TAGS = createTags(10_000);

const TICK_MS = 5;
/** Reads and writes have connections of their own, so that neither waits for the other. */
const CONNECTIONS_PER_NODE = 8;
/** A request is dropped if its connection has this many pending, about a second's worth. */
const PENDING_MAX = 1_000;
/** The number of pending requests with which the peak rate is measured. */
const PEAK_PENDING = 1_200;

interface Target {
  readonly connection: LoadConnection;
  readonly request: Request;
}

export class RoutedLoad {
  readonly #seedPort: number;
  readonly #connections = new Map<number, LoadConnection[]>();
  #targets: readonly Target[] = [];

  constructor(seedPort: number) {
    this.#seedPort = seedPort;
  }

  async refreshRoutes(): Promise<void> {
    const routes = await fetchRoutes(this.#seedPort, TAGS);
    for (const port of routes.keys()) {
      if (this.#connections.has(port)) continue;
      const opened = await LoadConnection.openAll({ ports: [port] }, CONNECTIONS_PER_NODE);
      this.#connections.set(port, opened);
    }
    this.#targets = [...routes].flatMap(([port, tags]) => {
      const connections = this.#connections.get(port) as LoadConnection[];
      return tags.map((tag, index) => {
        const { create } = index % 2 === 0 ? SHORT_COMMANDS.get16 : SHORT_COMMANDS.set16;
        const connection = connections[index % CONNECTIONS_PER_NODE] as LoadConnection;
        return { connection, request: create(tag) };
      });
    });
  }

  /**
   * Sends requests for some time, at the peak rate if `perSecond` is infinite. The figures keep
   * changing until the last of these requests has its reply.
   */
  async offer(perSecond: number, seconds: number): Promise<LoadFigures> {
    const figures = new LoadFigures();
    const startMs = performance.now();
    for (let passedMs = 0; passedMs < 1_000 * seconds;) {
      await sleep(TICK_MS);
      passedMs = Math.min(1_000 * seconds, performance.now() - startMs);
      const connections = [...this.#connections.values()].flat();
      const pending = connections.reduce((sum, { pendingCount }) => sum + pendingCount, 0);
      const isPeak = perSecond === Infinity;
      const due = isPeak ? figures.due + PEAK_PENDING - pending : (perSecond * passedMs) / 1_000;
      for (; figures.due < due; figures.due++) {
        this.#send(startMs + (isPeak ? passedMs : (1_000 * figures.due) / perSecond), figures);
      }
      for (const connection of connections) connection.flush();
    }
    return figures;
  }

  #send(dueMs: number, figures: LoadFigures): void {
    const index = Math.floor(Math.random() * this.#targets.length);
    const { connection, request } = this.#targets[index] as Target;
    if (connection.isClosed || connection.pendingCount >= PENDING_MAX) figures.unanswered += 1;
    else connection.add(request, dueMs, figures);
  }

  close(): void {
    for (const connection of [...this.#connections.values()].flat()) connection.close();
  }
}
