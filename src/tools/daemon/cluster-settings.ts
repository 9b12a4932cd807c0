// Kvorum's own settings that must be equal on all nodes. The cluster keeps them together with the
// parameters of Redis (services/settings/shared-settings.ts).

import { formatErrorWithFix, KvorumError } from '../../base/errors.ts';
import type { Node } from '../../cluster/node/node.ts';
import type { ProcessSetting } from '../../redis/services/settings/shared-settings.ts';
import type { NodeConfig } from '../config/node-config.ts';
import { SETTING_CHOICES } from '../config/node-setting.ts';
import { parseRange } from '../config/scaling-config.ts';

export function listProcessSettings(config: NodeConfig, node: Node): ProcessSetting[] {
  return [gossipSetting(config, node), ...scaleSetting(config, node)];
}

function gossipSetting({ gossip }: NodeConfig, node: Node): ProcessSetting {
  const names = SETTING_CHOICES.gossip;
  const find = (text: string) => names.find((name) => name === text.toLowerCase());
  const fault = `argument(s) must be one of the following: ${names.join(', ')}`;
  return {
    name: 'gossip',
    description: `network type between the nodes: ${names.join(', ')}`,
    initial: gossip,
    parse: (text) => find(text) ?? { fault },
    apply: (value) => node.setGossipPreset(find(value) ?? gossip),
  };
}

/** Returns the setting `scale` for CONFIG SET, or nothing if the node has no autoscaling. */
function scaleSetting({ scaling }: NodeConfig, node: Node): ProcessSetting[] {
  if (scaling === undefined) return [];
  const rangeOf = (value: string) => parseRange({ value, from: 'scale' });
  const format = ({ min, max }: { min: number; max: number }) => `${min}..${max}`;
  const parse = (text: string) => {
    try {
      return format(rangeOf(text));
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      return { fault: formatErrorWithFix(error) };
    }
  };
  const description = 'the range of nodes within which the cluster scales';
  const apply = (value: string) => node.setScaleRange(rangeOf(value));
  return [{ name: 'scale', description, initial: format(scaling.rules), parse, apply }];
}
