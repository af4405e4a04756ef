import cl, { Node, createCluster, type From } from '../../compat/clusterluck/index.mjs';

const node: cl.ClusterNode = createCluster('a');
const from: From = { tag: null, node: new Node('b', 'localhost', 7023) };
cl.createGenServer(node).cast({ id: 'server', node: from.node }, 'note');
