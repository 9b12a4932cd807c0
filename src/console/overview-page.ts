// The Overview page: the cluster's health, its problems with recommended actions, and the nodes.

import { type ComponentChild, h } from 'preact';
import { bar, colorOf, panel } from './components.ts';
import { formatCount, formatDuration, formatList } from './formatting.ts';
import { isSilent, type Member, type Status } from './node-api.ts';

export interface Advice {
  readonly level: 'bad' | 'warning' | 'info';
  readonly what: string;
  readonly remedy: string;
}

const FULL_SOON_PERCENT = 15;

/**
 * Returns whether a current member is down. That includes members that the queried node has not
 * heard from since it started.
 */
export function isDown({ isAlive, state }: Member): boolean {
  return state !== 'gone' && state !== 'lost' && !isAlive;
}

/** Returns the problems that an operator should know about, worst first. */
export function collectAdvice(status: Status): readonly Advice[] {
  const { members, moves, reads, writes } = status;
  const advice: Advice[] = [];
  const refused = [reads === 'all' ? [] : 'reads', writes === 'all' ? [] : 'writes'].flat();
  // A suspended node explains its rejections in a warning of its own.
  if (refused.length > 0 && status.self.stage !== 'suspended') {
    const extent = reads === 'none' || writes === 'none' ? 'all' : 'some';
    const what = `The nodes reject ${refused.join(' and ')} of ${extent} keys`;
    advice.push({
      level: 'bad',
      what,
      remedy: 'Start the nodes that are down, and free space on disks that are full.',
    });
  }
  for (const member of members.filter(isDown)) {
    const { silentMs } = member.health;
    const since =
      silentMs === undefined ? '' : `and has not responded for ${formatDuration(silentMs)}`;
    const what = `${member.name} is down${since}`;
    const remedy =
      'Restart it, and it will catch up on missed writes. If its machine is permanently lost, ' +
      `start another node with --join and --replace ${member.name}, or see the “Ring” page.`;
    advice.push({ level: refused.length > 0 ? 'bad' : 'warning', what, remedy });
  }
  for (const { name } of members.filter((each) => isSilent(each) && !isDown(each))) {
    const remedy = 'Check that the node is running and that its address is reachable from here.';
    advice.push({ level: 'warning', what: `${name} is not reachable from this browser`, remedy });
  }
  for (const { name, health } of members.filter((each) => each.isAlive)) {
    const { freePercent, isRebuilding } = health.load;
    if (health.isDiskFull) {
      const remedy = 'Free up disk space, delete keys, or add a node.';
      advice.push({
        level: 'warning',
        what: `The disk of ${name} is full: the node rejects writes`,
        remedy,
      });
    } else if (freePercent < FULL_SOON_PERCENT) {
      const what = `The disk of ${name} has ${freePercent} % free`;
      advice.push({
        level: 'info',
        what,
        remedy: 'Add a node, or give this node a larger disk.',
      });
    }
    if (isRebuilding && !status.warnings.some(({ kind }) => kind === 'rebuilding')) {
      const remedy =
        'It restores its replicas from the other nodes automatically: keep those nodes running.';
      advice.push({ level: 'info', what: `${name} is being rebuilt`, remedy });
    }
  }
  const warningAdvice = status.warnings.map(({ kind, message }): Advice => {
    const colon = message.indexOf(': ');
    const what = colon < 0 ? message : message.slice(0, colon);
    const level = kind === 'copies' ? 'info' : 'warning';
    return { level, what, remedy: colon < 0 ? '' : message.slice(colon + 2) };
  });
  if (members.length === 1 && !status.warnings.some(({ kind }) => kind === 'copies-given-up')) {
    const remedy = 'Take backups, or add two more nodes, each on its own host.';
    advice.push({ level: 'info', what: 'Each key has only one replica, on this node', remedy });
  }
  if (moves !== undefined) {
    const done = moves.slotsTotal - moves.slotsLeft;
    const total = formatCount(moves.slotsTotal);
    const what = `Slot migration in progress: ${formatCount(done)} of ${total} slots are done`;
    const { slotsWaiting = 0, waitsFor = [] } = moves;
    const remedy =
      slotsWaiting === 0
        ? 'No action is needed. The “Ring” page shows the progress.'
        : `${formatCount(slotsWaiting)} slots are blocked until ${formatList(waitsFor)} is back.`;
    advice.push({ level: 'info', what, remedy });
  }
  return [...advice, ...warningAdvice].sort(
    (a, b) => LEVELS.indexOf(a.level) - LEVELS.indexOf(b.level),
  );
}

const LEVELS = ['bad', 'warning', 'info'];

export function verdictOf(
  status: Status,
  advice = collectAdvice(status),
): 'ok' | 'warning' | 'bad' {
  if (status.reads !== 'all' || status.writes !== 'all') return 'bad';
  return advice.some(({ level }) => level !== 'info') ? 'warning' : 'ok';
}

const VERDICTS = {
  ok: ['Healthy', 'Every key can be read and written.'],
  warning: ['Degraded', 'Every key can be read and written.'],
  bad: ['Requests are refused', 'Not every key can be read and written.'],
} as const;

export function OverviewPage({
  status,
  isOld,
}: {
  readonly status: Status;
  /** Whether the status is stale because no node responds, so that the health is unknown. */
  readonly isOld: boolean;
}): ComponentChild {
  const advice = collectAdvice(status);
  const verdict = verdictOf(status, advice);
  const [title, text] = VERDICTS[verdict];
  const present = status.members.filter(({ state }) => state !== 'gone' && state !== 'lost');
  const alive = present.filter((member) => !isDown(member));
  const names = status.members.map(({ name }) => name);
  return h(
    'div',
    { class: 'page' },
    !isOld &&
      h(
        'section',
        { class: `verdict ${verdict}`, role: 'status' },
        h('h1', null, title),
        h('p', null, `${text} ${alive.length} of ${present.length} nodes are up.`),
      ),
    !isOld &&
      advice.length > 0 &&
      panel(
        'What to do',
        h(
          'ul',
          { class: 'advice' },
          // The items have no keys, so that a text selection survives updates of the times in it.
          advice.map(({ level, what, remedy }) =>
            h('li', { class: level }, h('b', null, what), h('span', null, remedy)),
          ),
        ),
      ),
    panel(
      'Nodes',
      h(
        'div',
        { class: 'nodes' },
        present.map((each) => nodeCard(each, names)),
      ),
    ),
  );
}

function nodeCard(member: Member, names: readonly string[]): ComponentChild {
  const { name, health, clientAddress, dataCenter, rack } = member;
  const { requestsPerSecond, busyPercent = 0, freePercent } = health.load;
  const down = isDown(member);
  return h(
    'article',
    { class: `node ${down ? 'down' : ''}`, key: name, style: { '--node': colorOf(name, names) } },
    h('h3', null, name, h('small', null, down ? 'down' : formatState(member))),
    h('p', { class: 'where' }, `${clientAddress} · ${dataCenter} · ${rack}`),
    !down && [
      h(
        'dl',
        null,
        h('dt', null, 'Requests'),
        h('dd', null, `${formatCount(requestsPerSecond)} / s`),
      ),
      h('dl', null, h('dt', null, 'Busy'), h('dd', null, bar(busyPercent / 100, 'busy'))),
      freePercent <= 100 &&
        h(
          'dl',
          null,
          h('dt', null, 'Disk used'),
          h('dd', null, bar(1 - freePercent / 100, 'disk used')),
        ),
    ],
  );
}

function formatState({ state, health }: Member): string {
  if (state === 'joining') return 'joins';
  if (state === 'leaving') return 'leaves';
  if (health.state === 'suspect') return 'silent';
  return health.isSlow ? 'slow' : 'up';
}
