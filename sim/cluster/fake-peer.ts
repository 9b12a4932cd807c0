// A fake node that a test controls. It replaces a member that is down and sends arbitrary frames,
// such as corrupt frames or frames that the network has delayed for a long time.

import { ByteReader, ByteWriter } from '../../src/base/bytes.ts';
import type { Endpoint } from '../../src/base/host/host.ts';
import type { Address, ClusterId } from '../../src/base/ids.ts';
import { OWN_RELEASE } from '../../src/base/release.ts';
import type { Node } from '../../src/cluster/node/node.ts';
import { nodeNumberOf } from '../../src/cluster/topology/topology.ts';
import type { Reply } from '../../src/dynamo/protocol/messages/messages.ts';
import {
  clusterTagOf,
  type Message,
  readHeader,
  readMessage,
  writeHeader,
  writeMessage,
} from '../../src/dynamo/protocol/wire/wire.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimCluster } from './cluster.ts';

export class FakePeer {
  readonly number: number;
  /** The replies that the fake node has received. */
  readonly replies: Reply[] = [];
  readonly #cluster: SimCluster;
  readonly #opening: Promise<Endpoint>;

  /** Creates a fake peer that impersonates the member `name`, which must be down. */
  constructor(world: SimWorld, cluster: SimCluster, name: string) {
    this.number = nodeNumberOf(cluster.idOf(name));
    this.#cluster = cluster;
    const { network } = world.node(name).boot();
    const onFrame = (frame: Buffer) => this.#handleFrame(Buffer.from(frame));
    this.#opening = network.open(addressOf(name), { onFrame, onLost: () => undefined });
  }

  async send(name: string, message: Message, release = OWN_RELEASE): Promise<void> {
    const { clusterId, epoch } = (this.#cluster.node(name) as Node).cluster.status();
    const frame = new ByteWriter();
    const clusterTag = clusterTagOf(clusterId as ClusterId);
    writeHeader(frame, { clusterTag, sender: this.number, epoch, release });
    writeMessage(frame, message);
    (await this.#opening).send(addressOf(name), frame.view());
  }

  #handleFrame(frame: Buffer): void {
    const r = new ByteReader(frame);
    readHeader(r);
    while (r.left > 0) {
      const message = readMessage(r);
      if (message.kind === 'reply') this.replies.push(message.reply);
    }
  }
}

function addressOf(name: string): Address {
  return `${name}:9000` as Address;
}
