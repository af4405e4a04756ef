import Borough from './index.js';

export default Borough;
