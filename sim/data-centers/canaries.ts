// Deliberately broken clusters, one for each oracle of the run with data centers.

import type { Host } from '../../src/base/host/host.ts';
import { READ_LAG_RELEASE } from '../../src/cluster/node/data-centers/read-lag-call.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { isPresent } from '../../src/cluster/topology/topology.ts';
import { error } from '../../src/redis/commands/replies/reply.ts';
import { runCommand } from '../../src/server/resp/connection/run-command.ts';
import { withRunner } from '../routine/canaries.ts';
import type { Defect } from './data-center-run.ts';
import type { EventName } from './plan.ts';
import type { Rule } from './violation.ts';

export interface Canary extends Defect {
  readonly name: string;
  readonly event: EventName;
}

/** A time at which the first event is under way. */
const STRIKE_MS = 8_000;

export const CANARIES: Readonly<Record<Rule, Canary>> = {
  'no advice': {
    name: 'the status names no command',
    event: 'loss',
    breakNode: (node) => {
      const list = node.conditions.bind(node);
      node.conditions = () => list().map(({ command, ...condition }) => condition);
    },
  },
  'failed command': {
    name: 'the advised command refuses its own arguments',
    event: 'loss',
    breakNode: ({ members }) => {
      const giveUp = members.giveUpDataCenters.bind(members);
      members.giveUpDataCenters = (names) => giveUp(names);
    },
  },
  'not healthy': {
    name: 'the advised command changes nothing',
    event: 'loss',
    breakNode: ({ members }) => {
      const giveUp = members.giveUpDataCenters.bind(members);
      members.giveUpDataCenters = async (names) => {
        const outcome = { kind: 'decided', topology: Buffer.alloc(0) } as const;
        return { ...(await giveUp(names, { isDryRun: true })), outcome };
      };
    },
  },
  'not served': {
    name: 'a type is refused',
    event: 'loss',
    commands: withRunner((received) => {
      return `${received.args[0]}` === 'XADD' ? error('ERR no majority') : runCommand(received);
    }),
  },
  'lost write': {
    name: 'acknowledged writes are dropped',
    event: 'loss',
    commands: withRunner((received) => {
      const isDropped = `${received.args[0]}` === 'HSET' && `${received.args[2]}`.length === 1;
      return isDropped ? 1 : runCommand(received);
    }),
  },
  'accepted return': {
    name: 'lost nodes never learn of their loss',
    event: 'loss',
    breakNode: ({ addressGuard }) => {
      addressGuard.notifyLostMember = () => undefined;
    },
  },
  'congested link': {
    name: 'each frame is sent three times',
    event: 'flap',
    saboteur: repeatFrames,
  },
  'wrong status': {
    name: 'the status calls everything served',
    event: 'cut',
    breakNode: (node) => {
      const served = node.served();
      node.served = () => served;
    },
  },
  'failed backup': {
    name: 'a backup waits for lost nodes',
    event: 'loss',
    breakNode: refuseBackupsAfterChange,
  },
  'disturbed subscriber': {
    name: 'subscribers are disconnected without a gap',
    event: 'cut',
    breakNode: (node, { cluster, world }) => {
      world.after(STRIKE_MS, 'a guard strikes', () => {
        void cluster.connect(node.servers.name).send('CLIENT', 'KILL', 'TYPE', 'pubsub');
      });
    },
  },
  'overtaken write': {
    name: 'messages do not wait for the writes of their data center',
    event: 'cut',
    breakNode: ({ servers }) => {
      servers.hasRelease = (release) => release < READ_LAG_RELEASE;
    },
  },
};

function repeatFrames(host: Host): Host {
  const open: Host['network']['open'] = async (...args) => {
    const endpoint = await host.network.open(...args);
    const send = endpoint.send.bind(endpoint);
    endpoint.send = (...sent) => {
      for (let time = 0; time < 3; time++) send(...sent);
    };
    return endpoint;
  };
  return { ...host, network: { open } };
}

function refuseBackupsAfterChange(node: Node): void {
  const take = node.snapshots.take.bind(node.snapshots);
  node.snapshots.take = async (...args) => {
    if (node.topology.members.every(isPresent)) return await take(...args);
    throw new Error('a former member does not respond');
  };
}
