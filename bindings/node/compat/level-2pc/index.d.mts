import Replicator from './index.js';

export { Replicator };
export default Replicator;
