/** Tells a long-running process when the storage nodes' document has changed. A real read would make each node sync its disk. */
import { quorumOf } from '../../../engine/quorum/index.js';
import { parseDocument, type MembersDocument } from '../../../engine/register/index.js';
import { enoughAnswers } from '../../../base/time/waiting.js';
import { Cluster } from '../../records/cluster.js';
import { adoptDocument } from '../../records/members-document.js';
import { ASK_TIMEOUT_MS, NodeClients } from '../../connections/node-clients.js';
import { readDocument, withDocument } from '../../connections/document.js';

export class DocumentWatch {
  private nodes: NodeClients | null = null;
  /** The text that `work` has last dealt with. */
  private handled: string | null = null;

  constructor(
    private readonly home: string,
    private readonly clientId: string,
  ) {}

  /** Runs `work`, unless it has succeeded with the present document. Throws DOCUMENT_*, and what `work` throws. */
  async ifChanged(work: (document: MembersDocument | null) => Promise<void>): Promise<void> {
    const text = await this.agreedText();
    if (text !== null && text === this.handled) return;
    this.handled = null;
    let document = text ? parseDocument(text) : null;
    if (text === null)
      await withDocument(this.home, async (access) => void ({ document } = await readDocument(access)));
    else if (document)
      Cluster.use(this.home, ({ layout, manifest }) =>
        adoptDocument(layout, manifest.cluster.firstVolume, document!),
      );
    await work(document);
    this.handled = text;
  }

  /** Makes the next call run its work. */
  forget(): void {
    this.handled = null;
  }

  close(): void {
    this.nodes?.close();
  }

  /** Each finished change has reached one node of any majority. Null: the first such to answer differ, or too few do. */
  private async agreedText(): Promise<string | null> {
    const { volumeId, configuration } = Cluster.use(this.home, ({ manifest: { cluster } }) => ({
      volumeId: cluster.firstVolume.volumeId,
      configuration: cluster.firstVolume.configuration,
    }));
    const { voters, electQuorum } = quorumOf(configuration);
    const nodes = (this.nodes ??= new NodeClients(this.home, { clientId: this.clientId, volumeId }));
    const asked = voters.map(async (voter) => {
      const answer = await nodes.askById(voter, (client) => client.document(ASK_TIMEOUT_MS));
      if (answer?.value?.votes) return answer.value.accepted?.value.text ?? '';
      throw nodes.noNode(answer);
    });
    const texts = await enoughAnswers(asked, electQuorum, 0);
    return texts.length >= electQuorum && new Set(texts).size === 1 ? texts[0]! : null;
  }
}
