"""Runs the same Celery workers on Redis and on libring, through the faults that a seed chooses.

| module | job |
|---|---|
| `plan` | the settings, tasks, revocations and faults of a seed |
| `journal` | the file in which all processes of a trial record their events |
| `application` | the workers and the sender |
| `preloaded`, `processes` | fork those from a process that has imported Celery |
| `trial` | carries out a plan on one broker |
| `history` | what a journal shows of workers, publications and deliveries |
| `waits` | measures how long a task has waited |
| `checks` | the rules |
| `comparison` | runs seeds on both brokers, and reports |
"""
