using Workerd = import "/workerd/workerd.capnp";

const config :Workerd.Config = (
  sockets = [(name = "http", service = "chat")],
  services = [
    (name = "internet", network = (allow = ["local"])),
    (name = "chat", worker = (
      compatibilityDate = "2025-09-01",
      modules = [(name = "chat", esModule = embed "bundle.js")],
      bindings = [
        (name = "STREAM_URL", fromEnvironment = "STREAM_URL"),
        (name = "STREAM_AUTH", fromEnvironment = "STREAM_AUTH"),
        (name = "MODEL_URL", fromEnvironment = "MODEL_URL"),
        (name = "ANSWER_OPTIONS", fromEnvironment = "ANSWER_OPTIONS"),
      ],
    )),
  ],
);
