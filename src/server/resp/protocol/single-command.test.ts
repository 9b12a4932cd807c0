import { deepEqual, equal } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { mutants } from '../../../../test/support/inputs/test-fuzz.ts';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { RespParser } from './resp-parser.ts';
import { isSingleCommand } from './single-command.ts';

const LIMITS = { argumentsMax: 8, bulkBytesMax: 100, inlineBytesMax: 64, commandBytesMax: 150 };
const GET = '*2\r\n$3\r\nGET\r\n$1\r\nk\r\n';
const SET = `*3\r\n$3\r\nSET\r\n$0\r\n\r\n$${GET.length}\r\n${GET}\r\n`;

test('only one complete array of bulk strings is a single command', () => {
  for (const text of [GET, SET]) equal(isSingleCommand(Buffer.from(text)), true, text);
  const others = ['', 'GET k\r\n', GET + GET, `${GET}GET k\r\n`, `${GET}*`, `*0\r\n${GET}`];
  for (const text of [...others, GET.slice(0, -1), `*${'9'.repeat(400)}\r\n`])
    equal(isSingleCommand(Buffer.from(text)), false, text);
});

test('the parser finds no second command in what passes as a single command', async () => {
  const samples = [GET, SET, GET + GET, `${GET}PING\r\n`].map((text) => Buffer.from(text));
  const check = (bytes: Buffer) => {
    if (!isSingleCommand(bytes)) return;
    const parser = new RespParser(LIMITS);
    parser.push(bytes);
    parser.next();
    deepEqual(parser.next(), undefined);
  };
  await fc.assert(fc.property(mutants(samples), check), casesOf(2_000));
});
