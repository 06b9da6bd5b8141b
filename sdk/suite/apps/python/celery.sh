#!/usr/bin/env bash
# A broker, a web worker and a Celery worker as one program: celery.sh POOL. SIGTERM goes to Celery.
export REDIS_SOCKET=$TMPDIR/redis
"$REDIS" --port 0 --unixsocket "$REDIS_SOCKET" --dir "$TMPDIR" --save '' --loglevel warning &
broker=$!
"$PYTHON" -m gunicorn celery_app:app --threads 100 --bind "127.0.0.1:$PORT" --no-control-socket &
web=$!
"$PYTHON" -m celery --app celery_app:jobs --quiet worker --pool "$1" --concurrency 10 --without-mingle --without-gossip &
celery=$!

trap 'kill $celery; wait $celery' TERM
wait $celery
kill $web $broker
wait
