import { deepEqual, equal, match, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import { hasCode } from '../../base/errors.ts';
import { type SettingName, settingsFromFlags } from './node-setting.ts';
import { parseScalingConfig } from './scaling-config.ts';

type Flags = Partial<Record<SettingName, string>>;

/** Parses the scaling configuration from flags, with an empty environment. */
function scaling(flags: Flags) {
  const camel = Object.entries(flags).map(([name, value]) => {
    return [name.replace(/-(.)/g, (_, letter: string) => letter.toUpperCase()), value];
  });
  return parseScalingConfig(settingsFromFlags(Object.fromEntries(camel)), {});
}

function assertRejected(flags: Flags, expected: RegExp): void {
  throws(
    () => scaling(flags),
    (error) => {
      ok(hasCode(error, 'BAD_OPTION'), String(error));
      match(`${error.message} (${error.fix})`, expected);
      return true;
    },
  );
}

test('autoscaling is enabled when a range is given', () => {
  equal(scaling({}), undefined);
  const defaults = { min: 3, max: 12, upAfterMs: 120_000, downAfterMs: 1_800_000 };
  const { rules, provider } = scaling({ scale: '3..12' }) ?? {};
  deepEqual({ ...rules }, { ...defaults, requestsMax: undefined });
  equal(provider, undefined);
  const times = { 'scale-up-after': '5s', 'scale-down-after': '10s', 'scale-requests': '500' };
  deepEqual(scaling({ scale: '3 .. 3', ...times })?.rules, {
    ...{ min: 3, max: 3, upAfterMs: 5_000, downAfterMs: 10_000, requestsMax: 500 },
  });
});

test('machines are started by one of three providers', () => {
  const title = (flags: Flags) => scaling({ scale: '3..12', ...flags })?.provider?.title;
  equal(title({ 'scale-command': '/opt/my tools/scale' }), 'command /opt/my tools/scale');
  equal(title({ 'scale-webhook': 'https://a.example/x?k=1' }), 'webhook https://a.example');
  equal(title({ 'scale-statefulset': 'shop/kvorum' }), 'StatefulSet shop/kvorum');
});

test('invalid or contradictory scaling settings are rejected', () => {
  for (const scale of ['3', '3-12', '12..3', '0..3', '3..5000', '3..x', '-1..3']) {
    assertRejected(
      { scale },
      /--scale is ".*", not a range.*Write the minimum and the maximum: 3\.\.12/,
    );
  }
  const scale = '3..12';
  assertRejected({ 'scale-command': 'x' }, /--scale-command needs "scale"/);
  assertRejected(
    { scale, 'scale-command': 'x', 'scale-statefulset': 'y' },
    /by --scale-command and by --scale-statefulset \(Keep one/,
  );
  assertRejected(
    { scale, 'scale-command': '/opt/scale --fast' },
    /with options \(Give only the path/,
  );
  assertRejected(
    { scale, 'scale-token-file': '/token' },
    /is for scale-webhook and scale-statefulset/,
  );
  assertRejected(
    { scale, 'scale-command': 'x', 'scale-ca-file': '/ca' },
    /--scale-ca-file is for scale-w/,
  );
  assertRejected({ scale, 'scale-statefulset': '../x' }, /is not the name of a StatefulSet/);
  assertRejected({ scale, 'scale-webhook': 'a.example' }, /is not a URL/);
  assertRejected({ scale, 'scale-webhook': 'https://a:b@a.example' }, /has a user or a password/);
  const plain = { 'scale-webhook': 'http://a.example', 'scale-token-file': '/token' };
  assertRejected({ scale, ...plain }, /unencrypted \(Use https/);
  assertRejected({ scale, 'scale-requests': 'many' }, /not a number above 0/);
  assertRejected({ scale, 'scale-up-after': '5' }, /is not a duration/);
});
