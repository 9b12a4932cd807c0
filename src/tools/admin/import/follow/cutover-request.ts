// How `kvorum import --cutover` talks to the importer: through a hash in the cluster, so the two
// may run on different machines. The hash expires soon after the requesting command has ended.
//
//   request   the id of the request
//   ID        the importer's answer to that request: DONE, or the reason for a refusal

import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { badOption, KvorumError } from '../../../../base/errors.ts';
import { sendTransaction } from '../../../client/cluster-executor.ts';
import type { RespValue } from '../../../client/reply-parser.ts';
import type { RespConnection } from '../../../client/resp-connection.ts';
import type { ImportTarget } from '../target/import-target.ts';
import { CUTOVER_KEY, type FencedTarget, parseHash, readFence } from './fenced-target.ts';
import type { Words } from './translate-command.ts';

export const DONE = 'done';
const POLL_MS = 50;
const REQUEST_TTL_MS = 3_000;
const ANSWER_TTL_MS = 60_000;

interface CutoverOptions {
  readonly home: string;
  readonly sourceName: string;
  /** How long the importer may show no sign of life. */
  readonly timeoutMs: number;
}

/** Resolves when the importer has applied everything and has ended. */
export async function requestCutover(target: ImportTarget, options: CutoverOptions): Promise<void> {
  const { home, sourceName } = options;
  await target.open(home);
  const { source } = await readFence(target, home);
  if (source !== sourceName) {
    const other = source === undefined ? '' : `, which is a copy of ${source}`;
    const fix = 'Give the source and the keyspace of the running kvorum import --follow.';
    throw badOption(`no import is following ${sourceName} into keyspace ${home}${other}`, fix);
  }
  const answer = await waitForAnswer(target, options);
  await target.send(home, { key: CUTOVER_KEY, words: ['DEL', CUTOVER_KEY], isRead: true });
  if (answer === DONE) return;
  const fix = 'Do not switch yet. The import keeps following; remove the cause and try again.';
  throw badOption(`the cutover was refused, because ${answer}`, fix);
}

async function waitForAnswer(target: ImportTarget, { home, timeoutMs }: CutoverOptions) {
  const id = randomUUID();
  const exchange = (connection: RespConnection) => {
    return sendTransaction(connection, [
      ['HSET', CUTOVER_KEY, 'request', id],
      ['PEXPIRE', CUTOVER_KEY, REQUEST_TTL_MS],
      ['HGET', CUTOVER_KEY, id],
    ]);
  };
  const request = { key: CUTOVER_KEY, words: ['EXEC'], isRead: true, exchange };
  let lastCommit: string | undefined;
  for (let endMs = performance.now() + timeoutMs; performance.now() < endMs;) {
    const answer = ((await target.send(home, request)) as RespValue[]).at(-1);
    if (Buffer.isBuffer(answer)) return String(answer);
    const { commit } = await readFence(target, home);
    if (commit !== lastCommit) endMs = performance.now() + timeoutMs;
    lastCommit = commit;
    await sleep(POLL_MS);
  }
  throw new KvorumError(
    'NO_ANSWER',
    `the importer has shown no sign of life for ${timeoutMs} ms`,
    'Do not switch yet. See the output of kvorum import --follow, and start it if it has failed.',
  );
}

/** Returns the id of the request that waits for an answer, if there is one. */
export async function findRequest(target: FencedTarget, home: string): Promise<string | undefined> {
  const fields = parseHash(await target.read(home, ['HGETALL', CUTOVER_KEY]));
  const { request } = fields;
  return request !== undefined && fields[request] === undefined ? request : undefined;
}

export function answerCommands(request: string, answer: string): Words[] {
  return [
    ['HSET', CUTOVER_KEY, request, answer],
    ['PEXPIRE', CUTOVER_KEY, ANSWER_TTL_MS],
  ];
}
