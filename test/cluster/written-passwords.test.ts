/** Which passwords a branch with its own password finds in code, and what it leaves alone. */
import assert from 'node:assert/strict';
import { hideInNodeTree, hidePasswords } from '../../src/cluster/branches/passwords/written-out.js';

describe('passwords that are written out in code', () => {
  it('are overwritten, and nothing around them is', () => {
    const examples = [
      `select dblink('host=h password=hush dbname=d', 'q')`,
      `select dblink($c$host=h password=hush$c$, 'q')`,
      `select dblink('host=h ' || 'password=hush', 'q')`,
      `select dblink('host=' || h || ' password=hush user=' || u, 'q')`,
      `select dblink('host=' || h || '.example.com port=1 password=hush', 'q')`,
      `select dblink(format('host=%s password=hush', h), 'q')`,
      `select dblink('host=a,b\n  sslpassword=hush', 'q')`,
      `select dblink('postgres://u:hush@h/d?password=hush&sslmode=require', 'q')`,
      'app.link=host=h password = hush\x01work_mem=4MB',
      'app.link=password=hush host=h',
    ];
    for (const text of examples) assert.equal(hidePasswords(text), text.replaceAll('hush', 'xxxx'));
    for (const quoted of [`''a b''`, `'a b'`, String.raw`\'a b\'`])
      assert.equal(
        hidePasswords(`'password=${quoted} host=h'`),
        `'password=${'x'.repeat(quoted.length)} host=h'`,
      );
  });

  it('are not confused with a column, or with a value that is put in later', () => {
    const examples = [
      'update login set host=p, password=p',
      `update login set host='h', password='p' where user='u' and password='q'`,
      'host = h;\npassword = p;',
      `select dblink('host=h password=' || p || ' user=u', 'q')`,
      `select dblink('host=h password='||p||' user=u', 'q')`,
      `select dblink('host=h password=''' || p || '''', 'q')`,
      `select dblink(concat('host=h password=',p,' user=u'), 'q')`,
      `select dblink(format('host=%s password=%L', h, p), 'q')`,
      `select dblink(format('postgres://u:%s@h/d', p), 'q')`,
      `select line = 'password=none' from log`,
    ];
    for (const text of examples) assert.equal(hidePasswords(text), text);
  });

  it('are found in the constants of a stored expression', () => {
    const tree = (...texts: string[]): string =>
      texts.map((text) => `{CONST :constvalue 9 [ -108 0 0 0 ${Buffer.from(text).join(' ')} ]}`).join(' ');
    assert.equal(hideInNodeTree(tree('host=h ', 'password=hush')), tree('host=h ', 'password=xxxx'));
  });
});
