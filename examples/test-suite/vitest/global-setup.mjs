// Runs once for all workers: starts a temporary cluster, and fills the template.
import { createCluster } from 'openaurora';
import { query } from './query.mjs';

export default async function setup(project) {
  const cluster = await createCluster({ storageNodes: 1 });
  await query(cluster.url(), 'create database seed');
  await query(cluster.url('seed'), 'create table item as select generate_series(1, 1000) as id');
  project.provide('url', cluster.url());
  return () => cluster.close();
}
