# RQ on its defaults, for test/clients/job-queues.release.test.ts, which describes the roles.

import os
import sys
import time
from datetime import timedelta


def note(number):
    with open(os.environ['DONE_FILE'], 'a') as done:
        done.write(f'{number}\n')


def divide(x, y):
    return x / y


def wait_for(job):
    deadline = time.monotonic() + 120
    while job.get_status() not in ('finished', 'failed') and time.monotonic() < deadline:
        time.sleep(0.1)
    return job


if __name__ == '__main__':
    from redis import Redis
    from rq import Queue, Retry

    queue = Queue(connection=Redis.from_url(os.environ['REDIS_URL']))
    if sys.argv[1] == 'add':
        for number in range(int(sys.argv[2]), int(sys.argv[3])):
            queue.enqueue('rq_jobs.note', number)
    else:
        first = queue.enqueue('rq_jobs.divide', 6, 3)
        second = queue.enqueue('rq_jobs.divide', 9, 3, depends_on=first)
        failing = queue.enqueue('rq_jobs.divide', 1, 0, retry=Retry(max=1))
        assert wait_for(second).return_value() == 3
        assert wait_for(failing).is_failed
        assert {first.id, second.id} <= set(queue.finished_job_registry.get_job_ids())
        assert queue.failed_job_registry.get_job_ids() == [failing.id]
        later = queue.enqueue_in(timedelta(hours=1), 'rq_jobs.divide', 8, 2)
        assert queue.scheduled_job_registry.get_job_ids() == [later.id]
        queue.scheduled_job_registry.requeue(later.id)
        assert wait_for(later).return_value() == 4
