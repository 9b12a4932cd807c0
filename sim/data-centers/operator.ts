// An operator who knows which data centers are lost for good, and otherwise does only what the
// status advises. The command line needs HTTP, so each command calls the operation behind it.

import { messageOf } from '../../src/base/errors.ts';
import { formatCondition, judgeHealth } from '../../src/cluster/node/conditions/condition.ts';
import type { ChangeOutcome } from '../../src/cluster/node/control/members/member-changes.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { createKeyspaceFormat } from '../../src/tools/config/keyspace-options.ts';
import type { RedisDataCenters } from '../cluster/data-centers.ts';
import { Violation } from './violation.ts';

const STEP_MS_MAX = 90_000;
const POLL_MS = 500;
const REMOVE_LOST = /^kvorum data-center remove ([\w ]+) --lost --force$/;

export class Operator {
  readonly #sim: RedisDataCenters;

  constructor(sim: RedisDataCenters) {
    this.#sim = sim;
  }

  async waitUntilHealthy(names: readonly string[]): Promise<void> {
    const nodes = names.map((name) => this.#sim.node(name));
    if (await this.#waitUntil(() => nodes.every(isHealthy))) return;
    throw new Violation('not healthy', describe(nodes));
  }

  /** Waits until a node advises to give up the lost data centers, and runs its command. */
  async giveUp(lostSites: readonly string[], askedName: string): Promise<void> {
    const node = this.#sim.node(askedName);
    const findCommand = () => {
      const commands = node.conditions().flatMap(({ command }) => command ?? []);
      return commands.find((command) => lostSites.every((site) => command.includes(site)));
    };
    if (!(await this.#waitUntil(() => findCommand() !== undefined))) {
      throw new Violation('no advice', `${askedName} names no command: ${describe([node])}`);
    }
    const command = findCommand() as string;
    const sites = REMOVE_LOST.exec(command)?.[1]?.split(' ');
    if (sites?.length !== lostSites.length) {
      throw new Violation('no advice', `${askedName} advises ${command} for ${lostSites}`);
    }
    await runCommand(`${command}, on ${askedName}`, () => {
      return node.members.giveUpDataCenters(sites, { isConfirmed: true });
    });
  }

  /** Starts new nodes in a data center, and then runs the command that the status advises. */
  async add(site: string, newNames: readonly string[], askedName: string): Promise<void> {
    const node = this.#sim.node(askedName);
    for (const name of newNames) {
      if (await this.#sim.cluster.join(name, { dataCenter: site }, node)) continue;
      throw new Violation('failed command', `${name} cannot join: ${describe([node])}`);
    }
    const command = `kvorum data-center add ${site}`;
    const isAdvised = () => node.conditions().some(({ advice }) => advice.endsWith(command));
    if (!(await this.#waitUntil(isAdvised))) {
      throw new Violation(
        'no advice',
        `${askedName} does not name ${command}: ${describe([node])}`,
      );
    }
    await runCommand(`${command}, on ${askedName}`, () => {
      return node.keyspaceChanges.dataCenters.add({ name: site }, createKeyspaceFormat([]).alter);
    });
  }

  /** Resolves with whether the condition has held in time. */
  async #waitUntil(holds: () => boolean): Promise<boolean> {
    const { world } = this.#sim;
    for (const endMs = world.nowMs + STEP_MS_MAX; !holds(); await world.sleep(POLL_MS)) {
      if (world.nowMs >= endMs) return false;
    }
    return true;
  }
}

async function runCommand(
  description: string,
  operation: () => Promise<{ readonly outcome: ChangeOutcome | undefined }>,
): Promise<void> {
  const result = await operation().then(({ outcome }) => outcome?.kind, messageOf);
  if (result !== 'decided') throw new Violation('failed command', `${description}: ${result}`);
}

function isHealthy(node: Node): boolean {
  const isMoving = node.topology.placement.moving !== undefined;
  return !isMoving && judgeHealth(node.conditions(), node.served()) === 'healthy';
}

function describe(nodes: readonly Node[]): string {
  const conditions = nodes.flatMap((node) => node.conditions());
  return [...new Set(conditions.map(formatCondition))].join('; ') || 'slots are moving';
}
