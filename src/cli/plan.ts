// `kvorum plan` previews the slot migration that a membership change would cause, and applies the
// change with --yes. With --cancel it reverts a change whose migration is still in progress.

import type { Command } from 'commander';
import { deleteJson, fetchJson, type HttpFlags, queryOf, sendJson } from '../admin/http-request.ts';
import { sizeText } from '../base/size-text.ts';
import { badOption } from '../config/bad-option.ts';
import type { ChangeIdea, MemberReport, MovePreview, TopologyReport } from '../node/store.ts';
import { addHttpOptions } from './http-options.ts';
import { durationText } from './moves-text.ts';
import { printData, printJson } from './output.ts';

const HELP = `
Examples:
  $ kvorum plan --remove n4
  12288 slots would move, about 31 MB in 8 s
  $ kvorum plan --remove n4 --yes
  12288 slots move, about 31 MB in 8 s: kvorum status shows how far they are
  $ kvorum plan --capacity n1=2      n1 gets twice the share of the others
  $ kvorum plan --add n5
  9882 slots would move, about 25 MB in 9 s
  It joins with: kvorum start --node-id n5 --listen HOST:PORT --join 127.0.0.1:7001
  $ kvorum plan --add n5 --replace n3        n5 gets the slots of n3, which is dead or leaves
  $ kvorum plan --cancel
  the slots that were moving go back: kvorum status shows how far they are

Nothing moves without --yes or --cancel. With --cancel nodes that were to leave stay, and nodes that
had no slots yet leave; to undo a capacity, first set the old one.
KVORUM_HTTP_URL stands for --url.`;

interface PlanFlags extends HttpFlags {
  readonly add?: string;
  readonly replace?: string;
  readonly remove?: string;
  readonly capacity?: string;
  readonly rack?: string;
  readonly dc?: string;
  readonly host?: string;
  readonly yes?: boolean;
  readonly force?: boolean;
  readonly cancel?: boolean;
}

/** Default request timeout. It exceeds the 10 seconds that the voters have to decide. */
const CHANGE_TIMEOUT = '15s';

export function definePlan(command: Command): void {
  addHttpOptions(command, CHANGE_TIMEOUT)
    .option('--add <name>', 'a node that would join')
    .option('--replace <node>', 'whose place the node of --add would take')
    .option('--remove <node>', 'a node that would leave')
    .option('--capacity <node=number>', 'another share of the keys for a node')
    .option('--rack <name>', 'where the node of --add would stand')
    .option('--dc <name>', 'its data center')
    .option('--host <name>', 'its physical server')
    .option('--yes', 'make the change of --remove or --capacity')
    .option('--force', 'with --yes: accept that keys keep fewer copies than configured')
    .option('--cancel', 'bring the slots that move back to where they came from')
    .addHelpText('after', HELP)
    .action(async (flags: PlanFlags) => {
      if (flags.cancel) return await cancel(flags);
      const old = await memberToReplace(flags);
      const idea = ideaIn(flags, old);
      const preview = (await sendJson(flags, 'POST', '/v1/plan', idea)) as MovePreview;
      const isMade = flags.yes === true && idea.add === undefined;
      if (isMade) await make(flags, idea);
      if (flags.json) return printJson(preview);
      printData(`${previewText(preview, isMade)}\n`);
      if (idea.add === undefined) return;
      printData(`It joins with: ${await startCommand(flags, old)}\n`);
    });
}

async function cancel(flags: PlanFlags): Promise<void> {
  const { add, remove, capacity } = flags;
  if (add !== undefined || remove !== undefined || capacity !== undefined) {
    throw badOption('--cancel is about the slots that move already', 'Give it alone.');
  }
  const topology = await deleteJson(flags, '/v1/plan');
  if (flags.json) printJson(topology);
  else printData('the slots that were moving go back: kvorum status shows how far they are\n');
}

/** Returns the member to be replaced, whose location the new node should inherit. */
async function memberToReplace(flags: PlanFlags): Promise<MemberReport | undefined> {
  const { add, replace } = flags;
  if (replace === undefined) return undefined;
  if (add === undefined) throw badOption('--replace needs a new node', 'Name it with --add n7.');
  const { members } = (await fetchJson(flags, '/v1/topology')) as TopologyReport;
  return members.find(({ name }) => name === replace);
}

function ideaIn(flags: PlanFlags, old: MemberReport | undefined): ChangeIdea {
  const { add, replace, remove, capacity } = flags;
  const ideas: ChangeIdea[] = [];
  if (add !== undefined) {
    const { host = add, rack = old?.rack ?? 'rack1', dc = old?.dataCenter ?? 'dc1' } = flags;
    const leaving = replace === undefined ? {} : { remove: replace };
    ideas.push({ add: { name: add, host, rack, dataCenter: dc }, ...leaving });
  }
  if (remove !== undefined) ideas.push({ remove });
  if (capacity !== undefined) {
    const [, node, share] = /^(.+)=(\d+(?:\.\d+)?)$/.exec(capacity) ?? [];
    if (node === undefined)
      throw badOption(`--capacity is "${capacity}"`, 'Write --capacity n1=2.');
    ideas.push({ capacity: { [node]: Number(share) } });
  }
  const [idea] = ideas;
  if (idea !== undefined && ideas.length === 1) return idea;
  throw badOption('a plan is about one change', 'Give one of --add, --remove and --capacity.');
}

async function make(flags: PlanFlags, { remove, capacity = {} }: ChangeIdea): Promise<void> {
  const pathOf = (name: string) => `/v1/members/${encodeURIComponent(name)}`;
  if (remove !== undefined)
    await deleteJson(flags, `${pathOf(remove)}${queryOf({ force: flags.force })}`);
  for (const [name, share] of Object.entries(capacity)) {
    await sendJson(flags, 'PATCH', pathOf(name), { capacity: share });
  }
}

function previewText(preview: MovePreview, isMade: boolean): string {
  // Nodes of older releases report neither blocking nodes nor warnings.
  const { slots, bytes, durationMs, slotsWaiting = 0, waitsFor = [], warnings = [] } = preview;
  const needsForce = !isMade && preview.copyLoss?.length > 0;
  const wrong = [
    ...warnings.map((warning) => `\nafterwards ${warning}`),
    ...(needsForce ? [`\n${preview.copyLoss.join('; ')}: that needs --force`] : []),
  ].join('');
  // A capacity change may only reorder the replicas of some keys, which moves no data.
  if (slots === 0) {
    return `${isMade ? 'done: no copies have to move' : 'no copies would move'}${wrong}`;
  }
  let size = bytes === undefined ? '' : `, about ${sizeText(bytes)}`;
  if (bytes === 0) size = ' without copying any data';
  const time = durationMs === undefined ? '' : ` in ${durationText(durationMs)}`;
  const waiting =
    slotsWaiting === 0
      ? ''
      : `\n${slotsWaiting} of them wait until ${waitsFor.join(', ')} is back, replaced or lost`;
  const rest = `${waiting}${wrong}`;
  if (!isMade) return `${slots} slots would move${size}${time}${rest}`;
  return `${slots} slots move${size}${time}: kvorum status shows how far they are${rest}`;
}

async function startCommand(flags: PlanFlags, old: MemberReport | undefined): Promise<string> {
  const { members } = (await fetchJson(flags, '/v1/topology')) as TopologyReport;
  const known = members.find(({ state, name }) => state === 'in' && name !== old?.name);
  const places = {
    rack: flags.rack ?? old?.rack,
    dc: flags.dc ?? old?.dataCenter,
    host: flags.host,
    capacity: old?.capacity === 1 ? undefined : old?.capacity,
    listen: 'HOST:PORT',
    join: known?.clientAddress,
    replace: old?.name,
  };
  const told = Object.entries(places).flatMap(([flag, value]) => {
    return value === undefined ? [] : [`--${flag} ${value}`];
  });
  return `kvorum start --node-id ${flags.add} ${told.join(' ')}`;
}
