// Chooses the node to which a command talks, if KVORUM_ADDRESSES lists several. The nodes are asked
// only whether they are ready, so the command itself reaches one node, and no change runs twice.

import { setTimeout as sleep } from 'node:timers/promises';
import { badOption, hasCode } from '../../base/errors.ts';
import { type Address, asAddress } from '../../base/ids.ts';
import { addressOf, protocolOf, withProtocol } from './node-urls.ts';

/** A frozen or unreachable node reports no error, so the next node is asked after this time. */
const HEAD_START_MS = 1_000;

/** Resolves with whether a node is ready. The signal ends a request that has become needless. */
export type AskReadiness = (url: URL, signal: AbortSignal) => Promise<boolean>;

/**
 * Returns `url`, followed by the same URL with each other address of `list`. A list without the
 * address of `url` is ignored, because it is left over from another cluster. Throws BAD_OPTION.
 */
export function listNodeUrls(url: string, list: string | undefined): string[] {
  const parsed = url.includes('://') ? URL.parse(url) : null;
  if (list === undefined || parsed === null) return [url];
  const addresses = list.split(/[\s,]+/).flatMap((text) => (text ? parseAddress(text) : []));
  const own = addressOf(new URL(`${parsed.protocol}//${parsed.host}`));
  if (!addresses.includes(own)) return [url];
  const others = [...new Set(addresses)].filter((address) => address !== own);
  return [url, ...others.map((address) => withProtocol(parsed, protocolOf(parsed), address).href)];
}

export function isNodeFailure(error: unknown): boolean {
  return hasCode(error, 'UNREACHABLE') || hasCode(error, 'NO_ANSWER');
}

function parseAddress(text: string): Address {
  try {
    if (URL.canParse(`redis://${text}`) && !/[@/]/.test(text)) return asAddress(text);
  } catch {
    // The message below names the variable.
  }
  const fix = 'Write the addresses with commas, such as 10.0.0.1:7001,10.0.0.2:7001.';
  throw badOption('KVORUM_ADDRESSES has an entry that is not HOST:PORT', fix);
}

/**
 * Resolves with the first node that is ready, or else with the first that has answered at all.
 * Resolves with undefined if no node answers.
 */
export async function chooseNode(
  urls: readonly string[],
  ask: AskReadiness,
): Promise<string | undefined> {
  const chosen = Promise.withResolvers<string | undefined>();
  const ending = new AbortController();
  const { signal } = ending;
  const answered = new Set<string>();
  const choose = (url: string | undefined) => {
    chosen.resolve(url);
    ending.abort();
  };
  const askNode = async (url: string) => {
    try {
      if (await ask(new URL(url), signal)) choose(url);
      else answered.add(url);
    } catch (error) {
      // Any other node would refuse the login or the options too.
      if (!isNodeFailure(error)) choose(url);
    }
  };
  const attempts: Promise<void>[] = [];
  for (const url of urls) {
    if (signal.aborted) break;
    const attempt = askNode(url);
    attempts.push(attempt);
    await Promise.race([attempt, sleep(HEAD_START_MS, 0, { signal }).catch(() => undefined)]);
  }
  await Promise.race([chosen.promise, Promise.all(attempts)]);
  choose(urls.find((url) => answered.has(url)));
  return await chosen.promise;
}
