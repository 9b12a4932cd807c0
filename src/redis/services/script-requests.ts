// The calls between nodes that let a script which one node has received run on all nodes.

import type { ServerLink } from '../../cluster/node/server-link.ts';
import type { Store } from '../../cluster/node/store.ts';
import { BOOLEAN, EMPTY, LATIN1, repeated } from '../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../dynamo/protocol/calls/peer-call.ts';
import { BYTES, record } from '../../dynamo/protocol/field-codec.ts';
import { scriptOf } from '../commands/scripts/script-cache.ts';
import type { Scripts } from '../commands/scripts/scripts.ts';

/** Returns the script for each SHA-1, or no bytes if it is unknown or does not fit. */
export const FIND_SCRIPTS = new PeerCall('find-scripts', {
  request: repeated(LATIN1),
  response: repeated(BYTES),
});
export const FORGET_SCRIPTS = new PeerCall('forget-scripts', { request: EMPTY, response: EMPTY });
/** Returns whether a script was running. */
export const KILL_SCRIPTS = new PeerCall('kill-scripts', { request: EMPTY, response: BOOLEAN });
export const LOAD_SCRIPT = new PeerCall('load-script', { request: BYTES, response: EMPTY });
/** Like LOAD_SCRIPT, and counts the script towards the share of its user. */
export const LOAD_USER_SCRIPT = new PeerCall('load-user-script', {
  request: record<LoadedScript>({ text: BYTES, user: LATIN1 }),
  response: EMPTY,
});
const USER_SCRIPT_RELEASE = 8;

interface LoadedScript {
  readonly text: Buffer;
  readonly user: string;
}

/** A response must fit into a frame. It has one script of any size, or several up to this size. */
const RESPONSE_BYTES = 4 * 1024 * 1024;
const NO_SCRIPT = Buffer.alloc(0);

export function handleScriptCalls(servers: ServerLink, scripts: Scripts): void {
  servers.handle(FIND_SCRIPTS, (shas) => findScripts(scripts, shas));
  servers.handle(FORGET_SCRIPTS, () => scripts.forgetAll());
  servers.handle(KILL_SCRIPTS, () => scripts.slow.kill());
  servers.handle(LOAD_SCRIPT, (text) => keepLoaded(scripts, text));
  servers.handle(LOAD_USER_SCRIPT, ({ text, user }) => keepLoaded(scripts, text, user));
}

function findScripts(scripts: Scripts, shas: readonly string[]): Buffer[] {
  let foundBytes = 0;
  return shas.map((sha) => {
    const text = scripts.known.find(sha)?.text ?? NO_SCRIPT;
    if (foundBytes > 0 && foundBytes + text.length > RESPONSE_BYTES) return NO_SCRIPT;
    foundBytes += text.length;
    return text;
  });
}

/**
 * Fetches the scripts that this node does not know from other nodes, if any node has them.
 */
export async function learnScripts(
  scripts: Scripts,
  store: Store,
  shas: readonly string[],
): Promise<void> {
  const isUnknown = (sha: string) => scripts.known.find(sha) === undefined;
  const unknown = [...new Set(shas)].filter(isUnknown);
  if (unknown.length === 0) return;
  const responses = (await store.servers.broadcast(FIND_SCRIPTS.encode(unknown))) ?? [];
  for (const text of responses.flat()) {
    if (text.length > 0) keepLoaded(scripts, text);
  }
  // A response has a size limit, so it may have omitted some of the scripts.
  const left = unknown.filter(isUnknown);
  if (left.length < unknown.length) await learnScripts(scripts, store, left);
}

/** A script for which there is no room is cached like a script of EVAL, until it is evicted. */
function keepLoaded({ known }: Scripts, text: Buffer, user = ''): void {
  const script = scriptOf(Buffer.from(text), true);
  if (typeof script === 'string' || known.add({ ...script, user })) return;
  known.add({ ...script, isLoaded: false });
}

/** Sends a loaded script to the other live nodes, so that it outlives this node. */
export async function loadEverywhere({ servers }: Store, script: LoadedScript): Promise<void> {
  const hasUsers = servers.hasRelease(USER_SCRIPT_RELEASE);
  await servers.broadcast(
    hasUsers ? LOAD_USER_SCRIPT.encode(script) : LOAD_SCRIPT.encode(script.text),
  );
}

export async function forgetEverywhere(scripts: Scripts, store: Store): Promise<void> {
  scripts.forgetAll();
  await store.servers.broadcast(FORGET_SCRIPTS.encode(null));
}

/** Kills the running scripts on all nodes. Returns whether any script was running. */
export async function killEverywhere(scripts: Scripts, store: Store): Promise<boolean> {
  const wasHere = scripts.slow.kill();
  const others = (await store.servers.broadcast(KILL_SCRIPTS.encode(null))) ?? [];
  return wasHere || others.includes(true);
}
