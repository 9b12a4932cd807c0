// Connects the settings that the cluster keeps (services/settings/shared-settings.ts) to this
// process: their file, and Kvorum's own settings that must be equal on all nodes.

import { formatErrorWithFix, KvorumError } from '../base/errors.ts';
import type { NodeConfig } from '../config/node-config.ts';
import { SETTING_CHOICES } from '../config/node-setting.ts';
import { parseRange } from '../config/scaling-config.ts';
import type { Disk } from '../host/host.ts';
import type { Node } from '../node/node.ts';
import type { ProcessSetting, SharedSettings } from '../services/settings/shared-settings.ts';
import { readSettingsFile, SETTINGS_NAME, writeSettingsFile } from '../storage/open-engine.ts';

/** Applies the saved settings to an open node, and saves later changes. Rejects with CORRUPTION. */
export async function keepSettings(
  settings: SharedSettings,
  { config, disk, node }: { config: NodeConfig; disk: Disk; node: Node },
): Promise<void> {
  const saved = await readSettingsFile(disk, SETTINGS_NAME);
  const save = (content: Buffer) => writeSettingsFile(disk, SETTINGS_NAME, content);
  settings.open({ saved, save }, [gossipSetting(config, node), ...scaleSetting(config, node)]);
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

/** Only a node that is configured to scale has the setting. */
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
