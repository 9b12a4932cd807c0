// `kvorum leave` removes a node from its cluster. Its slots migrate to the other nodes, after which
// it may be stopped.

import type { Command } from 'commander';
import { deleteJson, fetchJson, type HttpFlags, queryOf } from '../admin/http-request.ts';
import type { MemberReport, TopologyReport } from '../node/store.ts';
import { addHttpOptions } from './http-options.ts';
import { movesText, waitLines } from './moves-text.ts';
import { printData, printJson, printNote } from './output.ts';

const HELP = `
Examples:
  $ kvorum leave n4 --wait
  7168 of 12288 slots moved, 34 MB left, 12 s left
  n4 has left, and may stop
  $ kvorum leave n3 --lost           n3 is dead, and will not come back

Without --wait it goes on after the command has ended; kvorum status shows how far it is.
With --lost the node must be down: what only it had is gone, and its name is not used again.
If keys would keep fewer copies than configured, the node refuses and says so; --force accepts it.
KVORUM_HTTP_URL stands for --url.`;

interface LeaveFlags extends HttpFlags {
  readonly wait?: boolean;
  readonly lost?: boolean;
  readonly force?: boolean;
}

/** Default request timeout. It exceeds the 10 seconds that the voters have to decide. */
const CHANGE_TIMEOUT = '15s';
/** Interval between progress polls. */
const POLL_MS = 500;
const RETRY_MS = 5_000;
/** Interval between progress messages. */
const PROGRESS_PERIOD_MS = 2_000;

export function defineLeave(command: Command): void {
  addHttpOptions(command, CHANGE_TIMEOUT)
    .argument('<node>', 'its name, as kvorum status shows it')
    .option('--lost', 'it is dead for good: nobody waits for it any more')
    .option('--force', 'accept that keys keep fewer copies than configured, or none')
    .option('--wait', 'wait until its slots have moved, and say how far it is')
    .addHelpText('after', HELP)
    .action(async (name: string, flags: LeaveFlags) => {
      const query = queryOf({ lost: flags.lost, force: flags.force });
      const path = `/v1/members/${encodeURIComponent(name)}${query}`;
      let topology = (await deleteJson(flags, path)) as TopologyReport;
      if (flags.wait) topology = await untilOver(flags, name, topology);
      if (flags.json) printJson(topology);
      else printData(`${outcomeText(name, topology)}\n`);
    });
}

async function untilOver(flags: LeaveFlags, name: string, begun: TopologyReport) {
  let topology = begun;
  let saidMs = performance.now();
  while (!isOver(memberCalled(name, topology), topology)) {
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    topology = (await patiently(() => fetchJson(flags, '/v1/topology'))) as TopologyReport;
    const { moves } = topology;
    if (flags.json || moves === undefined) continue;
    if (performance.now() - saidMs < PROGRESS_PERIOD_MS) continue;
    saidMs = performance.now();
    printNote([movesText(moves), ...waitLines(moves)].join('\n'));
  }
  return topology;
}

/** Retries a failed request once, because the node may be overloaded or restarting. */
async function patiently<Answer>(ask: () => Promise<Answer>): Promise<Answer> {
  try {
    return await ask();
  } catch {
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    return await ask();
  }
}

/**
 * Returns whether the removal has finished. For a lost node this includes the migration of its
 * slots to other nodes.
 */
function isOver({ state, slots }: MemberReport, { moves }: TopologyReport): boolean {
  return state === 'gone' || (state === 'lost' && slots === 0 && moves === undefined);
}

function outcomeText(name: string, topology: TopologyReport): string {
  const { state } = memberCalled(name, topology);
  if (state === 'gone') return `${name} has left, and may stop`;
  if (state === 'lost') return `${name} is lost: the others make new copies of what it had`;
  return `${name} is leaving: it may stop when kvorum status does not list it any more`;
}

function memberCalled(name: string, { members }: TopologyReport): MemberReport {
  return members.find((member) => member.name === name) as MemberReport;
}
