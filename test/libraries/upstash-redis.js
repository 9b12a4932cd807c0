// @upstash/redis: values, pipelines, transactions and channels over HTTP.

import { deepEqual, equal } from 'node:assert/strict';
import { once } from 'node:events';
import { Redis } from '@upstash/redis';
import { httpUrls } from './cluster.js';

const [one, two] = httpUrls.map((url) => new Redis({ url: `${url}/redis`, token: 'any' }));
await one.set('user:1', { name: 'Ann' }, { ex: 60 });
deepEqual(await two.get('user:1'), { name: 'Ann' });
deepEqual(await two.pipeline().set('count', 1).incr('count').get('none').exec(), ['OK', 2, null]);
deepEqual(await one.multi().set('{cart}1', 'milk').get('{cart}1').exec(), ['OK', 'milk']);
deepEqual(await one.eval("return {redis.call('SET', KEYS[1], 1), 2}", ['script'], []), ['OK', 2]);
await one.pipeline().zadd('z', { score: 1, member: 'a' }).lpush('l', 'a', 'b').exec();
await one.multi().hset('h', { a: 1 }).sadd('s', 'a').exec();
const reads = two.pipeline().zrange('z', 0, -1, { withScores: true }).lrange('l', 0, -1);
deepEqual(await reads.hgetall('h').smembers('s').exec(), [['a', 1], ['b', 'a'], { a: 1 }, ['a']]);
const news = one.subscribe('news');
const events = new EventTarget();
for (const type of ['subscribe', 'message', 'error']) {
  news.on(type, (detail) => events.dispatchEvent(new CustomEvent(type, { detail })));
}
await once(events, 'subscribe');
const heard = once(events, 'message');
equal(await two.publish('news', { rain: true }), 1);
deepEqual((await heard)[0].detail, { channel: 'news', message: { rain: true } });
await news.unsubscribe();
