// Tests the wildcard for both address families.

import { deepEqual } from 'node:assert/strict';
import { test } from 'node:test';
import { joinAddress } from '../../base/ids.ts';
import { bindAddress } from './bind-address.ts';

test('only the IPv6 wildcard is replaced, and only on a machine without IPv6', () => {
  const bindAll = (hasIpv6: boolean) => {
    return ['[::]:7001', '[::1]:7001', '0.0.0.0:7001'].map((value) => {
      return bindAddress({ value, from: '--listen' }, () => hasIpv6);
    });
  };
  deepEqual(bindAll(true), ['[::]:7001', '[::1]:7001', '0.0.0.0:7001']);
  deepEqual(bindAll(false), ['0.0.0.0:7001', '[::1]:7001', '0.0.0.0:7001']);
});

test('an IPv4 client of an IPv6 socket has its IPv4 address', () => {
  deepEqual(
    ['::ffff:10.0.0.1', '::ffff:1:2', '10.0.0.1'].map((host) => joinAddress(host, 1)),
    ['10.0.0.1:1', '[::ffff:1:2]:1', '10.0.0.1:1'],
  );
});
