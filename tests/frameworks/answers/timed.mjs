// `createAnswers` with the times that the environment has, in seconds.

import * as answers from "streamkeeper/answers"

const VARIABLES = { heartbeat: "HEARTBEAT", deadAfter: "DEAD_AFTER", startTimeout: "START_TIMEOUT" }
const times = Object.entries(VARIABLES).map(([option, name]) => [option, Number(process.env[name]) || undefined])

export const createAnswers = () => answers.createAnswers(Object.fromEntries(times))
