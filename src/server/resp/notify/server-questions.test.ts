import assert from 'node:assert/strict';
import { it } from 'node:test';
import fc from 'fast-check';
import { answerOf, mutants } from '../../../base/test-fuzz.ts';
import { casesOf } from '../../../base/test-repeats.ts';
import type { Reply } from '../protocol/reply.ts';
import { Channels, type Listener, type Scope } from './channels.ts';
import {
  type Asked,
  allNames,
  answerQuestion,
  encodeQuestion,
  type Question,
  sumOf,
} from './server-questions.ts';

const [news, other] = [Buffer.from('news'), Buffer.from([255, 0])];

class Ear implements Listener {
  listening: Listener['listening'];
  readonly heard: (readonly Reply[])[] = [];

  push(message: readonly Reply[]): void {
    this.heard.push(message);
  }
}

function listening(...topics: readonly (readonly [Scope, Buffer])[]): [Asked, Ear] {
  const channels = new Channels();
  const ear = new Ear();
  for (const [scope, name] of topics) channels.join(ear, scope, name);
  const news = { answer: () => Buffer.alloc(0) };
  return [{ channels, settings: { set: () => undefined }, tracking: { news } }, ear];
}

const QUESTIONS: readonly Question[] = [
  { kind: 'publish', scope: 'channels', channel: news, message: other },
  { kind: 'publish', scope: 'shardChannels', channel: other, message: news },
  { kind: 'count', scope: 'channels', names: [other, news] },
  { kind: 'names', scope: 'patterns' },
  { kind: 'events', said: [{ channel: news, message: other }] },
  { kind: 'notify', classes: 'KEA' },
];

it('a message is delivered for each channel and pattern that it matches', () => {
  const [asked, ear] = listening(['channels', news], ['patterns', Buffer.from('n*')]);
  const answer = answerQuestion(asked, encodeQuestion(QUESTIONS[0] as Question));
  assert.deepEqual(sumOf([5], [answer]), [7]);
  assert.deepEqual(ear.heard, [
    ['message', news, other],
    ['pmessage', Buffer.from('n*'), news, other],
  ]);
  asked.channels.leaveAll(ear);
  assert.equal(asked.channels.publish('channels', news, other), 0);
});

it('counts are added up, and names are collected', () => {
  const [asked] = listening(['channels', news], ['patterns', other]);
  const ask = (place: number) =>
    answerQuestion(asked, encodeQuestion(QUESTIONS[place] as Question));
  assert.deepEqual(sumOf([1, 1], [ask(2), ask(2)]), [1, 3]);
  assert.deepEqual([...allNames(['news'], [ask(3), ask(3)])], [news, other, other]);
});

it('events are delivered, and the event classes are shared between nodes', () => {
  const [asked, ear] = listening(['channels', news]);
  const changed: string[] = [];
  const settings = { set: (...words: string[]) => changed.push(...words) };
  for (const place of [4, 5]) {
    answerQuestion({ ...asked, settings }, encodeQuestion(QUESTIONS[place] as Question));
  }
  assert.deepEqual(ear.heard, [['message', news, other]]);
  assert.deepEqual(changed, ['notify-keyspace-events', 'AKE']);
});

it('a malformed request is rejected', () => {
  const samples = QUESTIONS.map((question) => Buffer.from(encodeQuestion(question)));
  const property = fc.property(mutants(samples), (question) => {
    const [asked] = listening(['channels', news]);
    answerOf(() => answerQuestion(asked, question), ['BAD_BYTES']);
  });
  fc.assert(property, casesOf(1_000));
});
