// @ts-check
'use strict';
// Replaces timers, clocks, random numbers and real work for the code of simulated hosts. All other
// code still gets the real ones. Loading this module installs the replacements, so that modules
// which are loaded later capture those.

const { syncBuiltinESMExports } = require('node:module');
const { replace } = require('./context.js');

require('./work.js'); // first, because the others wrap its functions
require('./clocks.js');
require('./entropy.js');
require('./messages.js');
require('./output.js');
require('./refusals.js');
require('./timers.js');

replace([process], 'exit', ({ process }, code) => {
  throw process.run.exit(process, code);
});
syncBuiltinESMExports();
