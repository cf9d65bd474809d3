// The templates for systemd, containers, compose and Kubernetes are consistent: they parse, their own checkers
// accept them, each command and flag that they name exists, and each daemon that they start is in the package.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { load, loadAll, YAML11_SCHEMA } from 'js-yaml';
import {
  NODE_FLAGS,
  STORAGE_ENVIRONMENT,
  type DaemonKind,
} from '../../src/cluster/daemons/daemon-process.js';
import { useDirectory } from '../helpers/fixture.js';

const ROOT = path.resolve(import.meta.dirname, '../..');
const SYSTEMD = path.join(ROOT, 'templates/systemd');
const KUBERNETES = path.join(ROOT, 'templates/kubernetes');
const TEMPLATES = path.join(ROOT, 'templates');

interface Service {
  environment: Record<string, string>;
  ports: string[];
  volumes: string[];
}

type Flags = Record<
  string,
  { char?: string; aliases?: string[]; allowNo?: boolean; default?: unknown; env?: string }
>;

/** Returns the words behind each `aurora` of a text, in comments and in commands. */
function commandLines(text: string): string[][] {
  const quoted = /"aurora ([^"\n]*)"/g;
  const run = /(?<![\w./-])(?:\/usr\/bin\/)?aurora ([a-z][^\n|;&<>()]*)/g;
  const found = [...text.matchAll(quoted), ...text.replace(quoted, '').replace(/["']/g, '').matchAll(run)];
  return found.map((match) => match[1]!.trim().split(/\s+/));
}

/** Parses a unit into its values by key; a key may come more than once. */
function unit(file: string): [string, string][] {
  return readFileSync(path.join(SYSTEMD, file), 'utf8')
    .split('\n')
    .filter((line) => /^\w+=/.test(line))
    .map((line) => [line.slice(0, line.indexOf('=')), line.slice(line.indexOf('=') + 1)]);
}

describe('templates', () => {
  const temp = useDirectory('for each test');
  const units = readdirSync(SYSTEMD).filter((file) => file.endsWith('.service'));

  const commands = (): Record<string, { flags: Flags }> =>
    (JSON.parse(readFileSync(path.join(ROOT, 'oclif.manifest.json'), 'utf8')) as never)['commands'];

  it('name only commands and flags that exist', () => {
    const known = commands();
    let checked = 0;
    for (const name of readdirSync(TEMPLATES, { recursive: true, encoding: 'utf8' })) {
      const file = path.join(TEMPLATES, name);
      if (!statSync(file).isFile()) continue;
      for (const words of commandLines(readFileSync(file, 'utf8'))) {
        const line = `${name}: aurora ${words.join(' ')}`;
        const id = [3, 2, 1].map((count) => words.slice(0, count).join(':')).find((one) => one in known);
        assert.ok(id, line);
        const { flags } = known[id]!;
        for (const word of words.filter((one) => /^--?[a-z]/i.test(one))) {
          const flag = Object.entries(flags).find(
            ([long, { char, aliases = [], allowNo }]) =>
              [long, ...aliases, ...(allowNo ? [`no-${long}`] : [])].includes(word.slice(2)) ||
              (char !== undefined && word.startsWith(`-${char}`)),
          );
          assert.ok(flag, `${line}: ${word}`);
        }
        checked++;
      }
    }
    assert.ok(checked > 5, `${checked} command lines are found`);
  });

  it('start daemons that are in the package, as aurora start does', () => {
    const lines = units.flatMap((file) => unit(file)).filter(([key]) => key === 'ExecStart');
    const daemons = lines.flatMap(([, line]) => {
      const daemon = /openaurora\/(bin\/daemon\.js) (storage|compute) /.exec(line);
      return daemon ? [{ line, file: daemon[1]!, kind: daemon[2] as DaemonKind }] : [];
    });
    assert.equal(daemons.length, 2);
    for (const { line, file, kind } of daemons) {
      assert.ok(existsSync(path.join(ROOT, file)), line);
      assert.ok(
        NODE_FLAGS[kind].every((flag) => line.includes(` ${flag} `)),
        line,
      );
    }
    const [[, line] = []] = unit('openaurora-storage.service').filter(([key]) => key === 'Environment');
    assert.deepEqual(
      Object.fromEntries(line!.split(' ').map((word) => word.split('='))),
      STORAGE_ENVIRONMENT,
    );
  });

  it('have units that are hardened, restart, and stop with SIGTERM', () => {
    for (const file of units) {
      const said = new Map(unit(file));
      for (const [key, value] of [
        ['NoNewPrivileges', 'yes'],
        ['ProtectSystem', 'strict'],
        ['KillSignal', 'SIGTERM'],
        ['Restart', 'on-failure'],
        ['LimitNOFILE', '65536'],
      ])
        assert.equal(said.get(key!), value, `${file}: ${key}`);
      assert.match(said.get('Type')!, /^(exec|notify)$/);
      assert.notEqual(said.get('User'), 'root');
    }
  });

  it("let PostgreSQL and the commands list the host's addresses, which takes netlink", () => {
    for (const file of ['openaurora.service', 'openaurora-compute.service'])
      assert.match(new Map(unit(file)).get('RestrictAddressFamilies')!, /\bAF_NETLINK\b/, file);
  });

  it('pass systemd-analyze verify', function () {
    // Programs that are not installed here would be found missing: a program that is stands in for them.
    for (const file of units)
      writeFileSync(
        temp.path(file),
        readFileSync(path.join(SYSTEMD, file), 'utf8')
          .replace(/^(Exec\w+)=\S+/gm, '$1=/bin/true')
          .replaceAll('openaurora', 'root'),
      );
    const { error, stdout, stderr } = spawnSync(
      'systemd-analyze',
      ['verify', '--man=no', ...units.map((file) => temp.path(file))],
      { encoding: 'utf8' },
    );
    if (error) this.skip();
    const about = (stdout + stderr)
      .split('\n')
      .filter((line) => line.includes(temp.dir) || /^(openaurora|root)/.test(line));
    // systemd before 254 ignores these two.
    assert.deepEqual(
      about.filter((line) => !/Unknown key.*'Restart(Steps|MaxDelaySec)'/.test(line)),
      [],
    );
  });

  it('have scripts that the shell can parse', () => {
    for (const script of ['container/client.sh', 'container/entrypoint.sh', 'kubernetes/update.sh']) {
      const { status, stderr } = spawnSync('sh', ['-n', path.join(TEMPLATES, script)], { encoding: 'utf8' });
      assert.deepEqual([status, stderr], [0, '']);
    }
  });

  it('set only variables that "aurora serve" reads', () => {
    const { flags } = commands()['serve']!;
    const known = [...Object.values(flags).map(({ env }) => env), 'AURORA_COMPUTE_SETTINGS'];
    const help = JSON.stringify(commands()['serve']);
    const files = [
      'container/Dockerfile',
      'compose/compose.yaml',
      'systemd/openaurora.service',
      '../docs/operate/SERVICE.md',
    ];
    for (const file of [...files, 'kubernetes/members.yaml', 'kubernetes/kustomization.yaml'])
      for (const [name] of readFileSync(path.join(TEMPLATES, file), 'utf8').matchAll(
        /\b(AURORA|POSTGRES)_\w+/g,
      ))
        assert.ok(known.includes(name) || new RegExp(`\\b${name}\\b`).test(help), `${file}: ${name}`);
  });

  it('give each container of compose the same settings, and a volume of its own', () => {
    const text = readFileSync(path.join(TEMPLATES, 'compose/compose.yaml'), 'utf8');
    const { services } = load(text, { schema: YAML11_SCHEMA }) as { services: Record<string, Service> };
    const names = Object.keys(services);
    assert.equal(names.length, 3);
    for (const [name, { environment, ports, volumes }] of Object.entries(services)) {
      assert.deepEqual(environment['AURORA_PEERS']!.split(','), names);
      assert.deepEqual(
        ports.map((port) => Number(port.split(':').at(-1))),
        gatewayPorts(),
      );
      assert.equal(volumes[0], `data-${name.at(-1)}:/data`);
    }
    assert.equal(new Set(Object.values(services).flatMap(({ ports }) => ports)).size, 6);
    assert.ok(!/^[^#]*(PASSWORD|SECRET)/m.test(text));
  });

  it('have Kubernetes objects whose references resolve', () => {
    const { resources } = load(readFileSync(path.join(KUBERNETES, 'kustomization.yaml'), 'utf8')) as {
      resources: string[];
    };
    const objects = resources.flatMap(
      (file) => loadAll(readFileSync(path.join(KUBERNETES, file), 'utf8')) as KubernetesObject[],
    );
    const ofKind = (kind: string): KubernetesObject[] => objects.filter((one) => one.kind === kind);
    const services = new Map(ofKind('Service').map((one) => [one.metadata.name, one.spec]));
    const components = ofKind('StatefulSet').map(({ metadata, spec }) => {
      assert.equal(spec.serviceName, metadata.name);
      const labels = spec.template!.metadata.labels;
      assert.deepEqual(
        [spec.selector, services.get(spec.serviceName!)!.selector],
        [{ matchLabels: labels }, labels],
      );
      const { containers, volumes } = spec.template!.spec;
      assert.equal(containers[0].imagePullPolicy, 'IfNotPresent', 'no registry has the image');
      const [{ ports, volumeMounts, startupProbe, readinessProbe, livenessProbe }] = containers;
      const portOf = (name: unknown): number | undefined =>
        ports.find((port) => port.name === name)?.containerPort;
      assert.deepEqual(
        [startupProbe, readinessProbe, livenessProbe].map(
          ({ httpGet }) => `${portOf(httpGet.port)}${httpGet.path}`,
        ),
        ['6480/live', '6480/ready', '6480/live'],
      );
      const settings = containers[0].env.find(({ name }) => name === 'AURORA_COMPUTE_SETTINGS')!.value!;
      const { cacheBytes } = JSON.parse(settings) as { cacheBytes: number };
      const cache = volumes.find(({ name }) => name === 'cache')!;
      assert.equal(cache.emptyDir?.sizeLimit, `${(2 * cacheBytes) / 2 ** 30}Gi`);
      const targets = ['openaurora-rw', 'openaurora-ro'].map(
        (name) => services.get(name)!.ports[0]!.targetPort,
      );
      assert.deepEqual(targets.map(portOf), gatewayPorts());
      const there = [...volumes, ...(spec.volumeClaimTemplates ?? []).map((one) => one.metadata)];
      assert.deepEqual(new Set(volumeMounts.map(({ name }) => name)), new Set(there.map(({ name }) => name)));
      return labels;
    });
    assert.deepEqual(
      new Set(
        ofKind('PodDisruptionBudget').map(
          ({ spec }) => (spec.selector as { matchLabels: object }).matchLabels,
        ),
      ),
      new Set(components),
    );
  });

  it('are built by kustomize', function () {
    const { error, status, stderr } = spawnSync('kubectl', ['kustomize', KUBERNETES], { encoding: 'utf8' });
    if (error) this.skip();
    assert.equal(status, 0, stderr);
  });

  it('have a line in the operations manual for each alert', () => {
    const file = path.join(TEMPLATES, 'monitoring/alerts.yml');
    const { groups } = load(readFileSync(file, 'utf8')) as { groups: { rules: { alert: string }[] }[] };
    const page = readFileSync(path.join(ROOT, 'docs/operate/OPERATIONS.md'), 'utf8');
    const alerts = groups.flatMap(({ rules }) => rules.map(({ alert }) => alert));
    assert.deepEqual(new Set(page.match(/(?<=`)Aurora\w+(?=`)/g)), new Set(alerts));
    JSON.parse(readFileSync(path.join(TEMPLATES, 'monitoring/dashboard.json'), 'utf8'));
  });

  it('have rules that promtool accepts', function () {
    const { error, status, stderr } = spawnSync(
      'promtool',
      ['check', 'config', path.join(TEMPLATES, 'monitoring/prometheus.yml')],
      { encoding: 'utf8' },
    );
    if (error) this.skip();
    assert.equal(status, 0, stderr);
  });

  /** A gateway's default ports for writers and for readers. */
  function gatewayPorts(): unknown[] {
    const { flags } = commands()['gateway']!;
    return [flags['port']!.default, flags['read-port']!.default];
  }
});

/** The fields of Kubernetes' objects that the test checks. */
interface KubernetesObject {
  kind: string;
  metadata: { name: string };
  spec: {
    selector: object;
    serviceName?: string;
    ports: { targetPort?: string }[];
    volumeClaimTemplates?: { metadata: { name: string } }[];
    template?: {
      metadata: { labels: object };
      spec: { containers: [Container]; volumes: { name: string; emptyDir?: { sizeLimit: string } }[] };
    };
  };
}
interface Container {
  imagePullPolicy?: string;
  env: { name: string; value?: string }[];
  ports: { name: string; containerPort: number }[];
  volumeMounts: { name: string }[];
  startupProbe: Probe;
  readinessProbe: Probe;
  livenessProbe: Probe;
}
interface Probe {
  httpGet: { path: string; port: string };
}
