// Makes the calls of test_parity.py with the npm package. `serve` in that file is its twin.

import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { createAnswers, pipe } from "../../../js/dist/answers/index.js";

const url = process.env.STREAM_URL;
const reported = [];
const onError = (error) => reported.push(error.code ?? "exception");
const answers = createAnswers({ url, onError });

const model = (call) => async (run) => {
  if (call.deletes) await fetch(`${url}/${call.name}`, { method: "DELETE" });
  if (call.saves) await run.save(call.saves);
  if (call.throws) throw new Error("no model");
  const headers = { "Content-Type": call.type };
  return new Response(call.body, { status: call.status, headers });
};

async function serve(request) {
  const call = await json(request);
  const { name, options } = call;
  switch (call.function) {
    case "keep":
      return answers.keep(name, model(call), { ...options, request });
    case "resume":
      return answers.resume(name, request, { skipFinished: call.skips });
    case "stop":
      return answers.stop(name);
    case "load":
      return Response.json(await answers.load(name));
    default:
      return Response.json(reported.splice(0));
  }
}

const failure = (error) =>
  Response.json(error.code ?? "exception", { status: 500 });
const server = createServer((request, response) =>
  pipe(serve(request).catch(failure), response),
);
server.listen(0, "127.0.0.1", () => console.log(server.address().port));
