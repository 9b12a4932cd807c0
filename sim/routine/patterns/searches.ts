// A document is written, changed and deleted. After each write, a query through any node sees it.

import { ReplyError } from '../../cluster/redis-client.ts';
import { UnknownOutcome } from '../clients.ts';
import { expectEvents, expectReply, type Round } from './pattern.ts';

const CREATE = 'FT.CREATE rounds PREFIX 1 search: SCHEMA round NUMERIC state TAG'.split(' ');

export async function playSearch(round: Round): Promise<void> {
  const { clients, id: key, world } = round;
  const number = key.split(':')[1] as string;
  const find = (state: string) => {
    const query = `@round:[${number} ${number}] @state:{${state}}`;
    return clients.send('FT.SEARCH', 'rounds', query, 'RETURN', 1, 'state');
  };
  await createIndex(round);
  const fromMs = world.nowMs;
  await clients.send('HSET', key, 'round', number, 'state', 'open');
  expectReply(round, await find('open'), [1, key, ['state', 'open']]);
  await clients.send('HSET', key, 'state', 'closed');
  expectReply(round, await find('closed'), [1, key, ['state', 'closed']]);
  await clients.send('DEL', key);
  expectReply(round, await find('closed'), [0]);
  expectEvents(round, { name: key, fromMs, texts: ['hset', 'hset', 'del'] });
}

/** Like a library, it accepts that the index exists. */
async function createIndex({ clients, findings, random }: Round): Promise<void> {
  if ([await clients.send('FT._LIST')].flat().includes('rounds')) return;
  if (clients.nodes.length === 0) throw new UnknownOutcome();
  const client = clients.connect(random.pick(clients.nodes), 'the creation of an index');
  const reply = await client.send(...CREATE);
  client.onClose = () => undefined;
  client.close();
  if (!(reply instanceof ReplyError) || reply.text === 'Index already exists') return;
  if (!clients.isWithdrawn(client.node)) {
    findings.add('error reply', `FT.CREATE on ${client.node}: ${reply.text}`);
  }
  throw new UnknownOutcome();
}
