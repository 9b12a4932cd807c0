// What `kvorum data-center add` and `remove` have in common: they print their plan, request the
// change, and wait for its slot migration.

import type { Command } from 'commander';
import { badOption } from '../../../base/errors.ts';
import type { TopologyReport } from '../../../cluster/node/control/members/member-changes.ts';
import type { MemberReport } from '../../../cluster/node/status.ts';
import type { DataCenterChangeResponse } from '../../../server/api/data-center-changes.ts';
import type { ListResponse } from '../../../server/api/keyspaces.ts';
import { fetchJson, queryOf, sendJson } from '../../admin/http-request.ts';
import { addHttpOptions } from '../terminal/http-options.ts';
import { printData, printJson, printNote } from '../terminal/output.ts';
import { adaptCommands } from '../terminal/suggested-commands.ts';
import { printPlan } from './keyspace-change.ts';
import {
  addWaitOptions,
  CHANGE_TIMEOUT,
  describeMigration,
  pollWithProgress,
  type WaitFlags,
} from './migration-wait.ts';

export interface DataCenterFlags extends WaitFlags {
  readonly dryRun?: boolean;
  readonly force?: boolean;
}

interface DataCenterRequest {
  readonly name: string;
  readonly method: 'PUT' | 'DELETE';
  readonly body?: object;
  /** Tells from the states of the data center's present members how far the change is. */
  judge(states: readonly MemberReport['state'][]): 'running' | 'finished' | 'reverted';
  /** The last line of a change that has finished. */
  readonly success: string;
}

interface ClusterState {
  readonly topology: TopologyReport;
  readonly keyspaces: ListResponse['keyspaces'];
}

type Quorums = DataCenterChangeResponse['keyspaces'][number]['from'];

export function addChangeOptions(command: Command): Command {
  return addWaitOptions(addHttpOptions(command, CHANGE_TIMEOUT))
    .option('--dry-run', 'only show what would happen')
    .option('--force', 'accept fewer copies, or disks without room');
}

export async function changeDataCenter(
  request: DataCenterRequest,
  flags: DataCenterFlags,
): Promise<void> {
  const { body, method, name } = request;
  const send = (query: Parameters<typeof queryOf>[0]) => {
    const path = `/v1/data-centers/${encodeURIComponent(name)}${queryOf(query)}`;
    return sendJson<DataCenterChangeResponse>(flags, method, path, body);
  };
  const planned = await send({ dryRun: true });
  if (!flags.json) {
    printData(`${formatChanges(name, planned)}\n`);
    printPlan(planned, flags);
  }
  const change = flags.dryRun ? planned : await send({ force: flags.force });
  const isFinished = !flags.dryRun && (await follow(request, change, flags));
  if (flags.json) printJson({ ...change, isFinished });
  else if (flags.dryRun) printNote('This was a dry run; nothing was changed.');
  else if (isFinished) printData(`${request.success}\n`);
  else printNote(adaptCommands('Started; kvorum status shows the progress.'));
}

/** Resolves with whether the change has finished. Rejects if it was reverted meanwhile. */
async function follow(
  { judge, name }: DataCenterRequest,
  change: DataCenterChangeResponse,
  flags: DataCenterFlags,
): Promise<boolean> {
  const fetch = async (): Promise<ClusterState> => {
    const { keyspaces } = await fetchJson<ListResponse>(flags, '/v1/keyspaces');
    return { keyspaces, topology: await fetchJson<TopologyReport>(flags, '/v1/topology') };
  };
  const judgeMembers = ({ topology }: ClusterState) => {
    const states = topology.members.flatMap((each) => (each.dataCenter === name ? each.state : []));
    return judge(states.filter((state) => state !== 'gone' && state !== 'lost'));
  };
  const isFinished = (state: ClusterState) => {
    if (state.keyspaces.some((keyspace) => keyspace.change !== undefined)) return false;
    return state.topology.moves === undefined && judgeMembers(state) !== 'running';
  };
  const describe = ({ topology }: ClusterState) => describeMigration(topology);
  let state = await fetch();
  if (flags.wait) state = await pollWithProgress(flags, state, { fetch, isFinished, describe });
  if (!isFinished(state)) return false;
  const isReplaced = change.keyspaces.some(({ name: keyspace, to }) => {
    const served = state.keyspaces.find((each) => each.name === keyspace);
    return served !== undefined && served.copies?.[name] !== to.copies?.[name];
  });
  if (judgeMembers(state) === 'finished' && !isReplaced) return true;
  const why = `the change of data center ${name} was cancelled or replaced by another request`;
  throw badOption(why, 'See kvorum status; repeat the command if you want the change.');
}

function formatChanges(name: string, { keyspaces, nodes }: DataCenterChangeResponse): string {
  const lines = keyspaces.map((keyspace) => {
    return `\n  ${keyspace.name}: ${formatQuorums(keyspace.from)} -> ${formatQuorums(keyspace.to)}`;
  });
  const members = nodes.join(', ') || 'no nodes';
  return `Data center ${name} (${members}):${lines.join('') || ' no keyspace changes'}`;
}

/** Formats quorums as `copies east=3,west=3, R=4, W=4`. */
function formatQuorums({ copies, n, r, w }: Quorums): string {
  return `copies ${formatCopies(copies ?? {}) || n}, R=${r}, W=${w}`;
}

/** Formats copies as --copies takes them. */
export function formatCopies(copies: number | Readonly<Record<string, number>>): string {
  if (typeof copies === 'number') return String(copies);
  return Object.entries(copies)
    .map((entry) => entry.join('='))
    .join();
}
