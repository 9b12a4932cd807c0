import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { run } from '../../../../test/support/server/test-lua.ts';

const SAMPLES = [
  'local a, b = 1, 0x1f; for i = a, b, 2.5e0 do if i % 2 == 0 then a = a .. "x\\65" end end',
  'local t = {1, [2] = [==[x]==], y = {...}} function t.y:f(...) return #t, -1 end t.y:f "s"',
  '--[[ comment ]] repeat local n = not nil until n while 1 < 2 and true do break end -- end',
  "for k, v in pairs{('a'):rep(2)} do local function f() return k ^ v end pcall(f) end",
];
const TOKENS = [...new Set(SAMPLES.join(' ').split(/\s+|(?=[(){},])|(?<=[(){},])/))];

class Stop extends Error {}

/** Any text either runs or gives a Lua error. No other exception may leave the engine. */
function check(source: string): void {
  const onWork = () => {
    if (--budget < 0) throw new Stop();
  };
  let budget = 20;
  try {
    run(source, { onWork });
  } catch (thrown) {
    if (!(thrown instanceof Stop)) throw thrown;
  }
}

it('the samples are valid', () => {
  for (const sample of SAMPLES) assert.equal(run(sample), undefined);
});

it('damaged source text never crashes the engine', async () => {
  const sources = mutants(SAMPLES.map((sample) => Buffer.from(sample)));
  await fc.assert(
    fc.property(sources, (bytes) => check(bytes.toString('latin1'))),
    casesOf(1_500),
  );
});

it('random token sequences never crash the engine', async () => {
  const sequences = fc.array(fc.constantFrom(...TOKENS), { maxLength: 12 });
  await fc.assert(
    fc.property(sequences, (tokens) => check(tokens.join(' '))),
    casesOf(1_000),
  );
});
