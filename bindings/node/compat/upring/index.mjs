import UpRing from './index.js';

export default UpRing;
