'use strict';
// Entities that read their state for each command. Begin with this form: it needs no lock, so an
// entity is available as soon as its requests reach another member.

const { RESULT_TTL, partitionOf } = require('./calls.js');

/**
 * Serves the entities of the keys that this member owns. Every member calls it.
 * @template State, Command, Result
 * @param {import('libring').RingNode} node
 * @param {import('./calls.js').Kind<State, Command, Result>} kind
 */
function serveTransactional(node, kind) {
  node.handle(kind.name, async (request) => {
    const partition = partitionOf(kind, String(request.key));
    const { id, command } = await request.json();

    // Routing is no exclusion: while a key moves, two members may handle it. If both read the same
    // state, only one transaction commits, and the other runs again.
    return node.transact(async (t) => {
      const [earlierResult, stored] = await Promise.all([
        t.get(partition, `result/${id}`),
        t.get(partition, 'state'),
      ]);
      if (earlierResult) return earlierResult;

      const { state, result } = kind.apply(stored ? stored.json() : kind.initial, command);
      const response = JSON.stringify(result);
      t.put(partition, 'state', JSON.stringify(state));
      t.put(partition, `result/${id}`, response, { ttl: RESULT_TTL });
      return response;
    });
  });
}

module.exports = { serveTransactional };
