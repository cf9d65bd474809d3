/** The file of `aurora lab run --hosts` is understood, or refused with the reason. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { readHostsFile, type HostsFile } from '../../lab/hosts/hosts-file.js';
import { useDirectory } from '../helpers/fixture.js';

describe('the file with the hosts of an experiment', () => {
  const ROLES = { compute: ['a'], storage: ['b', 'a'] };
  const temp = useDirectory();

  function read(content: unknown): HostsFile {
    writeFileSync(temp.path('hosts.json'), JSON.stringify(content));
    return readHostsFile(temp.path('hosts.json'));
  }

  it('gives each host its roles, and its own options over the defaults', () => {
    const defaults = { scratch: '/disk', environment: { X: '1', Y: '1' } };
    const b = { ssh: 'alice@b.example', scratch: '/nvme', environment: { Y: '2' } };
    assert.deepEqual(read({ ...ROLES, defaults, hosts: { b }, sshConfig: 'ssh.conf' }), {
      roles: { ...ROLES, clients: 'a' },
      hosts: [
        { name: 'a', roles: ['compute', 'storage', 'clients'], ...defaults },
        { name: 'b', roles: ['storage'], ...b, environment: { X: '1', Y: '2' } },
      ],
      sshConfig: temp.path('ssh.conf'),
      timeoutSeconds: 60,
    });
  });

  it('is refused for anything that would be ignored, or that ssh would take for an option', () => {
    const refused: [object, RegExp][] = [
      [{ client: 'c' }, /has "client", which is none of/],
      [{ storage: [] }, /"storage" must be the name of a host/],
      [{ storage: ['b', 'b'] }, /has "b" twice/],
      [{ compute: '-v' }, /"compute" must be the name/],
      [{ clients: ['a', 'b'] }, /"clients" must be one host/],
      [{ hosts: { c: {} } }, /"hosts" has "c", which is none of: a, b/],
      [{ hosts: { a: { scrach: '/' } } }, /host "a" has "scrach"/],
      [{ hosts: { a: { ssh: '-p 22 a' } } }, /without options/],
      [{ hosts: { a: { address: '0.0.0.0' } } }, /one IP address/],
      [{ defaults: { address: '10.0.0.1' } }, /"defaults" has "address"/],
      [{ defaults: { postgres: 'bin' } }, /absolute path/],
      [{ defaults: { environment: { X: 1 } } }, /text as their values/],
      [{ defaults: { environment: { TMPDIR: '/' } } }, /use "scratch"/],
      [{ timeoutSeconds: 1 }, /from 5 to 3600/],
    ];
    for (const [fields, message] of refused)
      assert.throws(() => read({ ...ROLES, ...fields }), { code: 'LAB_HOSTS_FILE', message });
  });
});
