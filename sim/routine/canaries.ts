// Deliberately broken clusters, which the oracle of the routine run must detect. Most of them have
// a guard that strikes without evidence.

import type { Node } from '../../src/cluster/node/node.ts';
import { error, OK } from '../../src/redis/commands/replies/reply.ts';
import type { RespServerInfo } from '../../src/redis/server-state/server-state.ts';
import { findCommand } from '../../src/server/resp/command-table.ts';
import type { CommandSet } from '../../src/server/resp/connection/pipeline.ts';
import { runCommand } from '../../src/server/resp/connection/run-command.ts';
import type { Defect } from './routine-run.ts';

export interface Canary extends Defect {
  readonly name: string;
  readonly caughtAs: RegExp;
}

/** A time at which the clients are at work. */
const STRIKE_MS = 2_000;

export const CANARIES: readonly Canary[] = [
  {
    name: 'a write without a reply is dropped',
    caughtAs: /wrong data: .*reply-off/,
    commands: withRunner((received) => {
      const isDropped = received.session.replyMode === 'off' && `${received.args[0]}` === 'SET';
      return isDropped ? OK : runCommand(received);
    }),
  },
  {
    name: 'a write is refused',
    caughtAs: /error reply: .*RPUSH half-closed/,
    commands: withRunner((received) => {
      return `${received.args[0]}` === 'RPUSH' ? error('ERR may be stale') : runCommand(received);
    }),
  },
  {
    name: 'subscribers are disconnected without a gap',
    caughtAs: /closed connection: .*subscriber/,
    onOpen: (_, server) => {
      server.clock.after(STRIKE_MS, () => {
        for (const session of [...server.sessions()]) {
          if (server.channels.listeners().has(session)) server.disconnect(session);
        }
      });
    },
  },
  { name: 'an expiry is lost', caughtAs: /lost message: .*session/, onOpen: deliverOneExpiry(0) },
  {
    name: 'an expiry is reported twice',
    caughtAs: /duplicate message: .*session/,
    onOpen: deliverOneExpiry(2),
  },
  { name: 'keys expire early', caughtAs: /early expiry/, commands: scaleTimesToLive(11 / 12) },
  { name: 'keys expire late', caughtAs: /late expiry/, commands: scaleTimesToLive(13 / 12) },
  {
    name: 'TIME stays ahead of the clocks',
    caughtAs: /wrong time/,
    onOpen: (node) => {
      const wallUs = node.wallUs.bind(node);
      node.wallUs = () => wallUs() + 1_000_000;
    },
  },
  {
    name: 'released slots stay on a disk',
    caughtAs: /endless step: .*are freed/,
    onOpen: (node) => {
      const collect = node.metrics.bind(node);
      node.metrics = () => {
        const metrics = collect();
        const droppedBytes = metrics.engine.tableBytes / 4;
        return { ...metrics, engine: { ...metrics.engine, droppedBytes } };
      };
    },
  },
  {
    name: 'a start waits for ever',
    caughtAs: /endless step: .*is ready/,
    onOpen: ({ servers }) => {
      servers.untilSeenAlive = () => new Promise(() => undefined);
    },
  },
];

export function withRunner(run: CommandSet['run']): CommandSet {
  return { find: findCommand, run };
}

function scaleTimesToLive(factor: number): CommandSet {
  return withRunner((received) => {
    const args = received.args as Buffer[];
    const index = args.findIndex((word) => `${word}` === 'PX') + 1;
    if (index > 0) args[index] = Buffer.from(`${Math.round(Number(`${args[index]}`) * factor)}`);
    return runCommand(received);
  });
}

/** Each node delivers its first expiry of a session this many times. */
function deliverOneExpiry(times: number) {
  return (_: Node, { channels }: RespServerInfo) => {
    const publish = channels.publish.bind(channels);
    channels.publish = (scope, channel, message) => {
      if (!channel.includes('session') || `${message}` !== 'expired') {
        return publish(scope, channel, message);
      }
      channels.publish = publish;
      for (let time = 0; time < times; time++) publish(scope, channel, message);
      return times;
    };
  };
}
