// The page that injects faults into a cluster of `kvorum dev`. Its requests go to the control
// server of that command, so they also work while no node responds.

import { useState } from 'preact/hooks';
import type { DevNodeReport, DevRequest, DevResponse } from '../../api/dev.ts';
import { NodeError } from '../api/node-api.ts';
import { useUser } from '../shell/contexts.ts';
import {
  action,
  card,
  dropdown,
  page,
  pill,
  renderError,
  segmented,
  toolbar,
  whenLoaded,
} from '../ui/components.ts';
import { useLoaded, useTask } from '../ui/hooks.ts';
import { table } from '../ui/table.ts';
import { b, type Child, code, section, use } from '../ui/tags.ts';

const POLL_MS = 1_000;
const DELAYS_MS = [0, 10, 50, 200, 1_000];
const STATE_PILLS = {
  starting: ['Starting', 'info'],
  running: ['Running', 'ok'],
  paused: ['Paused', 'warning'],
  killed: ['Killed', 'bad'],
  exited: ['Exited', 'bad'],
  lost: ['Lost', 'bad'],
} as const;

interface Controls extends DevResponse {
  readonly isDisabled: boolean;
  readonly perform: (request: DevRequest) => void;
}

export function FaultsPage(): Child {
  const { devControlUrl: url = '' } = useUser();
  const status = useLoaded(() => send(url, { action: 'status' }), [url], POLL_MS);
  const { run, error, isRunning: isDisabled } = useTask();
  const perform = (request: DevRequest) => {
    run(async () => void (await send(url, request).finally(status.reload)));
  };
  return page(
    {
      title: 'Faults',
      note: isDisabled
        ? 'Waiting until the nodes have noticed the change…'
        : 'Break this development cluster, and watch how it responds',
      actions: [
        action('Add a node', () => perform({ action: 'add-node' }), { isDisabled }),
        action('Heal the network', () => perform({ action: 'heal' }), {
          isDisabled,
          kind: 'primary',
        }),
      ],
    },
    renderError(error),
    whenLoaded(status, ({ nodes }) => {
      const remaining = nodes.filter(({ state }) => state !== 'lost');
      return [
        section({ class: 'card faults' }, faultTable({ nodes, isDisabled, perform })),
        remaining.length > 1 && use(PartitionCard, { nodes: remaining, isDisabled, perform }),
      ];
    }),
  );
}

function faultTable({ nodes, isDisabled, perform }: Controls): Child {
  const renderDelay = ({ name: node, state, delayMs }: DevNodeReport) => {
    if (state === 'lost') return '–';
    const choices = [...new Set([...DELAYS_MS, delayMs])].map((ms) => {
      return [String(ms), ms === 0 ? 'None' : `${ms} ms`] as const;
    });
    const choose = (ms: string) => perform({ action: 'delay', node, ms: Number(ms) });
    return dropdown(choices, String(delayMs), choose, `Delay of ${node}`);
  };
  const renderButtons = ({ name: node, state, pid }: DevNodeReport) => {
    if (state === 'lost') return '–';
    const button = (text: string, request: DevRequest, isPossible = true) => {
      return action(text, () => perform(request), { isDisabled: isDisabled || !isPossible });
    };
    return toolbar(
      button('Isolate', { action: 'isolate', node }, nodes.length > 1),
      state === 'paused'
        ? button('Resume', { action: 'resume', node })
        : button('Pause', { action: 'pause', node }, state === 'running'),
      pid === undefined
        ? button('Restart', { action: 'restart', node })
        : button('Kill', { action: 'kill', node }),
    );
  };
  return table(nodes, [
    { title: 'Node', cell: renderName },
    { title: 'Process', cell: ({ state }) => pill(STATE_PILLS[state][0], STATE_PILLS[state][1]) },
    { title: 'Address', from: 'wide', cell: ({ clientAddress }) => code(clientAddress) },
    { title: 'Cut off from', cell: ({ cutOffFrom }) => cutOffFrom.join(', ') || '–' },
    { title: 'Delay', cell: renderDelay },
    { title: 'Actions', cell: renderButtons },
  ]);
}

function PartitionCard({ nodes, isDisabled, perform }: Controls): Child {
  const [sides, setSides] = useState<Record<string, 'left' | 'right'>>({});
  const right = nodes.map(({ name }) => name).filter((name) => sides[name] === 'right');
  const split = () => perform({ action: 'partition', groups: [right] });
  const isOneSide = right.length === 0 || right.length === nodes.length;
  const renderSide = ({ name }: DevNodeReport) => {
    const choices = { left: 'Left', right: 'Right' };
    return segmented(`Side of ${name}`, choices, sides[name] ?? 'left', (side) => {
      setSides({ ...sides, [name]: side });
    });
  };
  return card(
    {
      title: 'Partition',
      note: 'Nodes reach only the nodes on their own side. Clients still reach every node.',
      actions: action('Split the network', split, { isDisabled: isDisabled || isOneSide }),
    },
    table(nodes, [
      { title: 'Node', cell: renderName },
      { title: 'Side', cell: renderSide },
    ]),
  );
}

function renderName({ name, dataCenter }: DevNodeReport): Child {
  return [b(name), dataCenter !== undefined && ` ${dataCenter}`];
}

async function send(url: string, request: DevRequest): Promise<DevResponse> {
  const response = await fetch(url, { method: 'POST', body: JSON.stringify(request) }).catch(() => {
    const fix = 'Check that it runs on the machine of this browser, and reload the page.';
    throw new NodeError(0, 'the process of kvorum dev is not responding', fix);
  });
  const body = await response.json();
  if (!response.ok) throw new NodeError(response.status, body.message, body.fix, body.code);
  return body;
}
