import clusterluck from './index.js';

export const { ClusterNode, DLMServer, DSMServer, GenServer, GossipRing } = clusterluck;
export const { NetKernel, Node, consts, createCluster, createDLM, createDSM } = clusterluck;
export const { createGenServer, createGossip, createKernel } = clusterluck;
export const { CHash, CommandServer, DTable, MTable, VectorClock, createCHash } = clusterluck;
export const { createCommServer, createDTable, createMTable, createVClock } = clusterluck;
export default clusterluck;
