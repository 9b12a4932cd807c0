// Deliberately broken clusters, one for each rule of the active-active run.

import type { Host } from '../../src/base/host/host.ts';
import { error, type Reply } from '../../src/redis/commands/replies/reply.ts';
import type { CommandSet } from '../../src/server/resp/connection/pipeline.ts';
import { runCommand } from '../../src/server/resp/connection/run-command.ts';
import { NEVER_MS } from '../cluster/data-centers.ts';
import { withRunner } from '../routine/canaries.ts';
import type { Defect } from './active-active-run.ts';
import type { Rule } from './history.ts';

export interface Canary extends Defect {
  readonly name: string;
}

export const CANARIES: Readonly<Record<Rule, Canary>> = {
  'lost write': {
    name: 'acknowledged additions are dropped',
    commands: answer(/^SADD \S+ once/, 1),
  },
  'missed write': {
    name: 'a read finds no members',
    commands: answer(/^SMEMBERS /, []),
  },
  'doubled increment': {
    name: 'increments count twice',
    commands: rewrite(/^(HINCRBY \S+ \S+) 1/, '$1 2'),
  },
  'returned element': {
    name: 'a removal has no effect',
    commands: answer(/^(HDEL|SREM|ZREM) /, 1),
  },
  'wrong winner': {
    name: 'the first write of a field wins',
    commands: answer(/^HSET \S+ \S+ \d\d/, 0),
  },
  'unknown value': {
    name: 'values are garbled',
    commands: rewrite(/^(HSET \S+ \S+) /, '$1 -'),
  },
  'unequal replicas': {
    name: 'a replica stores other values under the same dots',
    saboteur: garbleStrings,
  },
  'not purged': { name: 'deleted keys stay on the disks', purgePauseMs: NEVER_MS },
  'two holders': {
    name: 'each side grants locks by itself',
    commands: rewrite(/ NX PX /, ' PX '),
  },
  'erased lock': {
    name: 'a lock disappears without a release',
    commands: rewrite(/^(PEXPIRE lock:\d+) \d+/, '$1 0'),
  },
  'not served': {
    name: 'a mergeable command needs a majority',
    commands: answer(/^ZINCRBY /, error('CLUSTERDOWN no majority')),
  },
  'overtaken write': {
    name: 'a key is announced before it is written',
    commands: rewrite(/^(PUBLISH \S+ announced:\d+)/, '$1-next'),
  },
};

/** Answers the matching commands without running them. */
function answer(pattern: RegExp, reply: Reply): CommandSet {
  return withRunner((received) => {
    const isMatch = pattern.test(received.args.join(' ')) && !received.session.transaction;
    return isMatch ? reply : runCommand(received);
  });
}

function rewrite(pattern: RegExp, replacement: string): CommandSet {
  return withRunner((received) => {
    const args = received.args as Buffer[];
    const text = args.join(' ');
    if (pattern.test(text)) {
      const words = text.replace(pattern, replacement).split(' ');
      args.splice(0, args.length, ...words.map((word) => Buffer.from(word)));
    }
    return runCommand(received);
  });
}

/** Changes the values of strings in all frames that a node sends. */
function garbleStrings(host: Host): Host {
  const open: Host['network']['open'] = async (...args) => {
    const endpoint = await host.network.open(...args);
    const send = endpoint.send.bind(endpoint);
    endpoint.send = (to, frame, ...rest) => {
      const text = Buffer.from(frame).toString('latin1').replaceAll('text-', 'TEXT-');
      send(to, Buffer.from(text, 'latin1'), ...rest);
    };
    return endpoint;
  };
  return { ...host, network: { open } };
}
