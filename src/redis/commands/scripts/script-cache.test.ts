import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import { type Script, ScriptCache, scriptOf } from './script-cache.ts';

function scriptNamed(name: string, bytes: number, isLoaded: boolean): Script {
  return scriptOf(Buffer.from(`-- ${name}`.padEnd(bytes)), isLoaded) as Script;
}

test('scripts that came with EVAL evict each other, but never a loaded script', () => {
  const cache = new ScriptCache();
  const loaded = scriptNamed('loaded', 1_000_000, true);
  const large = Array.from({ length: 30 }, (_, n) => scriptNamed(`large ${n}`, 1_000_000, false));
  const small = Array.from({ length: 600 }, (_, n) => scriptNamed(`small ${n}`, 20, false));
  const kept = (scripts: readonly Script[]) => scripts.filter(({ sha }) => cache.find(sha)).length;
  for (const script of [loaded, ...large]) equal(cache.add(script), true);
  deepEqual([kept([loaded]), kept(large)], [1, 16]);
  for (const script of small) equal(cache.add(script), true);
  deepEqual([kept([loaded]), kept(large), kept(small)], [1, 0, 500]);
  for (const script of large) cache.add(script);
  equal(kept(large), 16);
});

test('a text of the same length as a cached script has its own SHA-1', () => {
  const cache = new ScriptCache();
  const [cached, other] = [scriptNamed('a', 20, false), scriptNamed('b', 20, false)];
  cache.add(cached);
  deepEqual([cache.shaOf(cached.text), cache.shaOf(other.text)], [cached.sha, other.sha]);
});
