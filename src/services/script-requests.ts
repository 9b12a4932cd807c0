// The requests about scripts that the Redis servers of the nodes send each other, in addition to
// those about channels (services/pubsub/server-requests.ts). They let a script that one node has
// received run on all nodes.
//
//   u8 kind
//   16 find   bytes SHA-1*   → for each: bytes script; empty if it is unknown
//   17 forget                → nothing
//   18 kill                  → u8: whether a script was running
//   20 load   bytes script   → nothing

import { ByteReader, ByteWriter } from '../base/bytes.ts';
import { scriptOf } from '../commands/scripts/script-cache.ts';
import type { Scripts } from '../commands/scripts/scripts.ts';
import type { Store } from '../node/store.ts';

const FIND = 16;
const FORGET = 17;
const KILL = 18;
const LOAD = 20;
/** A response must fit into a frame. It has one script of any size, or several up to this size. */
const RESPONSE_BYTES = 4 * 1024 * 1024;
const EMPTY_RESPONSE = Buffer.alloc(0);

/** Returns the response to a request about scripts; undefined for any other request. */
export function handleScriptRequest(scripts: Scripts, request: Buffer): Buffer | undefined {
  const r = new ByteReader(request);
  const w = new ByteWriter();
  const kind = r.u8();
  if (kind === FIND) {
    let foundBytes = 0;
    while (r.left > 0) {
      const text = scripts.known.find(r.bytes().toString('latin1'))?.text ?? EMPTY_RESPONSE;
      const fits = foundBytes === 0 || foundBytes + text.length <= RESPONSE_BYTES;
      w.bytes(fits ? text : EMPTY_RESPONSE);
      if (fits) foundBytes += text.length;
    }
  } else if (kind === FORGET) scripts.forgetAll();
  else if (kind === KILL) w.u8(scripts.slow.kill() ? 1 : 0);
  else if (kind === LOAD) keepLoaded(scripts, r.bytes());
  else return undefined;
  return w.view();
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
  const w = new ByteWriter();
  w.u8(FIND);
  for (const sha of unknown) w.bytes(Buffer.from(sha, 'latin1'));
  for (const response of (await store.servers.broadcast(w.view())) ?? []) {
    const r = new ByteReader(response);
    while (r.left > 0) {
      const text = r.bytes();
      if (text.length > 0) keepLoaded(scripts, text);
    }
  }
  // A response has a size limit, so it may have omitted some of the scripts.
  const left = unknown.filter(isUnknown);
  if (left.length < unknown.length) await learnScripts(scripts, store, left);
}

function keepLoaded(scripts: Scripts, text: Buffer): void {
  const script = scriptOf(Buffer.from(text), true);
  if (typeof script !== 'string') scripts.known.add(script);
}

/** Sends a loaded script to the other live nodes, so that it outlives this node. */
export async function loadEverywhere(store: Store, text: Buffer): Promise<void> {
  const w = new ByteWriter();
  w.u8(LOAD);
  w.bytes(text);
  await store.servers.broadcast(w.view());
}

export async function forgetEverywhere(scripts: Scripts, store: Store): Promise<void> {
  scripts.forgetAll();
  await store.servers.broadcast(Buffer.from([FORGET]));
}

/** Kills the running scripts on all nodes. Returns whether any script was running. */
export async function killEverywhere(scripts: Scripts, store: Store): Promise<boolean> {
  const wasHere = scripts.slow.kill();
  const others = (await store.servers.broadcast(Buffer.from([KILL]))) ?? [];
  return wasHere || others.some((response) => response[0] === 1);
}
