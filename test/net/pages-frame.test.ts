// Pages that bypass ws arrive whole and in order beside its messages, however little the kernel takes at once.
import assert from 'node:assert/strict';
import { CertificateAuthority } from '../../src/cluster/tls/certificates.js';
import { lsn } from '../../src/engine/lsn.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import * as m from '../../src/net/messages.js';
import { TlsCredentials } from '../../src/net/security/tls.js';
import { FrameServers } from './frame-server.js';
import { useDirectory } from '../helpers/fixture.js';

/** Both forms of the header, and more than a socket's buffers hold. */
const COUNTS = [1, 7, 8, 128, m.PAGES_MAX, 1, 300, 2];

describe('net: frames of pages', () => {
  const temp = useDirectory('for each test');
  const servers = new FrameServers();
  afterEach(() => servers.close());

  async function check(node: TlsCredentials | null, compute: TlsCredentials | null): Promise<void> {
    const { port, sessions } = await servers.serve({ tls: node });
    const client = await servers.connect(port, { tls: compute });
    const { connection } = sessions[0]!;
    const buffer = Buffer.alloc(m.PAGES_MAX * BLCKSZ);
    let mostUnsent = 0;
    connection.on('frame', (frame) => {
      if (!m.isFrameOf(frame, m.GetPages)) return;
      const pages = buffer.subarray(0, frame.body.count * BLCKSZ);
      connection.sendPages(pages.fill(`run ${frame.body.blkno};`), frame.requestId);
      pages.fill(0);
      mostUnsent = Math.max(mostUnsent, connection.bufferedAmount);
    });
    const fork = { spcOid: 1, dbOid: 2, relNumber: 3, fork: 0, lsn: lsn(4) };
    await Promise.all(
      COUNTS.map(async (count, blkno) => {
        const [pages, status] = await Promise.all([
          client.getPages({ ...fork, blkno, count }),
          client.status(),
        ]);
        assert.ok(pages.equals(Buffer.alloc(count * BLCKSZ, `run ${blkno};`)), `run ${blkno}`);
        assert.deepEqual(status, { id: '1' });
      }),
    );
    assert.ok(mostUnsent > 0, 'the kernel did not take everything at once');
  }

  it('arrive as they were when they were sent', () => check(null, null));

  it('do so with TLS', async () => {
    const ca = await CertificateAuthority.create(temp.path('ca'), 'vol');
    await check(
      TlsCredentials.load(await ca.issue('node:1', ['127.0.0.1'])),
      TlsCredentials.load(await ca.issue('compute:primary', [])),
    );
  });
});
