/** What `aurora lab run --hosts` sends to a host, without the hosts. It takes the last build. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import path from 'node:path';
import { unpack } from '../../lab/hosts/archive.js';
import { Shipment } from '../../lab/hosts/shipment.js';
import { useDirectory } from '../helpers/fixture.js';

describe('the files that a host gets', function () {
  this.timeout(300_000);
  const temp = useDirectory('for each test');

  it('run the command and SQLite where no package is installed', async () => {
    const shipment = new Shipment();
    await shipment.addOwnPackage();
    await unpack(temp.path('files'), (await shipment.take())!.archive);
    const cwd = path.join(temp.path('files'), shipment.root);
    const node = (...args: string[]): string =>
      execFileSync(process.execPath, args, { cwd, encoding: 'utf8' });
    assert.match(node('bin/run.js', '--version'), /^openaurora\//);
    const query =
      "require('./dist/src/base/sqlite.js').openSqlite(':memory:').prepare('select 7').pluck().get()";
    assert.equal(node('--print', `String(${query})`), '7\n');
  });
});
