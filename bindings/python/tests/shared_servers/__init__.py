"""Trials of shared members under real web servers, while their hosts are replaced.

`trial.py` drives any server command whose workers keep this protocol. `wsgi.py` and `asgi.py` do.

A worker opens its node with the JSON options in `TRIAL_OPTIONS`, when it starts. It then holds the
lock `process-PID`, mirrors the partition `steps`, and works on the queue `steps`, whose completed
jobs it keeps.

    GET /                 responds with 200, so that it counts as a request
    POST /step/STEP/LOCK  makes the calls of `step` in `wsgi.py`, and responds with 200 or 500

A worker appends each event to the file `TRIAL_JOURNAL` with one write: a newline, a JSON object
with `event`, `pid` and the fields below, and a newline. The file orders the events of all workers.

    opened    machine             the worker has started; `machine` is `TRIAL_MACHINE`
    host      child               it has become the host; with `TRIAL_FORKS`, it has forked `child`
    began     step                a request has arrived
    counted   step, value         the increment of `count` in the partition `counters` has returned
    turned    lock, value, token  under the lock, it has written that key of `turns`, plus one
    added     step                it has added a job with this data
    stored    step                it has written this key of `steps`
    mirrored  step, found         it has refreshed its mirror, and has looked for that key
    ran       step                it has run a job
    auditing                      it is stopping, or the file `TRIAL_AUDIT` has appeared
    audited   keys, holds         the size of its refreshed mirror, and whether it has its lock
    stopped                       it has stopped its worker, and closes its node next
    call      name, seconds       a call has ended
    failed    name, error         a call, or an attempt of a job, has failed
"""
