/**
 * The shipped manifests on a real API server, scheduler and controller manager, in a namespace that enforces the Pod
 * Security level "restricted". The machines are only objects, and pod-runner.ts runs their pods. Started by run.ts.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { openSync, readFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { selfSigned } from '../api/certificate.js';
import { gatewayOf, isReady, listPods, NAMESPACE, runPods, volumeOf, type Pod } from './pod-runner.js';
import { lastOutput, startPodman } from './podman.js';
import {
  answers,
  attempt,
  PASSWORD,
  SECRET,
  sh,
  showOnFailure,
  sql,
  TEMPLATES,
  until,
  urlOf,
  whileWriting,
} from './shell.js';

const PODS = ['openaurora-0', 'openaurora-1', 'openaurora-2'];
const GATEWAYS = PODS.map(gatewayOf);
const inWork = (name: string): string => path.join(os.tmpdir(), name);

/** The server ends with the enclosure. */
function start(line: string): void {
  const [program, ...args] = line.split(/\s+/);
  const file = inWork(`${program}.log`);
  const log = openSync(file, 'w');
  spawn(program!, args, { stdio: ['ignore', log, log] }).on('exit', () =>
    assert.fail(readFileSync(file, 'utf8').slice(-2000)),
  );
}

async function startControlPlane(): Promise<void> {
  const { certFile, keyFile } = await selfSigned(os.tmpdir(), '127.0.0.1');
  const config = inWork('kubeconfig');
  process.env['KUBECONFIG'] = config;
  process.env['KUBECACHEDIR'] = inWork('kube-cache');
  await sh(
    `echo admin-token,admin,1,system:masters > "$TMPDIR/tokens"
     kubectl config set-cluster test --server https://127.0.0.1:6443 --certificate-authority "$1"
     kubectl config set-credentials admin --token admin-token
     kubectl config set-context test --cluster test --user admin --namespace db
     kubectl config use-context test`,
    certFile,
  );
  start(`etcd --data-dir ${inWork('etcd')} --unsafe-no-fsync`);
  start(`kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 192.0.2.1
    --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/24 --token-auth-file ${inWork('tokens')}
    --tls-cert-file ${certFile} --tls-private-key-file ${keyFile} --service-account-issuer test
    --service-account-key-file ${certFile} --service-account-signing-key-file ${keyFile}
    --disable-admission-plugins TaintNodesByCondition`);
  await until('the API server', async () => (await attempt('sleep 1; kubectl get --raw /readyz')).ok);
  const client = `--kubeconfig ${config} --leader-elect=false --secure-port 0`;
  start(`kube-scheduler ${client}`);
  start(`kube-controller-manager ${client}
    --controllers statefulset,garbagecollector,serviceaccount,disruption,pvc-protection,persistentvolume-binder,endpointslice`);
  start('kubectl proxy');
  await sh(
    'kubectl create namespace db; kubectl label namespace db pod-security.kubernetes.io/{enforce,warn}=restricted',
  );
  await until('the proxy', () => answers(NAMESPACE));
}

function create(object: object, where = ''): ReturnType<typeof attempt> {
  return attempt(`kubectl create ${where} -f - <<< "$1"`, JSON.stringify({ apiVersion: 'v1', ...object }));
}

async function addMachine(name: string): Promise<void> {
  // Large enough for all three pods.
  const capacity = { cpu: '8', memory: '64Gi', pods: '10' };
  const metadata = { name, labels: { 'kubernetes.io/hostname': name } };
  assert.equal((await create({ kind: 'Node', metadata, status: { capacity } })).stderr, '');
}

async function addDisk(name: string): Promise<void> {
  const spec = {
    capacity: { storage: '50Gi' },
    accessModes: ['ReadWriteOnce'],
    hostPath: { path: `/${name}` },
  };
  assert.equal((await create({ kind: 'PersistentVolume', metadata: { name }, spec })).stderr, '');
}

function evict(name: string): ReturnType<typeof attempt> {
  const eviction = { apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name } };
  return create(eviction, `--raw /api/v1/namespaces/db/pods/${name}/eviction`);
}

/** Waits for three ready pods, none of which is among the former ones, and checks their cluster. */
async function whole(former: readonly Pod[] = []): Promise<Pod[]> {
  const isNew = (pod: Pod): boolean => former.every(({ metadata }) => metadata.uid !== pod.metadata.uid);
  const pods = await until('three ready pods', async () => {
    const ready = (await listPods()).filter((pod) => isReady(pod) && isNew(pod));
    return ready.length === 3 && ready;
  });
  // New backups take a moment.
  await until(
    'a good status',
    async () => (await attempt('podman exec openaurora-1 aurora status --check')).ok,
  );
  assert.match(await sh('podman exec openaurora-1 aurora status'), /copies 3, write quorum 2/);
  return pods;
}

/** Applies these settings in place of those in kustomization.yaml. */
async function configure(...settings: string[]): Promise<void> {
  await sh(
    `sed "s|- AURORA_DRAIN=10|$2|" "$1/kubernetes/kustomization.yaml" > "$TMPDIR/kubernetes/kustomization.yaml"
     kubectl apply -k "$TMPDIR/kubernetes"`,
    TEMPLATES,
    settings.map((setting) => `- ${setting}`).join(String.raw`\n      `),
  );
}

describe('the manifests for Kubernetes', function () {
  showOnFailure(
    this,
    async () => `${await sh('kubectl get events; kubectl get pods -o wide')}\n${await lastOutput()}`,
  );

  before(async () => {
    await startPodman();
    await startControlPlane();
    void runPods();
  });

  it('are admitted as restricted, and put no two pods on one machine', async () => {
    for (const name of ['a', 'b']) await addMachine(name);
    for (const name of ['a', 'b', 'c']) await addDisk(name);
    await sh(
      String.raw`printf 'POSTGRES_PASSWORD=%s\nAURORA_SECRET=%s\n' "$1" "$2" |
       kubectl create secret generic openaurora --from-env-file=/dev/stdin`,
      PASSWORD,
      SECRET,
    );
    await sh(
      'cp -r "$1/kubernetes" "$TMPDIR"; kubectl apply --warnings-as-errors -k "$TMPDIR/kubernetes"',
      TEMPLATES,
    );
    await until('a pod that waits for a machine', async () =>
      /anti-affinity/.test(await sh('sleep 1; kubectl get pods -o "jsonpath={..conditions[*].message}"')),
    );
    assert.equal((await listPods()).filter(({ spec }) => spec.nodeName).length, 2);
  });

  it('give three members, behind the services and with metrics', async () => {
    await addMachine('c');
    const pods = await whole();
    assert.equal(new Set(pods.map(({ spec }) => spec.nodeName)).size, 3);
    for (const { spec, status } of pods)
      for (const { name, containerPort } of spec.containers[0].ports.filter((port) =>
        /metrics|health/.test(port.name),
      ))
        assert.ok(await answers(`http://${status.podIP}:${containerPort}/metrics`), name);
    for (const [service, inRecovery] of [
      ['openaurora-rw', 'f'],
      ['openaurora-ro', 't'],
    ] as const) {
      const fields = '{.items[0].endpoints[0].addresses[0]}:{.items[0].ports[0].port}';
      const endpoint = await sh(
        'kubectl get endpointslices -l "kubernetes.io/service-name=$1" -o "jsonpath=$2"',
        service,
        fields,
      );
      assert.equal(await sql(urlOf(endpoint), 'select pg_is_in_recovery()'), inRecovery);
    }
  });

  it('are not replaced while one is down, and then one by one without losing a row', async () => {
    const former = await listPods();
    const uids = async (): Promise<string[]> => (await listPods()).map(({ metadata }) => metadata.uid);
    await whileWriting(GATEWAYS, async () => {
      await sh('podman exec openaurora-0 aurora storage stop');
      await until('a pod that is not ready', async () => !isReady((await listPods())[0]!));
      await configure('AURORA_DRAIN=5', 'AURORA_BACKUP_TO=file:///backups/first');
      // The pod that is down is the only one that may go.
      await attempt('UPDATE_TIMEOUT=5 sh "$TMPDIR/kubernetes/update.sh"');
      assert.deepEqual((await listPods()).slice(-2).filter(isReady).length, 2);
      assert.deepEqual(
        (await uids()).slice(-2),
        former.slice(1).map(({ metadata }) => metadata.uid),
      );
      assert.match(await sh('sh "$TMPDIR/kubernetes/update.sh"'), /all 3 pods are up to date and ready/);
      await whole(former);
    });
  });

  it('let one pod be evicted at a time, which takes its place again with a new claim', async () => {
    await sql(urlOf(GATEWAYS[0]!), 'create table kept as select 42');
    const [first] = await listPods();
    // The claim goes with its pod, and the next pod waits for a disk.
    await sh('kubectl delete --wait=false persistentvolumeclaim data-openaurora-0');
    await until('an eviction', async () => (await evict('openaurora-0')).ok);
    assert.match((await evict('openaurora-1')).stderr, /disruption budget/);
    await until('the pod has gone', async () =>
      (await listPods()).every(({ metadata }) => metadata.uid !== first!.metadata.uid),
    );
    await sh('rm -r "$1"; mkdir -p -m 700 "$1/lost+found"', volumeOf('data-openaurora-0'));
    await addDisk('d');
    await whole([first!]);
    assert.equal(await sql(urlOf(GATEWAYS[0]!), 'table kept'), '42');
  });

  it("are restored from their backups by the manual's recipe", async () => {
    const former = await listPods();
    await sh('podman exec openaurora-1 aurora backup start --wait');
    await sql(urlOf(GATEWAYS[0]!), 'insert into kept values (43)');
    await until(
      'the archive',
      async () => (await attempt('sleep 5; podman exec openaurora-1 aurora backup check')).ok,
    );
    const claims = PODS.map((pod) => `data-${pod}`);
    await sh(
      'kubectl delete statefulset openaurora --cascade=foreground; kubectl delete persistentvolumeclaim "$@"',
      ...claims,
    );
    await sh('rm -r "$@"', ...claims.map(volumeOf));
    for (const name of ['e', 'f', 'g']) await addDisk(name);
    await configure('AURORA_RESTORE_FROM=file:///backups/first', 'AURORA_BACKUP_TO=file:///backups/second');
    await whole(former);
    assert.equal(await sql(urlOf(GATEWAYS[2]!), 'table kept'), '42\n43');
  });
});
