// The daemon's own sessions with its PostgreSQL: a stop ends them in whatever state they are.
import { strict as assert } from 'node:assert';
import { once } from 'node:events';
import { createServer, type Server, type Socket } from 'node:net';
import { pino } from 'pino';
import { VolumeSessions } from '../../src/compute/postgres/sessions.js';
import { useDirectory } from '../helpers/fixture.js';

describe('sessions for the volume', () => {
  const temp = useDirectory('for each test');
  let server: Server;
  let sessions: VolumeSessions;

  beforeEach(async () => {
    server = createServer().listen(temp.path('.s.PGSQL.5432'));
    await once(server, 'listening');
    sessions = new VolumeSessions({
      socketDir: temp.dir,
      port: 5432,
      superuser: 'postgres',
      log: pino({ level: 'silent' }),
    });
  });
  afterEach(() => {
    server.close();
  });

  it('are ended while they wait for a server that is silent', async () => {
    const running = assert.rejects(sessions.run('checkpoint'), { code: 'COMPUTE_STOPPED' });
    const [socket] = (await once(server, 'connection')) as [Socket];
    await once(socket, 'data');
    await sessions.close();
    await running;
    await assert.rejects(sessions.run('checkpoint'), { code: 'COMPUTE_STOPPED' });
  });

  it('are ended before they have sent a byte', async () => {
    const running = assert.rejects(sessions.run('checkpoint'), { code: 'COMPUTE_STOPPED' });
    await sessions.close();
    await running;
  });
});
