# Celery on its defaults, for test/clients/job-queues.release.test.ts, which describes the roles.

import os
import sys

from celery import Celery, chord

URL = os.environ['REDIS_URL']
app = Celery('celery_jobs', broker=URL, backend=URL)


@app.task(name='note')
def note(number):
    with open(os.environ['DONE_FILE'], 'a') as done:
        done.write(f'{number}\n')


@app.task(name='add')
def add(x, y):
    return x + y


@app.task(name='total')
def total(numbers):
    return sum(numbers)


@app.task(name='flaky', bind=True)
def flaky(task):
    if task.request.retries == 0:
        raise task.retry(countdown=0)
    return task.request.retries


if __name__ == '__main__':
    if sys.argv[1] == 'add':
        queues = os.environ.get('QUEUES', 'celery').split(',')
        for number in range(int(sys.argv[2]), int(sys.argv[3])):
            note.apply_async((number,), queue=queues[number % len(queues)])
    else:
        assert add.delay(4, 4).get(timeout=120) == 8
        assert add.apply_async((1, 2), countdown=1).get(timeout=120) == 3
        assert flaky.delay().get(timeout=120) == 1
        assert (add.s(1, 1) | add.s(5))().get(timeout=120) == 7
        assert chord(add.s(n, n) for n in range(10))(total.s()).get(timeout=120) == 90
        assert len(app.control.ping(timeout=120, limit=1)) == 1
