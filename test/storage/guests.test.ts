/** An invitation that several storage nodes hold is given to one host, whichever of them are away meanwhile. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import https from 'node:https';
import type { AddressInfo } from 'node:net';
import { fetchInvitation } from '../../src/cluster/hosts/join/fetch-invitation.js';
import { newToken } from '../../src/cluster/hosts/join/token.js';
import { CertificateAuthority } from '../../src/cluster/tls/certificates.js';
import { serveGuest } from '../../src/storage/node/guests.js';
import { HOLDERS_SUFFIX, holdersText, Invitations, type Holder } from '../../src/storage/node/invitations.js';
import { useDirectory } from '../helpers/fixture.js';

interface Node extends Holder {
  invitations: Invitations;
  isAway: boolean;
}

describe('an invitation on several storage nodes', function () {
  this.timeout(60_000);
  const sealed = Buffer.from('sealed for the holder of the token');
  const servers: https.Server[] = [];
  const nodes: Node[] = [];
  const temp = useDirectory();

  /** Returns a function that uses the token at some of the nodes, and says whether it has worked. */
  function offerTo(holders: readonly Node[]): (...asked: Node[]) => Promise<boolean> {
    const token = newToken();
    for (const { invitations } of holders) {
      invitations.offer(token.id + HOLDERS_SUFFIX, 60_000, holdersText(holders));
      invitations.offer(token.id, 60_000, sealed);
    }
    return (...asked) =>
      fetchInvitation({ ...token, nodes: asked }).then(
        (fetched) => fetched.sealed.equals(sealed),
        (err: { code: string }) => (assert.equal(err.code, 'USAGE_TOKEN'), false),
      );
  }

  before(async () => {
    await (await CertificateAuthority.create(temp.dir, 'volume')).issue('tool', []);
    const pem = readFileSync(temp.path('tool.pem'));
    for (const id of ['1', '2', '3']) {
      const server = https.createServer({ cert: pem, key: pem }, (request, response) => {
        if (node.isAway) request.destroy();
        else void serveGuest(request, response, node.invitations, id);
      });
      await once(server.listen(0, '127.0.0.1'), 'listening');
      const { port } = server.address() as AddressInfo;
      const node = { id, host: '127.0.0.1', port, invitations: new Invitations(), isAway: false };
      servers.push(server);
      nodes.push(node);
    }
  });

  after(() => {
    for (const server of servers) server.close().closeAllConnections();
  });

  it('works while one is away, and not again at that one, even with the others gone', async () => {
    for (const away of nodes) {
      const use = offerTo(nodes);
      away.isAway = true;
      assert.equal(await use(...nodes), true);
      for (const node of nodes) node.isAway = node !== away;
      assert.equal(await use(away), false);
      for (const node of nodes) node.isAway = false;
    }
  });

  it('works for at most one of several hosts that ask different nodes at once', async () => {
    for (const holders of [nodes, nodes.slice(0, 2)]) {
      const use = offerTo(holders);
      const results = await Promise.all(holders.map((node) => use(node)));
      assert.ok(results.filter(Boolean).length <= 1);
    }
  });

  it('outlives the restart of one of three, and of the second of two', async () => {
    for (const [holders, restarted] of [
      [nodes, 0],
      [nodes.slice(0, 2), 1],
    ] as const) {
      const use = offerTo(holders);
      holders[restarted]!.invitations = new Invitations();
      assert.equal(await use(...holders), true);
    }
  });
});
