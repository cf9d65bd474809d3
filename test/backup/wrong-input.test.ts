/** Invalid input to the backup commands yields one clear line and a hint. */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { aurora } from '../commands/cli.js';
import { useDirectory } from '../helpers/fixture.js';

describe('invalid input to the backup commands', function () {
  this.timeout(120_000);
  const directory = useDirectory();

  const cases: [args: string[], says: RegExp][] = [
    [['restore', 's3://x'], /invalid backup URL "s3:\/\/x": a bucket has 3 to 63 letters[^]*hint: Write s3:/],
    [['restore', 'file:///nonesuch', '--target', 'latest'], /there are no backups in file:[^]*hint: /],
    [['restore', 'file:///nonesuch', '--target-time', 'soon'], /"soon" is neither a time nor an LSN/],
    [['restore', 'file:///nonesuch', '--target-time', '2999-01-01'], /"2999-01-01" is in the future/],
    [['restore', 'file:///nonesuch', '--target-lsn', 'x'], /invalid WAL location: "x"/],
    [['backup', 'configure', '--retention', '5'], /option --retention: invalid retention "5"/],
    [['backup', 'configure', '--max-lag', '1MB'], /option --max-lag: invalid size "1MB": use 64MB or more/],
    [['backup', 'configure', '--base-every', '1MB'], /invalid size "1MB": use 64MB or more, auto or never/],
    [['backup', 'verify', 'file:///nonesuch'], /there are no backups in/],
  ];
  for (const [args, says] of cases)
    it(args.join(' '), async () => {
      const root = directory.path('new');
      const { status, stderr } = await aurora([...args, '-D', root]);
      assert.equal(status, 1, stderr);
      assert.match(stderr, says);
      assert.equal(existsSync(root), false);
    });
});
