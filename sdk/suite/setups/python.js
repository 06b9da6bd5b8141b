// The Python set-ups.

import { join } from "node:path"
import { ROOT } from "../../js/test/kit/index.mjs"
import { PYTHON_ENV, installPython, oldestPython, redisBinary } from "../kit/install.js"

/** @import { Limits, Setup } from "./setup.js" */

const cwd = join(ROOT, "sdk/suite/apps/python")
const LIGHT = ["fastapi==0.172.0", "uvicorn==0.59.1"]
const SERVERS = ["hypercorn==0.18.0", "granian==3.0.0", "gunicorn==27.0.1", "daphne==4.3.0"]
const FRAMEWORKS = [
  "django==5.2.20",
  "flask==3.1.3",
  "celery==5.7.0",
  "gevent==26.9.0",
  "redis==8.2.1",
]
const OLDEST = ["httpx==0.27.0", "fastapi==0.110.0", "uvicorn==0.29.0", "django==4.2"]

const light = () => process.env.STREAMKEEPER_PYTHON ?? installPython("light", LIGHT)
const full = () => installPython("full", [...LIGHT, ...SERVERS, ...FRAMEWORKS])
const oldest = () => installPython("oldest-python", OLDEST, oldestPython())

/**
 * @param {() => string} python
 * @param {string} command
 * @param {Limits} [limits]
 * @returns {Setup}
 */
const server = (python, command, limits) => ({
  prepare: () => ({ program: python(), args: `-m ${command}`, cwd, env: PYTHON_ENV }),
  limits,
})

/**
 * @param {string} pool
 * @returns {Setup}
 */
const celery = (pool) => ({
  prepare: () => ({
    program: "./celery.sh",
    args: pool,
    cwd,
    env: { ...PYTHON_ENV, PYTHON: full(), REDIS: redisBinary() },
  }),
  limits: { stopsAtNextToken: true, hasFewThreads: true, hasNoDeadline: true },
})

const UVICORN = "uvicorn --port PORT --log-level warning --timeout-graceful-shutdown DRAIN_SECONDS"
const GUNICORN = "gunicorn --bind 127.0.0.1:PORT --no-control-socket"

/** @type {Record<string, Setup>} */
export const PYTHON = {
  uvicorn: server(light, `${UVICORN} fastapi_app:app`),
  hypercorn: server(
    full,
    "hypercorn --bind 127.0.0.1:PORT --graceful-timeout DRAIN_SECONDS fastapi_app:app",
  ),
  granian: server(full, "granian --port PORT --interface asgi fastapi_app:app"),
  gunicorn: server(full, `${GUNICORN} -k asgi fastapi_app:app`),
  daphne: server(full, "daphne --port PORT --verbosity 0 django_app:app", {
    buffersResponses: true,
  }),
  flask: server(full, `${GUNICORN} --config flask_gunicorn.py flask_app:app`, {
    stopsAtNextToken: true,
    hasFewThreads: true,
  }),
  "celery-prefork": celery("prefork"),
  "celery-gevent": celery("gevent"),
  "oldest-fastapi": server(oldest, `${UVICORN} fastapi_app:app`),
  "oldest-django": server(oldest, `${UVICORN} django_app:app`),
}
