import { equal, match } from 'node:assert/strict';
import { test } from 'node:test';
import { KvorumError } from '../base/errors.ts';
import { explainDerivedUrl, httpUrl, redisUrl } from './node-urls.ts';

test('one variable is enough for both kinds of commands', () => {
  const cases = [
    ['redis://10.0.0.1:7002', 'http://10.0.0.1:8002'],
    ['rediss://ann:p%40ss@n1.example.org:7001', 'https://ann:p%40ss@n1.example.org:8001'],
    ['redis://[::1]:7003', 'http://[::1]:8003'],
  ] as const;
  for (const [redis, http] of cases) {
    equal(httpUrl({ KVORUM_URL: redis }), http);
    equal(redisUrl({ KVORUM_HTTP_URL: http }), redis);
    const both = { KVORUM_URL: redis, KVORUM_HTTP_URL: 'http://other:1' };
    equal(httpUrl(both), 'http://other:1');
    equal(redisUrl(both), redis);
  }
  equal(httpUrl({ KVORUM_URL: '10.0.0.1:7001' }), 'http://10.0.0.1:8001');
  equal(httpUrl({ KVORUM_URL: 'redis://10.0.0.1:7001/carts' }), 'http://10.0.0.1:8001');
});

test('a URL without a port is left to the command; without a variable there is a default', () => {
  equal(redisUrl({ KVORUM_HTTP_URL: 'https://kv.example.org' }), 'https://kv.example.org');
  equal(httpUrl({ KVORUM_URL: 'redis://kv' }), 'redis://kv');
  equal(httpUrl({}), 'http://127.0.0.1:8001');
  equal(redisUrl({}), 'redis://127.0.0.1:7001');
});

test('the error for an unreachable derived port says where the port came from', () => {
  const error = new KvorumError('UNREACHABLE', 'nobody there', 'Start it.');
  const fixOf = (url: string, environment: Parameters<typeof redisUrl>[0]) => {
    return (explainDerivedUrl(error, url, environment) as KvorumError).fix;
  };
  const http = { KVORUM_HTTP_URL: 'http://kv:8080' };
  match(fixOf('redis://kv:7080', http), /in KVORUM_HTTP_URL: .*set KVORUM_URL too/);
  match(fixOf('http://kv:8001', { KVORUM_URL: 'kv:7001' }), /set KVORUM_HTTP_URL too/);
  equal(fixOf('http://kv:8080', http), 'Start it.');
  equal(fixOf('redis://other:1', http), 'Start it.');
  equal(fixOf('redis://127.0.0.1:7001', {}), 'Start it.');
});
