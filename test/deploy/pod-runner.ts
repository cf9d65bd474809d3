/**
 * Imitates the kubelets, because a real one changes settings of the whole kernel. It runs the container of each
 * scheduled pod under Podman, with the pod's environment, user, volumes and DNS name; reports its readiness probe;
 * and stops it within its grace period. A container that ends, or fails its liveness probe, is a failure of the test.
 */
import assert from 'node:assert/strict';
import os from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { IMAGE, inspect } from './podman.js';
import { answers, sh } from './shell.js';

/** Where `kubectl proxy` serves the tests' namespace. */
export const NAMESPACE = 'http://127.0.0.1:8001/api/v1/namespaces/db';

type Probe = { httpGet: { path: string; port: string }; periodSeconds: number; failureThreshold: number };

export interface Pod {
  metadata: { name: string; uid: string; deletionTimestamp?: string };
  spec: {
    nodeName?: string;
    subdomain: string;
    terminationGracePeriodSeconds: number;
    securityContext: { runAsUser: number; runAsGroup: number; fsGroup: number };
    volumes: {
      name: string;
      persistentVolumeClaim?: { claimName: string };
      emptyDir?: { medium?: string };
    }[];
    containers: [
      {
        env: { name: string; value: string }[];
        envFrom: { configMapRef?: { name: string }; secretRef?: { name: string } }[];
        ports: { name: string; containerPort: number }[];
        volumeMounts: { name: string; mountPath: string }[];
        readinessProbe: Probe;
        livenessProbe: Probe;
      },
    ];
  };
  status: { podIP?: string; conditions?: { type: string; status: string }[] };
}

async function request<T>(method: string, resource: string, body?: object): Promise<T> {
  const headers = {
    'content-type': method === 'PATCH' ? 'application/strategic-merge-patch+json' : 'application/json',
  };
  const response = await fetch(`${NAMESPACE}/${resource}`, {
    method,
    headers,
    ...(body && { body: JSON.stringify(body) }),
  });
  if (!response.ok) assert.fail(`${method} ${resource}: ${await response.text()}`);
  return (await response.json()) as T;
}

export async function listPods(): Promise<Pod[]> {
  return (await request<{ items: Pod[] }>('GET', 'pods')).items;
}

export function isReady({ metadata, status }: Pod): boolean {
  const ready = status.conditions?.find(({ type }) => type === 'Ready');
  return ready?.status === 'True' && metadata.deletionTimestamp === undefined;
}

/** Clients reach the gateway of a pod here, in place of a service. */
export const gatewayOf = (pod: string): string => `127.0.0.1:${7000 + Number(pod.at(-1))}`;
export const volumeOf = (claim: string): string => path.join(os.tmpdir(), 'claims', claim);

async function environment({ spec }: Pod): Promise<string[]> {
  const [{ env, envFrom }] = spec.containers;
  const variables: string[] = [];
  for (const { configMapRef, secretRef } of envFrom) {
    const resource = secretRef ? `secrets/${secretRef.name}` : `configmaps/${configMapRef!.name}`;
    const { data } = await request<{ data: Record<string, string> }>('GET', resource);
    for (const [name, value] of Object.entries(data))
      variables.push(`${name}=${secretRef ? Buffer.from(value, 'base64').toString() : value}`);
  }
  return [...variables, ...env.map(({ name, value }) => `${name}=${value}`)].map((one) => `--env=${one}`);
}

async function mounts({ metadata, spec }: Pod): Promise<string[]> {
  // It stands in for an object store.
  await sh('mkdir -p -m 777 "$TMPDIR"/backups{,/first,/second}');
  const options = [`--volume=${path.join(os.tmpdir(), 'backups')}:/backups`];
  for (const { name, mountPath } of spec.containers[0].volumeMounts) {
    const { persistentVolumeClaim: claim } = spec.volumes.find((volume) => volume.name === name)!;
    const dir = claim ? volumeOf(claim.claimName) : path.join(os.tmpdir(), 'pods', metadata.uid, name);
    // As fsGroup does with a storage driver that applies it at every mount.
    await sh(
      'mkdir -p "$1"; chgrp -hR "$2" "$1"; chmod -R g+rwX "$1"; find "$1" -type d -exec chmod g+s {} +',
      dir,
      `${spec.securityContext.fsGroup}`,
    );
    options.push(`--volume=${dir}:${mountPath}`);
  }
  return options;
}

async function runPod(pod: Pod): Promise<void> {
  const {
    metadata: { name },
    spec,
  } = pod;
  const [{ ports, readinessProbe, livenessProbe }] = spec.containers;
  await sh(
    'podman run --detach --cap-drop=ALL --security-opt=no-new-privileges --network=pods "$@"',
    `--name=${name}`,
    `--hostname=${name}`,
    `--network-alias=${name}.${spec.subdomain}`,
    `--user=${spec.securityContext.runAsUser}:${spec.securityContext.runAsGroup}`,
    `--publish=${gatewayOf(name)}:6432`,
    ...(await environment(pod)),
    ...(await mounts(pod)),
    IMAGE,
  );
  const podIP = await inspect(name, '.NetworkSettings.Networks.pods.IPAddress');
  const passes = ({ httpGet }: Probe): Promise<boolean> =>
    answers(
      `http://${podIP}:${ports.find((port) => port.name === httpGet.port)!.containerPort}${httpGet.path}`,
    );
  let alive = Date.now();
  let ready = -Infinity;
  while ((await request<Pod>('GET', `pods/${name}`)).metadata.deletionTimestamp === undefined) {
    if (await passes(livenessProbe)) alive = Date.now();
    assert.ok(Date.now() - alive < 60_000, `${name} fails its liveness probe`);
    if (await passes(readinessProbe)) ready = Date.now();
    // As for a kubelet, a pod stays ready until several probes in a row have failed, which outlasts a handover.
    const isUp = Date.now() - ready < readinessProbe.failureThreshold * readinessProbe.periodSeconds * 1000;
    const conditions = [{ type: 'Ready', status: isUp ? 'True' : 'False' }];
    await request('PATCH', `pods/${name}/status`, { status: { phase: 'Running', podIP, conditions } });
    await sleep(2000);
  }
  await sh('podman stop --time "$2" "$1"', name, `${spec.terminationGracePeriodSeconds}`);
  assert.equal(await inspect(name, '.State.ExitCode'), '0', `the exit status of ${name}`);
  await sh('podman rm "$1"', name);
  await request('DELETE', `pods/${name}?gracePeriodSeconds=0`);
}

/** Runs until the process ends. Its failures are unhandled, which fails the current test. */
export async function runPods(): Promise<never> {
  await sh('podman network create pods');
  const started = new Set<string>();
  for (;;) {
    for (const pod of await listPods()) {
      if (pod.spec.nodeName === undefined || started.has(pod.metadata.uid)) continue;
      started.add(pod.metadata.uid);
      void runPod(pod);
    }
    await sleep(1000);
  }
}
